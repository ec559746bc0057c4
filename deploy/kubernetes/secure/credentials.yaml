apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: causet
spec:
  template:
    spec:
      containers:
        - name: causet
          env:
            - {name: CAUSET_CLUSTER_SECRET_FILE, value: /credentials/cluster-secret}
            - {name: CAUSET_TLS_CERT_FILE, value: /credentials/cert.pem}
            - {name: CAUSET_TLS_KEY_FILE, value: /credentials/key.pem}
            - {name: CAUSET_TOKENS_FILE, value: /credentials/tokens}
            # These two serve the commands that `kubectl exec` runs.
            - {name: CAUSET_NODE, value: "https://localhost:8090"}
            - {name: CAUSET_CA_FILE, value: /credentials/ca.pem}
          volumeMounts:
            # With subPath, the node would never see a change of the Secret.
            - {name: credentials, mountPath: /credentials, readOnly: true}
      volumes:
        - name: credentials
          secret:
            secretName: causet-credentials
            defaultMode: 0440 # the files belong to root and to the pod's fsGroup
