apiVersion: v1
kind: Service
metadata:
  name: causet-redis
spec:
  selector:
    app.kubernetes.io/name: causet
  ports:
    - {name: redis, port: 6379, targetPort: redis}
