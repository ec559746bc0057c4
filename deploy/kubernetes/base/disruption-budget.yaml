# A shard may have only two owners, so voluntary evictions take one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: causet
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: causet
