# An example of a suitable EKS cluster, for `eksctl create cluster -f`. This file is not for kubectl.
apiVersion: eksctl.io/v1alpha5
kind: ClusterConfig
metadata:
  name: quorate
  region: eu-central-1
availabilityZones:
  - eu-central-1a
  - eu-central-1b
  - eu-central-1c
iam:
  withOIDC: true # gives the daemons' service accounts their IAM roles
addons:
  - name: vpc-cni
    configurationValues: '{"enableNetworkPolicy": "true"}' # enforces network.yaml for the daemons
  - name: kube-proxy
  - name: coredns
  - name: aws-ebs-csi-driver # for the volumes of etcd and of functions that keep state
    attachPolicyARNs: [arn:aws:iam::aws:policy/service-role/AmazonEBSCSIDriverPolicy]
# A volume can only be attached in its own zone. With one group for each zone, a node that fails is replaced in the same
# zone, and the cluster autoscaler can add one where a volume waits. Each of a set's four replicas needs its own node.
managedNodeGroups:
  - name: quorate-a
    availabilityZones: [eu-central-1a]
    instanceType: m6i.large # not a burstable type
    desiredCapacity: 2
    minSize: 2
    maxSize: 4
    volumeSize: 30
  - name: quorate-b
    availabilityZones: [eu-central-1b]
    instanceType: m6i.large
    desiredCapacity: 2
    minSize: 2
    maxSize: 4
    volumeSize: 30
  - name: quorate-c
    availabilityZones: [eu-central-1c]
    instanceType: m6i.large
    desiredCapacity: 2
    minSize: 2
    maxSize: 4
    volumeSize: 30
