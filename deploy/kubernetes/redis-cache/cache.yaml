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
            # All pods behind one Service must share a site. Give each further region its own name.
            - {name: CAUSET_REDIS_SITE, value: main}
            - {name: CAUSET_SYNC, value: background}
