# `docker compose up` (or `docker-compose up`) runs three replicas at http://127.0.0.1:8082, 8083 and
# 8084. Each stores its data in a volume, which survives `docker compose down`. `down --volumes`
# deletes the data.
#
# With `CAUSET_EVICT=django/cache/ docker compose up`, the replicas may delete those keys for room.
# With CAUSET_REDIS_PORT=6379, other containers of the project can use redis://alice:6379.
# deploy/compose/redis.yaml also publishes the Redis ports.
#
# The ports are published on loopback only, because these replicas accept every client.
# compose.secure.yaml adds encryption and tokens.

x-replica: &replica
  image: causet
  pull_policy: never # the image is built locally and is in no registry
  restart: unless-stopped

services:
  alice:
    <<: *replica
    build: .
    environment:
      SOCKET_ADDRESS: alice:8090
      VIEW: &view alice:8090,bob:8090,carol:8090
      CAUSET_DATA_DIR: &data /data
      CAUSET_LISTEN: all
      CAUSET_EVICT: &evict ${CAUSET_EVICT:-}
      CAUSET_REDIS_PORT: &redis-port ${CAUSET_REDIS_PORT:-}
      CAUSET_REDIS_SITE: &redis-site ${CAUSET_REDIS_SITE:-}
      CAUSET_REDIS_GLOBAL: &redis-global ${CAUSET_REDIS_GLOBAL:-}
      CAUSET_REDIS_GLOBAL_SITE: &redis-global-site ${CAUSET_REDIS_GLOBAL_SITE:-}
    ports: ["127.0.0.1:8082:8090"]
    volumes: ["alice:/data"]
  bob:
    <<: *replica
    depends_on: [alice] # alice builds the image
    environment:
      SOCKET_ADDRESS: bob:8090
      VIEW: *view
      CAUSET_DATA_DIR: *data
      CAUSET_LISTEN: all
      CAUSET_EVICT: *evict
      CAUSET_REDIS_PORT: *redis-port
      CAUSET_REDIS_SITE: *redis-site
      CAUSET_REDIS_GLOBAL: *redis-global
      CAUSET_REDIS_GLOBAL_SITE: *redis-global-site
    ports: ["127.0.0.1:8083:8090"]
    volumes: ["bob:/data"]
  carol:
    <<: *replica
    depends_on: [alice]
    environment:
      SOCKET_ADDRESS: carol:8090
      VIEW: *view
      CAUSET_DATA_DIR: *data
      CAUSET_LISTEN: all
      CAUSET_EVICT: *evict
      CAUSET_REDIS_PORT: *redis-port
      CAUSET_REDIS_SITE: *redis-site
      CAUSET_REDIS_GLOBAL: *redis-global
      CAUSET_REDIS_GLOBAL_SITE: *redis-global-site
    ports: ["127.0.0.1:8084:8090"]
    volumes: ["carol:/data"]

volumes:
  alice:
  bob:
  carol:
