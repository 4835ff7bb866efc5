# The access tokens are in the Secret `gateway-tokens`. `quorate tokens make` writes its file, which contains
# only digests. Gateways reload it when it changes.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gateway
spec:
  template:
    spec:
      terminationGracePeriodSeconds: 135
      containers:
        - name: daemon
          env:
            - name: QUORATE_GATEWAY_LINGER # a Network Load Balancer sends connections for up to two minutes
              value: 120s
            - name: QUORATE_GATEWAY_ACCESS
              value: tokens
            - name: QUORATE_GATEWAY_TOKENS
              value: /etc/quorate-tokens/tokens.json
          volumeMounts:
            - name: tokens
              mountPath: /etc/quorate-tokens
              readOnly: true
      volumes:
        - name: tokens
          secret:
            secretName: gateway-tokens
            defaultMode: 0440
---
# Reachable inside the VPC only. To publish it, add TLS and a domain here.
apiVersion: v1
kind: Service
metadata:
  name: gateway
  annotations:
    service.beta.kubernetes.io/aws-load-balancer-type: external
    service.beta.kubernetes.io/aws-load-balancer-scheme: internal
    service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
    service.beta.kubernetes.io/aws-load-balancer-healthcheck-protocol: http
    service.beta.kubernetes.io/aws-load-balancer-healthcheck-path: /readyz
    # The least interval and thresholds that AWS allows. With the controller's defaults, a gateway on a dead node gets new connections
    # for 30 s (https://github.com/kubernetes-sigs/aws-load-balancer-controller/blob/main/docs/guide/service/annotations.md).
    service.beta.kubernetes.io/aws-load-balancer-healthcheck-interval: "5"
    service.beta.kubernetes.io/aws-load-balancer-healthcheck-timeout: "3"
    service.beta.kubernetes.io/aws-load-balancer-healthcheck-unhealthy-threshold: "2"
    service.beta.kubernetes.io/aws-load-balancer-healthcheck-healthy-threshold: "2"
    # Gateways see the addresses of their clients. One that shuts down is unhealthy at once, and finishes the requests of its
    # connections.
    service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: >-
      preserve_client_ip.enabled=true,target_health_state.unhealthy.connection_termination.enabled=false,target_health_state.unhealthy.draining_interval_seconds=120
spec:
  type: LoadBalancer
