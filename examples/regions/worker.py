"""Runs the jobs of one queue. A job only adds itself to a list that all regions share."""

import sys
import time

from region import REGION, queue, store

from redis import RedisError

while True:
    try:
        if popped := queue.blpop(["jobs"], timeout=5):
            store.rpush("finished", f"{popped[1]!s} ran at {REGION}")
            store.ltrim("finished", -10, -1)
    except RedisError as error:
        print(f"the store is not ready: {error}", file=sys.stderr)
        time.sleep(1)
