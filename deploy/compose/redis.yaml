# Turns the Redis ports on, and publishes them at 127.0.0.1:6379, 6380 and 6381. Together they
# behave like one Redis:
#
#   docker compose -f compose.yaml -f deploy/compose/redis.yaml up
#
# It also goes with compose.secure.yaml.

services:
  alice:
    environment: &redis
      CAUSET_REDIS_PORT: "6379"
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
