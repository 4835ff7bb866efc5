apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              # Excludes burstable instances, because one without credits is throttled and then looks faulty.
              # The first label is set by Karpenter, the second by Kubernetes; nodes without the labels are
              # allowed.
              - matchExpressions:
                  - key: karpenter.k8s.aws/instance-family
                    operator: NotIn
                    values: [t2, t3, t3a, t4g]
                  - key: node.kubernetes.io/instance-type
                    operator: NotIn
                    values:
                      [t2.medium, t2.large, t2.xlarge, t2.2xlarge, t3.medium, t3.large, t3.xlarge, t3.2xlarge,
                      t3a.medium, t3a.large, t3a.xlarge, t3a.2xlarge, t4g.medium, t4g.large, t4g.xlarge,
                      t4g.2xlarge]
      # Two instances of a daemon never share a node, and share a zone only if necessary.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector: &quorate
            matchLabels:
              app.kubernetes.io/name: quorate
          matchLabelKeys: &component
            - app.kubernetes.io/component
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: *quorate
          matchLabelKeys: *component
      containers:
        - name: daemon
          env:
            - name: QUORATE_ETCD_ENDPOINTS # a Service would lead to a dead member for as long as its node counts as ready
              value: https://etcd-0.members.etcd.svc:2379,https://etcd-1.members.etcd.svc:2379,https://etcd-2.members.etcd.svc:2379
            - name: QUORATE_ETCD_CA
              value: /etc/quorate-etcd/ca.crt
            - name: QUORATE_ETCD_CERT
              value: /etc/quorate-etcd/tls.crt
            - name: QUORATE_ETCD_KEY
              value: /etc/quorate-etcd/tls.key
            - name: QUORATE_KUBERNETES_STORAGE_CLASS
              value: quorate-state
          volumeMounts:
            - name: etcd
              mountPath: /etc/quorate-etcd
              readOnly: true
      volumes:
        - name: etcd
          secret:
            secretName: etcd-client
            defaultMode: 0440
