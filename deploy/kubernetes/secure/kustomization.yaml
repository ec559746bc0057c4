# The base with a cluster secret, HTTPS and tokens. Create the Secret `causet-credentials` first, as
# deploy/kubernetes/README.md shows.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
patches:
  - path: credentials.yaml
