# The defaults of the chart. Keep your own values in a file outside this folder.

# The image of the daemons, the workers and the replicas. Changing it starts a rolling upgrade.
image: ""

# The processors for which that image is: amd64, arm64, or `any` if it has both. By default, a new installation takes amd64, and an
# upgrade changes nothing.
architecture: ""

aws:
  # The twelve digits of the account with the roles of cloudformation.yaml, in quotes.
  account: ""
  partition: aws
  # The parameters Prefix and TableName of that stack.
  prefix: quorate-
  table: quorate-records
  # Its parameter BulkBucket. Without one, modules stay in etcd and large payloads in DynamoDB.
  bucket: ""
  # Whether the daemons get their roles through EKS Pod Identity. The stack then needs the parameter PodIdentityCluster.
  podIdentity: false
  # Whether the cluster uses EKS Auto Mode, which has its own volumes, load balancers and DNS.
  autoMode: false
  # The ARN of your own KMS key for all volumes. Kubernetes does not let an upgrade change this or `autoMode`.
  volumeKey: ""

etcd:
  # An image of etcd 3.4.16 or newer. The chart runs three members in the namespace `etcd`.
  image: ""
  # In place of that, the URLs of all members of your own etcd on port 2379, with commas between them, and its namespace.
  endpoints: ""
  namespace: etcd
  # The size at which etcd refuses writes. The chart's etcd gets this quota, and a memory limit that grows with it.
  quotaMiB: 2048
  # The volume of each member, which should have four times that size, and its class if the chart is not to create one.
  # Kubernetes does not let an upgrade change these two.
  disk: 8Gi
  storageClass: ""

backup:
  # s3://BUCKET/PREFIX. The Secret `quorate-backup` must have the key as `backup.key`.
  url: ""
  every: 1h
  keep: 48
  # The backup with which an empty cluster begins: its name, or `latest`.
  restore: ""

# Further sections of quorate.toml, such as [triggers.NAME], [functions.NAME] and [limits]. A setting for which this
# file has a value follows that value.
config: ""

# The storage class for states. By default, the chart creates one for gp3 volumes.
storageClass: ""

# These four apply to all pods: daemons, workers, replicas and etcd. A toleration needs a `key`, and has no
# `tolerationSeconds`.
nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClass: ""

# Additions to the pods of all daemons. A variable replaces the chart's own of the same name.
env: []
volumes: []
volumeMounts: []

# The `replicas` and `resources` of single daemons, such as {gateway: {replicas: 4}}.
daemons: {}

# The Service of the gateways. The annotations are merged with those for an internal Network Load Balancer.
service:
  type: LoadBalancer
  annotations: {}
