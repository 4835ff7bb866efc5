# The platform on Amazon EKS. It requires the stack of ../cloudformation.yaml, an etcd with TLS, and the
# Secrets `etcd-client` (ca.crt, tls.crt, tls.key), `gateway-tokens` (tokens.json), `quorate-tls` and
# `quorate-authority` (both from `quorate tls make`). Replace the account, the image and etcd's address, which
# are examples.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: quorate
resources:
  - ../base
  - budgets.yaml
  - network.yaml
  - storage.yaml
images:
  - name: quorate
    newName: 111122223333.dkr.ecr.eu-central-1.amazonaws.com/quorate
    newTag: 0.1.5
patches:
  - path: daemon.yaml
    target:
      kind: Deployment|StatefulSet
  - path: roles.yaml
  - path: gateway.yaml
  - path: namespace.yaml
# Worker sets run the same image as the cluster service.
replacements:
  - source:
      kind: Deployment
      name: cluster
      fieldPath: spec.template.spec.containers.[name=daemon].image
    targets:
      - select:
          kind: Deployment
        fieldPaths: &image
          - spec.template.spec.containers.[name=daemon].env.[name=QUORATE_KUBERNETES_IMAGE].value
      - select:
          kind: StatefulSet
        fieldPaths: *image
