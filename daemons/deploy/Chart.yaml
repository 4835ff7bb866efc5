# This folder is also a Helm chart. Its templates read the manifests in base/, eks/ and etcd/, so that each object is
# written only once.
apiVersion: v2
name: quorate
description: A Byzantine fault-tolerant serverless platform for WebAssembly, on Amazon EKS
version: 0.1.5
appVersion: 0.1.5
kubeVersion: ">=1.31.0-0"
