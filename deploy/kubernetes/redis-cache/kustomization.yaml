# Like ../redis, and makes database 1 a cache: its keys are evicted for room, and it takes SET NX.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../redis
patches:
  - path: cache.yaml
