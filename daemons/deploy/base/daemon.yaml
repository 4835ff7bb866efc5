# The common part of all daemons.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      enableServiceLinks: false # a Service could add QUORATE_* variables, and daemons refuse unknown ones
      terminationGracePeriodSeconds: 15 # a daemon needs at most four seconds after QUORATE_GATEWAY_LINGER, or after ten for running requests
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: daemon
          image: quorate:local
          env:
            - name: QUORATE_LOG
              value: info
            - name: QUORATE_ADVERTISE # the address that the daemon announces with its port
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: QUORATE_KUBERNETES_IMAGE # worker sets run the same image
              value: quorate:local
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/quorate
              readOnly: true
            - name: data
              mountPath: /var/lib/quorate
            - name: tls
              mountPath: /etc/quorate-tls
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: quorate
        - name: data # all persistent data is in queues, records and store
          emptyDir:
            sizeLimit: 64Mi
        - name: tls # certificates for mutual TLS: ca.crt, tls.crt, tls.key
          secret:
            secretName: quorate-tls
            defaultMode: 0440
