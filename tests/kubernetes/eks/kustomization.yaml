# What the guide installs on EKS, with the images and endpoints of this cluster.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../../daemons/deploy/etcd
  - ../../../daemons/deploy/eks
images:
  - {name: 111122223333.dkr.ecr.eu-central-1.amazonaws.com/etcd, newName: etcd, newTag: local}
  - {name: 111122223333.dkr.ecr.eu-central-1.amazonaws.com/quorate, newName: quorate, newTag: local}
patches:
  - path: daemon.yaml
    target: {kind: Deployment|StatefulSet, namespace: quorate}
  - patch: '[{"op": "add", "path": "/spec/ports/0/nodePort", "value": 30740}]'
    target: {kind: Service, name: gateway}
