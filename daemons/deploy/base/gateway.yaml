# A StatefulSet, because each gateway receives its notifications about results on a queue that is named after
# host and port. A replaced gateway keeps its name, and so receives the notifications for its predecessor.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gateway
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: gateway
spec:
  replicas: 2
  serviceName: gateways
  podManagementPolicy: Parallel # gateways need not wait for each other
  selector:
    matchLabels:
      app.kubernetes.io/name: quorate
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: quorate
        app.kubernetes.io/component: gateway
    spec:
      serviceAccountName: gateway
      containers:
        - name: daemon
          args: [gateway, --config, /etc/quorate/quorate.toml, --log-format, json]
          env:
            - name: QUORATE_GATEWAY_LINGER # until all nodes have stopped sending connections to this pod
              value: 5s
          ports:
            - name: http
              containerPort: 7400
          startupProbe: # allows time to connect to the engines
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 1
            timeoutSeconds: 3
            failureThreshold: 120
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 5
            timeoutSeconds: 3
          readinessProbe: # checks the store
            httpGet:
              path: /readyz
              port: http
            periodSeconds: 2
            timeoutSeconds: 3
          resources:
            requests:
              cpu: 250m
              memory: 128Mi
            limits:
              memory: 1Gi # enough for many requests with large bodies
---
apiVersion: v1
kind: Service
metadata:
  name: gateway
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: gateway
spec:
  selector:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: gateway
  ports:
    # The network policies of the VPC CNI need a port that equals the container's, and take the first one with their target.
    - name: api
      port: 7400
      targetPort: http
    - name: http
      port: 80
      targetPort: http
---
# The headless Service that gives each gateway its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: gateways
  labels:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: gateway
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: quorate
    app.kubernetes.io/component: gateway
  ports:
    - name: http
      port: 7400
      targetPort: http
