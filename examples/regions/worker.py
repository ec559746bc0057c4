"""Runs the jobs of one queue. A job only adds itself to a list that all regions share."""

import sys
import time

from region import REGION, queue, store

from redis import RedisError

while True:
    try:
        if popped := queue.blpop(["jobs"], timeout=5):
            store.pipeline().rpush("finished", f"{popped[1]!s} ran at {REGION}").ltrim("finished", -10, -1).execute()
    except RedisError as error:
        print(f"the store is not ready: {error}", file=sys.stderr)
        time.sleep(1)
