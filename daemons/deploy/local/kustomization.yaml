# The platform on a local cluster, for which one node is enough. etcd and an emulator of SQS and DynamoDB are reachable at
# the address of each node. This overlay has no tokens, disruption budgets or network policies.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - path: daemon.yaml
    target:
      kind: Deployment|StatefulSet
  - path: gateway.yaml
