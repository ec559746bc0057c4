# Adds a nightly export to the base. For the secure overlay, use ../secure-backup.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - cronjob.yaml
