# Adds a nightly export to the secure overlay. Create the Secret `causet-backup` first, as
# deploy/kubernetes/README.md shows.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../backup
patches:
  - target: {kind: CronJob, name: causet-backup}
    path: credentials.yaml
