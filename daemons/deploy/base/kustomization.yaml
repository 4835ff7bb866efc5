# The control plane. It contains no worker sets, because the cluster service creates their pods through the
# API. This base needs an overlay, which configures queues, records and metadata.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate
resources:
  - namespace.yaml
  - accounts.yaml
  - gateway.yaml
  - scheduler.yaml
  - cluster.yaml
  - admin.yaml
  - autoscaler.yaml
patches:
  - path: daemon.yaml
    target:
      kind: Deployment|StatefulSet
  - path: monitor.yaml
    target:
      kind: Deployment
  - path: modules.yaml
# The generated name ends in a digest of the content, so that a change starts a rollout.
configMapGenerator:
  - name: quorate
    files:
      - quorate.toml
