# Allows only the connections that ARCHITECTURE.md lists. The policies need a network plugin that enforces
# them; ../README.md says for which pods the VPC CNI does so.
#
# Workers and replicas listen on the ports 7401 (gRPC), 7402 (PBFT) and 7403 (cluster service). Daemons listen
# on free ports, so the rules for them name no port, except 7404 for health and metrics. Policies can't
# express "of the same worker set", so every replica and worker can connect to every replica. Messages from
# other sets have no valid MAC there. A replica's port 7404 needs no rule: only the kubelet's readiness probe
# uses it, and a pod always accepts connections from its node.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: nothing
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
---
# All daemons may use DNS, AWS, etcd and the API server. The addresses of AWS change, so port 443 is open to
# all addresses; with VPC endpoints for SQS, DynamoDB, S3 and STS, restrict it here. The instance metadata service
# (port 80) is not reachable.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: engines
spec:
  podSelector:
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: In
        values: [gateway, scheduler, cluster, admin, autoscaler]
  policyTypes: [Egress]
  egress:
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: kube-system
          podSelector:
            matchLabels:
              k8s-app: kube-dns
      ports:
        - protocol: UDP
          port: 53
        - protocol: TCP
          port: 53
    - to:
        - ipBlock:
            cidr: 0.0.0.0/0
      ports:
        - protocol: TCP
          port: 443
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: etcd
      ports:
        - protocol: TCP
          port: 2379
---
# The gateway accepts connections from everywhere, including Prometheus. It hands requests to schedulers,
# and calls the cluster service to scale, and workers and replicas for their status and their state.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: gateway
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: gateway
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - protocol: TCP
          port: http
  egress:
    - to:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [scheduler, cluster]
    - to:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [worker, replica]
      ports:
        - protocol: TCP
          port: 7401
---
# Schedulers send operations to workers, reports to other schedulers, and requests for a first worker set to
# the cluster service.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: scheduler
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: scheduler
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [gateway, scheduler, autoscaler]
  egress:
    - to:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [scheduler, cluster]
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: worker
      ports:
        - protocol: TCP
          port: 7401
---
# Other daemons tell the cluster service how many worker sets a function needs. It connects to all pods, and
# reads states for backups.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: cluster
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: cluster
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [gateway, scheduler, autoscaler]
  egress:
    - to:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [worker, replica]
      ports:
        - protocol: TCP
          port: 7403
        - protocol: TCP
          port: 7401
---
# The admin probes workers and replicas, and receives their accusations.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: admin
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: admin
  policyTypes: [Egress]
  egress:
    - to:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [worker, replica]
      ports:
        - protocol: TCP
          port: 7401
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: autoscaler
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: autoscaler
  policyTypes: [Egress]
  egress:
    - to:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [scheduler, cluster]
---
# Prometheus reads the metrics of daemons without an HTTP API. The kubelet's health checks need no rule.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: monitor
spec:
  podSelector:
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: In
        values: [scheduler, cluster, admin, autoscaler]
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - protocol: TCP
          port: monitor
---
# A worker connects only to its replicas.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: worker
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: worker
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [scheduler, admin, gateway, cluster]
      ports:
        - protocol: TCP
          port: 7401
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: cluster
      ports:
        - protocol: TCP
          port: 7403
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: replica
      ports:
        - protocol: TCP
          port: 7402
---
# A replica connects only to other replicas.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: replica
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/component: replica
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [worker, replica]
      ports:
        - protocol: TCP
          port: 7402
    - from:
        - podSelector:
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: [admin, gateway, cluster]
      ports:
        - protocol: TCP
          port: 7401
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: cluster
      ports:
        - protocol: TCP
          port: 7403
  egress:
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/component: replica
      ports:
        - protocol: TCP
          port: 7402
