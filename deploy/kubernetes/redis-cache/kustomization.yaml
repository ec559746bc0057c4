# Like ../redis, but the region is named main, and database 1 is a cache, whose keys are evicted for
# room.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../redis
patches:
  - path: cache.yaml
