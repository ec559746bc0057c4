"""The commands of the wide benchmark, by the data on which they run.

A command is a template, whose placeholders `wide_load.PLACEHOLDERS` replaces.
"""

import hashlib
import random
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from .load import chunks
from .scripting import LIMITER

ELEMENTS = (10, 1_000, 100_000)
SMALL_KEYS = 1_000
# 0.7.0 serves pops and streams only under a prefix that belongs to a region.
QUEUES = "queue:"
LIST, STREAM = f"{QUEUES}list", f"{QUEUES}stream"
LIMITER_HASH = hashlib.sha1(LIMITER.encode()).hexdigest()

Command = list[str]


@dataclass(frozen=True)
class Shape:
    """Commands that are sent in turn, and together leave their data at its size.

    The shape `is_linear` if it reads or moves all of its data.
    """

    commands: tuple[str, ...]
    is_linear: bool = False


@dataclass(frozen=True)
class Family:
    """`fill` returns the commands that write the data at one of the `sizes`."""

    fill: Callable[[int], Iterable[Command]]
    shapes: dict[str, Shape]
    sizes: tuple[int, ...] = ELEMENTS
    unit: str = "elements"


def cycle(*commands: str) -> Shape:
    return Shape(commands)


def linear(*commands: str) -> Shape:
    return Shape(commands, is_linear=True)


def name(number: int) -> str:
    return f"part:{number:015}"


def text(size: int) -> str:
    return random.randbytes(size // 2).hex()


def collection(verb: str, key: str, size: int, part: Callable[[int], Command]) -> Iterator[Command]:
    for numbers in chunks(range(size), 500):
        yield [verb, key, *(word for it in numbers for word in part(it))]


def strings(count: int) -> Iterator[Command]:
    return (["SET", f"key:{it}", text(100)] for it in range(count))


def small_keys(count: int) -> Iterator[Command]:
    yield ["SCRIPT", "LOAD", LIMITER]
    yield from strings(count)
    for number in range(count):
        yield ["SETEX", f"session:{number}", "3600", text(100)]
        yield ["HSET", f"user:{number}", "name", text(20), "seen", "0"]
        yield ["INCR", f"count:{number}"]


def sets(size: int) -> Iterator[Command]:
    yield from collection("SADD", "set", size, lambda it: [name(it)])
    yield from collection("SADD", "few", 10, lambda it: [name(3 * it)])


def sorted_sets(size: int) -> Iterator[Command]:
    yield from collection("ZADD", "zset", size, lambda it: [str(it), name(it)])
    yield from collection("ZADD", "few", 10, lambda it: [str(it), name(3 * it)])


# Within a family, the reads come first, so that they find the data as it was filled.
FAMILIES = {
    "small": Family(
        small_keys,
        {
            "ping": cycle("PING"),
            "get": cycle("GET key:{key}"),
            "mget": cycle("MGET {ten_keys}"),
            "exists": cycle("EXISTS key:{key}"),
            "ttl": cycle("TTL session:{key}"),
            "hgetall": cycle("HGETALL user:{key}"),
            "publish": cycle("PUBLISH channel {value}"),
            "set": cycle("SET key:{key} {value}"),
            "setex": cycle("SETEX session:{key} 3600 {value}"),
            "mset": cycle("MSET {ten_pairs}"),
            "expire": cycle("EXPIRE session:{key} 3600"),
            "getex": cycle("GETEX session:{key} EX 3600"),
            "incr": cycle("INCR count:{key}"),
            "incr-hot": cycle("INCR hits"),
            "hset-expire": cycle("HSET user:{key} seen {number}", "EXPIRE user:{key} 3600"),
            "lock": cycle("SET lock:{new} holder NX EX 60", "DEL lock:{new}"),
            "multi": cycle("MULTI", "INCR count:{key}", "EXPIRE count:{key} 3600", "EXEC"),
            "watch": cycle("WATCH key:{key}", "GET key:{key}", "MULTI", "SET key:{key} {value}", "EXEC"),
            "limiter": cycle(f"EVALSHA {LIMITER_HASH} 1 count:{{key}} 3600"),
            "limiter-hot": cycle(f"EVALSHA {LIMITER_HASH} 1 limit 3600"),
        },
        sizes=(SMALL_KEYS,),
        unit="keys",
    ),
    "keys": Family(
        strings,
        {
            "dbsize": cycle("DBSIZE"),
            "randomkey": cycle("RANDOMKEY"),
            "scan": cycle("SCAN 0 COUNT 100"),
            "keys": linear("KEYS *7"),
        },
        unit="keys",
    ),
    "string": Family(
        lambda size: [["SET", "string", text(size)]],
        {
            "get": linear("GET string"),
            "strlen": cycle("STRLEN string"),
            "getrange": cycle("GETRANGE string {ten_ranks}"),
            "getbit": cycle("GETBIT string {rank}"),
            "bitcount": linear("BITCOUNT string"),
            "setrange": cycle("SETRANGE string {rank} {number}"),
            "setbit": cycle("SETBIT string {rank} 1", "SETBIT string {rank} 0"),
            # It comes last, because no command takes the byte away again.
            "append": cycle("APPEND string x"),
        },
        sizes=(10, 1_000, 1_000_000),
        unit="bytes",
    ),
    "hash": Family(
        lambda size: collection("HSET", "hash", size, lambda it: [name(it), str(it)]),
        {
            "hget": cycle("HGET hash {name}"),
            "hmget": cycle("HMGET hash {ten_names}"),
            "hlen": cycle("HLEN hash"),
            "hscan": cycle("HSCAN hash 0"),
            "hgetall": linear("HGETALL hash"),
            "hset": cycle("HSET hash {name} {number}"),
            "hset-hdel": cycle("HSET hash {new} 1", "HDEL hash {new}"),
            "hincrby": cycle("HINCRBY hash {name} 1"),
            "rename": linear("RENAME hash other", "RENAME other hash"),
        },
    ),
    "set": Family(
        sets,
        {
            "sismember": cycle("SISMEMBER set {name}"),
            "srandmember": cycle("SRANDMEMBER set"),
            "smembers": linear("SMEMBERS set"),
            "sinter": cycle("SINTER set few"),
            "sdiff": cycle("SDIFF few set"),
            "sunion": linear("SUNION set few"),
            "sinterstore": cycle("SINTERSTORE result set few"),
            "sadd-srem": cycle("SADD set {new}", "SREM set {new}"),
        },
    ),
    "zset": Family(
        sorted_sets,
        {
            "zscore": cycle("ZSCORE zset {name}"),
            "zrank": cycle("ZRANK zset {name}"),
            "zcount": cycle("ZCOUNT zset {rank} +inf"),
            "zrange": cycle("ZRANGE zset {ten_ranks}"),
            "zrangebyscore": cycle("ZRANGEBYSCORE zset {rank} +inf WITHSCORES LIMIT 0 10"),
            "zrange-all": linear("ZRANGE zset 0 -1"),
            "zinterstore": cycle("ZINTERSTORE result 2 zset few"),
            "zadd": cycle("ZADD zset {number} {name}"),
            "zincrby": cycle("ZINCRBY zset 1 {name}"),
            "window": cycle("ZADD zset -1 {new}", "ZREMRANGEBYSCORE zset -inf -1", "ZCARD zset"),
        },
    ),
    "list": Family(
        lambda size: collection("RPUSH", LIST, size, lambda _: [text(100)]),
        {
            "llen": cycle(f"LLEN {LIST}"),
            "lindex": cycle(f"LINDEX {LIST} {{rank}}"),
            "lrange": cycle(f"LRANGE {LIST} {{ten_ranks}}"),
            "lrange-all": linear(f"LRANGE {LIST} 0 -1"),
            "push-pop": cycle(f"RPUSH {LIST} {{value}}", f"LPOP {LIST}"),
            "push-trim": cycle(f"LPUSH {LIST} {{value}}", f"LTRIM {LIST} 0 {{last}}"),
            "lmove": cycle(f"LMOVE {LIST} {LIST} LEFT RIGHT"),
        },
    ),
    "stream": Family(
        lambda size: (["XADD", STREAM, "*", "data", text(100)] for _ in range(size)),
        {
            "xlen": cycle(f"XLEN {STREAM}"),
            "xrange": cycle(f"XRANGE {STREAM} - + COUNT 10"),
            "xread": cycle(f"XREAD COUNT 10 STREAMS {STREAM} 0"),
            "xadd": cycle(f"XADD {STREAM} MAXLEN {{size}} * data {{value}}"),
        },
    ),
}
