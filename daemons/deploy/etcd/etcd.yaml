# A StatefulSet, so that a restarted member keeps its name and its volume.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
  labels: &etcd
    app.kubernetes.io/name: etcd
spec:
  replicas: 3
  serviceName: members
  podManagementPolicy: Parallel # the first member becomes ready only with a second one
  selector:
    matchLabels: *etcd
  template:
    metadata:
      labels: *etcd
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false # etcd would read ETCD_* variables as settings
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      # Members on the same node would fail together, and one member alone has no quorum.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector: &members
            matchLabels: *etcd
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: *members
      containers:
        - name: etcd
          image: etcd
          command: [etcd]
          args:
            - --name=$(NAME)
            - --data-dir=/var/lib/etcd/member
            - --listen-client-urls=https://$(ADDRESS):2379
            - --advertise-client-urls=https://$(NAME).members.etcd.svc:2379
            - --listen-peer-urls=https://$(ADDRESS):2380
            - --initial-advertise-peer-urls=https://$(NAME).members.etcd.svc:2380
            - --initial-cluster=etcd-0=https://etcd-0.members.etcd.svc:2380,etcd-1=https://etcd-1.members.etcd.svc:2380,etcd-2=https://etcd-2.members.etcd.svc:2380
            - --initial-cluster-token=quorate
            - --listen-metrics-urls=http://$(ADDRESS):2381
            - --client-cert-auth
            - --trusted-ca-file=/etc/etcd/ca.crt
            - --cert-file=/etc/etcd/tls.crt
            - --key-file=/etc/etcd/tls.key
            - --peer-client-cert-auth
            - --peer-trusted-ca-file=/etc/etcd/ca.crt
            - --peer-cert-file=/etc/etcd/tls.crt
            - --peer-key-file=/etc/etcd/tls.key
            # Leases, the autoscaler's state and long requests are overwritten every second, so old revisions
            # are deleted after ten minutes. At the quota, etcd refuses writes; the alert
            # QuorateEtcdNearlyFull fires before. The chart expects the quota last.
            - --auto-compaction-mode=periodic
            - --auto-compaction-retention=10m
            - --quota-backend-bytes=2147483648
          env:
            - name: NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ADDRESS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # A member with an empty volume founds a cluster, unless the runbook has created this ConfigMap to let it join one.
            - name: ETCD_INITIAL_CLUSTER_STATE
              valueFrom:
                configMapKeyRef:
                  name: joining
                  key: state
                  optional: true
            # For `kubectl exec etcd-0 -- etcdctl`.
            - name: ETCDCTL_ENDPOINTS
              value: https://$(NAME).members.etcd.svc:2379
            - name: ETCDCTL_CACERT
              value: /etc/etcd/ca.crt
            - name: ETCDCTL_CERT
              value: /etc/etcd/tls.crt
            - name: ETCDCTL_KEY
              value: /etc/etcd/tls.key
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # Succeeds when the member has a leader, even if it is full: it then still answers reads and accepts
          # deletions.
          startupProbe:
            httpGet:
              path: /health?exclude=NOSPACE
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          readinessProbe:
            httpGet:
              path: /health?exclude=NOSPACE
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/etcd
            - name: tls
              mountPath: /etc/etcd
              readOnly: true
      volumes:
        - name: tls
          secret:
            secretName: etcd-server
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: etcd
        resources:
          requests:
            storage: 8Gi
---
# Creates a volume in the zone of its member's node.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: etcd
provisioner: ebs.csi.aws.com
parameters:
  type: gp3
  encrypted: "true"
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Retain # without the records in etcd, the platform can't use the volumes of functions that keep state
---
# The Service for clients.
apiVersion: v1
kind: Service
metadata:
  name: etcd
spec:
  selector:
    app.kubernetes.io/name: etcd
  ports:
    - name: client
      port: 2379
      targetPort: client
---
# The headless Service that gives each member its DNS name. Members need the names to find each other before
# they are ready.
apiVersion: v1
kind: Service
metadata:
  name: members
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: etcd
  ports:
    - name: client
      port: 2379
      targetPort: client
    - name: peer
      port: 2380
      targetPort: peer
---
# A quorum needs two of the three members.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
---
# Allows connections from the platform, from other members and from Prometheus.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: quorate
      ports:
        - protocol: TCP
          port: client
    - from:
        - podSelector: {}
      ports:
        - protocol: TCP
          port: client
        - protocol: TCP
          port: peer
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - protocol: TCP
          port: metrics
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
        - podSelector: {}
      ports:
        - protocol: TCP
          port: 2379
        - protocol: TCP
          port: 2380
