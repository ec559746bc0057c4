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
            - {name: CAUSET_EVICT, value: redis/1/}
            - {name: CAUSET_REDIS_LOCAL, value: redis/1/}
