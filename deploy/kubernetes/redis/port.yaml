apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: causet
spec:
  template:
    spec:
      containers:
        - name: causet
          ports:
            - {name: redis, containerPort: 6379}
          env:
            - {name: CAUSET_REDIS_PORT, value: "6379"}
            # Without tokens, the port would otherwise serve only its own pod.
            - {name: CAUSET_LISTEN, value: all}
