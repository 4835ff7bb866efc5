# The daemons' service accounts. Only the cluster service uses the Kubernetes API, and only its pods mount a
# token. The other accounts exist so that a cloud can give each daemon its own role.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gateway
automountServiceAccountToken: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: scheduler
automountServiceAccountToken: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: cluster
automountServiceAccountToken: false # its Deployment enables it
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: admin
automountServiceAccountToken: false
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: autoscaler
automountServiceAccountToken: false
---
# The account of worker sets. Workers and replicas use no API.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: default
automountServiceAccountToken: false
---
# The permissions that the cluster service needs. It can't read or change the control plane's Deployments,
# roles or configuration, or anything outside this namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: cluster
rules:
  - apiGroups: [""]
    resources: [pods] # workers and replicas
    verbs: [get, list, watch, create, delete]
  - apiGroups: [""]
    resources: [secrets] # the signing keys of worker sets, and long specifications of pods
    verbs: [get, list, create, update, delete]
  - apiGroups: [""]
    resources: [services] # a function's workers, for other programs
    verbs: [get, list, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims] # the disks of functions that keep state
    verbs: [get, list, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets] # how many replicas of a set may be evicted at a time
    verbs: [create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: cluster
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: cluster
subjects:
  - kind: ServiceAccount
    name: cluster
