apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      containers:
        - name: daemon
          imagePullPolicy: Never # the image is already on the node
          env:
            - name: NODE_ADDRESS
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            - name: QUORATE_ETCD_ENDPOINTS
              value: http://$(NODE_ADDRESS):2379
            - name: QUORATE_AWS_ENDPOINT
              value: http://$(NODE_ADDRESS):4566
            - name: QUORATE_AWS_REGION
              value: us-east-1
            - name: QUORATE_KUBERNETES_SPREAD # there may be only one node
              value: soft
            - name: QUORATE_KUBERNETES_CPU # the whole platform has to fit on two cores
              value: 10m
            - name: QUORATE_KUBERNETES_MEMORY
              value: 32Mi
            - name: QUORATE_KUBERNETES_STATE_MEMORY
              value: 32Mi
            - name: AWS_ACCESS_KEY_ID # the emulator accepts any key
              value: local
            - name: AWS_SECRET_ACCESS_KEY
              value: local
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
