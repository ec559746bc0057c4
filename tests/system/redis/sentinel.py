"""redis-py's Sentinel client. sentinel.rs describes the arguments and the output."""

import itertools
import sys
import time

import redis

# mypy: allow-untyped-calls


def main(site: str, *ports: str) -> None:
    sentinels = [("127.0.0.1", int(it)) for it in ports]
    master = redis.Sentinel(sentinels, socket_timeout=0.5).master_for(site)
    for number in itertools.count():
        try:
            if master.set(f"python:{number}", "me", nx=True, ex=900):
                print(master.get("greeting").decode(), flush=True)
        except redis.RedisError as error:
            print(repr(error), file=sys.stderr)
        time.sleep(0.02)


main(*sys.argv[1:])
