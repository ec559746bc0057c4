apiVersion: v1
kind: Service
metadata:
  name: causet-redis
spec:
  # Without a site, a pool reads its own writes only if all its connections lead to one node.
  sessionAffinity: ClientIP
  sessionAffinityConfig:
    clientIP: {timeoutSeconds: 86400}
  selector:
    app.kubernetes.io/name: causet
  ports:
    - {name: redis, port: 6379, targetPort: redis}
