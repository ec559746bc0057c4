# Three replicas with encrypted links, HTTPS and tokens, at https://127.0.0.1:8082, 8083 and 8084.
# With classic Compose (1.29), write `docker-compose` for `docker compose`.
#
#   export COMPOSE_FILE=compose.secure.yaml
#   docker compose up -d
#   docker compose exec -T alice cat /credentials/ca.pem > ca.pem
#   docker compose run --rm -T admin token add shop --read shop: --write shop: > shop.token
#   docker compose run --rm admin status
#
# The credentials are in a volume, so that they belong to the image's user, 999:999. The replicas
# mount the whole directory: a mount of a single file would never show its replacement.
# `down --volumes` deletes the data and the credentials.

x-replica: &replica
  image: causet
  pull_policy: never # the image is built locally and is in no registry
  restart: unless-stopped
  depends_on:
    admin:
      condition: service_completed_successfully

x-settings: &settings
  VIEW: alice:8090,bob:8090,carol:8090
  CAUSET_DATA_DIR: /data
  CAUSET_EVICT: ${CAUSET_EVICT:-}
  CAUSET_REDIS_PORT: ${CAUSET_REDIS_PORT:-}
  CAUSET_REDIS_SITE: ${CAUSET_REDIS_SITE:-}
  CAUSET_REDIS_GLOBAL: ${CAUSET_REDIS_GLOBAL:-}
  CAUSET_REDIS_GLOBAL_SITE: ${CAUSET_REDIS_GLOBAL_SITE:-}
  CAUSET_CLUSTER_SECRET_FILE: /credentials/cluster-secret
  CAUSET_TLS_CERT_FILE: /credentials/cert.pem
  CAUSET_TLS_KEY_FILE: /credentials/key.pem
  CAUSET_TOKENS_FILE: /credentials/tokens

services:
  # `up` creates the missing credentials with this service. `run` executes any command as the admin.
  admin:
    image: causet
    pull_policy: never
    build: .
    command: credentials /credentials --host alice,bob,carol
    environment:
      CAUSET_NODE: https://alice:8090,https://bob:8090,https://carol:8090
      CAUSET_CA_FILE: /credentials/ca.pem
      CAUSET_TOKEN_FILE: /credentials/admin-token
      CAUSET_TOKENS_FILE: /credentials/tokens
    healthcheck:
      disable: true
    volumes: ["credentials:/credentials"]
  alice:
    <<: *replica
    environment:
      <<: *settings
      SOCKET_ADDRESS: alice:8090
    ports: ["127.0.0.1:8082:8090"]
    volumes: ["alice:/data", "credentials:/credentials:ro"]
  bob:
    <<: *replica
    environment:
      <<: *settings
      SOCKET_ADDRESS: bob:8090
    ports: ["127.0.0.1:8083:8090"]
    volumes: ["bob:/data", "credentials:/credentials:ro"]
  carol:
    <<: *replica
    environment:
      <<: *settings
      SOCKET_ADDRESS: carol:8090
    ports: ["127.0.0.1:8084:8090"]
    volumes: ["carol:/data", "credentials:/credentials:ro"]

volumes:
  alice:
  bob:
  carol:
  credentials:
