# Like redis.yaml, and makes database 1 a cache: its keys are evicted for room, and it takes SET NX.
# Keep sessions and counters in database 0.
#
#   docker compose -f compose.yaml -f deploy/compose/redis-cache.yaml up
#
# It also goes with compose.secure.yaml.

services:
  alice:
    environment: &redis
      CAUSET_REDIS_PORT: "6379"
      CAUSET_EVICT: redis/1/
      CAUSET_REDIS_LOCAL: redis/1/
    ports: ["127.0.0.1:6379:6379"]
  bob:
    environment: *redis
    ports: ["127.0.0.1:6380:6379"]
  carol:
    environment: *redis
    ports: ["127.0.0.1:6381:6379"]
