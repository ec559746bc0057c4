# Adds the Redis port to the base or to the secure overlay, at causet-redis:6379.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service.yaml
patches:
  - path: port.yaml
