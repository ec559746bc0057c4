apiVersion: batch/v1
kind: CronJob
metadata:
  name: causet-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that cannot run must not block that of the next night.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            app.kubernetes.io/name: causet-backup
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 999
            runAsGroup: 999
            fsGroup: 999
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: backup
              image: causet
              # Add `--exclude, PREFIX` to leave a cache out.
              args: [export, --directory, /backups, --keep, "7"]
              env:
                - name: NAMESPACE
                  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
                - name: DOMAIN
                  value: causet.$(NAMESPACE).svc
                # The export uses the first of these that responds. The Service could lead each
                # request to another node, also to one beyond a cut.
                - name: CAUSET_NODE
                  value: causet-0.$(DOMAIN):8090,causet-1.$(DOMAIN):8090,causet-2.$(DOMAIN):8090
              resources:
                requests: {cpu: 100m, memory: 256Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - {name: backups, mountPath: /backups}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: causet-backups}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: causet-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 10Gi}
