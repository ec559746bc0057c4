# Like redis.yaml, but the region is named main, and database 1 is a cache, whose keys are evicted
# for room. Keep sessions, counters and locks in database 0.
#
#   docker compose -f compose.yaml -f deploy/compose/redis-cache.yaml up
#
# It also goes with compose.secure.yaml.
#
# SENTINEL names addresses such as alice:6379, which other containers reach. For Sentinel clients on
# the host, set each service's CAUSET_REDIS_ANNOUNCE to its published address.

services:
  alice:
    environment: &redis
      CAUSET_REDIS_PORT: "6379"
      CAUSET_EVICT: redis/1/
      CAUSET_REDIS_SITE: main
      CAUSET_SYNC: background
    ports: ["127.0.0.1:6379:6379"]
    stop_grace_period: &grace 45s # Running Redis scripts finish first.
  bob:
    environment: *redis
    ports: ["127.0.0.1:6380:6379"]
    stop_grace_period: *grace
  carol:
    environment: *redis
    ports: ["127.0.0.1:6381:6379"]
    stop_grace_period: *grace
