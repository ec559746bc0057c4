"""The connections to this region's Redis."""

import os

from redis import Redis, Sentinel

REGION = os.environ["REGION"]

# A Sentinel client changes to the region's other node if one fails.
sentinel = Sentinel([(f"{REGION}-1", 6379), (f"{REGION}-2", 6379)], socket_timeout=2)
store: Redis = sentinel.master_for(REGION, decode_responses=True)
# A pop whose client gives up can lose its job, so this timeout outlasts a failover.
queue: Redis = sentinel.master_for(REGION, db=int(os.environ["QUEUE_DATABASE"]), socket_timeout=30, decode_responses=True)
