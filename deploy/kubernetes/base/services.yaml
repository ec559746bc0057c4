# Gives each pod the DNS name that its peers use.
apiVersion: v1
kind: Service
metadata:
  name: causet
spec:
  clusterIP: None
  # A pod needs its peers in order to become ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: causet
  ports:
    - {name: http, port: 8090, targetPort: http}
---
# The address for clients. It leads only to pods that have caught up.
apiVersion: v1
kind: Service
metadata:
  name: causet-client
spec:
  selector:
    app.kubernetes.io/name: causet
  ports:
    - {name: http, port: 8090, targetPort: http}
