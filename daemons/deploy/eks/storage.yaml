# The disks of functions that keep state, each in the zone of its replica's node. Clusters since EKS 1.30 have no default
# class.
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: quorate-state
provisioner: ebs.csi.aws.com
parameters:
  type: gp3
  encrypted: "true"
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true # the cluster service expands volumes to `kubernetes.disk`
reclaimPolicy: Retain # a volume outlives its claim, and so the deletion of the namespace
