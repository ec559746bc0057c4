apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: causet
spec:
  serviceName: causet
  replicas: 3
  # No node depends on another to start. With the default policy, one pod that cannot run would keep
  # the later ones from being created. An update still replaces one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # A new pod has a new IP address. Peers forward requests to it by name, so the old address should
  # have left the DNS caches before the next pod stops. Some versions of Kubernetes ignore this
  # field under the policy above.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: causet
  template:
    metadata:
      labels:
        app.kubernetes.io/name: causet
    spec:
      automountServiceAccountToken: false
      # The Services would add variables such as CAUSET_PORT, in the name space of the settings.
      enableServiceLinks: false
      # Covers the preStop delay, up to 30 s for Redis scripts, and 8 s for the node's shutdown.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # These are preferences, so that the pods also run on one machine or without zone labels.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: causet
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: causet
      containers:
        - name: causet
          image: causet
          args: [replica]
          ports:
            - {name: http, containerPort: 8090}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: DOMAIN
              value: causet.$(NAMESPACE).svc
            - name: SOCKET_ADDRESS
              value: $(POD).$(DOMAIN):8090
            # Further pods join through these three, so scaling does not change the list.
            - name: VIEW
              value: causet-0.$(DOMAIN):8090,causet-1.$(DOMAIN):8090,causet-2.$(DOMAIN):8090
            # A reused pod IP address cannot connect the clusters of two namespaces.
            - name: CAUSET_CLUSTER_NAME
              value: $(NAMESPACE)
            - name: CAUSET_DATA_DIR
              value: /data
            # The prefixes of the keys that the cluster may delete for room, such as django/cache/.
            - name: CAUSET_EVICT
              value: ""
            # Empty, which means no zone, unless Kubernetes copies the machine's label to the pod.
            - name: CAUSET_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
          # /health succeeds while the node loads its data, so no probe cuts a long load short.
          startupProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /health, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Plain /ready would succeed before the node has the writes that it missed.
          readinessProbe:
            httpGet: {path: "/ready?caught-up", port: http}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            # The node refuses requests from SIGTERM on, so the Service must have dropped it by then.
            preStop:
              exec:
                command: [sleep, "5"]
          # The node fits its limits to the memory limit. A CPU limit would delay its heartbeats.
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
