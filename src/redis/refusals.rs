//! The reasons for which commands of Redis are refused.
//!
//! Metrics and the log use only the names from this list, because a client may send any text as a
//! name, even its token.

use super::request::{Request, is_word};

/// The name under which all other commands are reported.
pub(super) const UNKNOWN: &str = "unknown";

/// Each reason, with its commands.
const REFUSED: &[(&str, &str)] = &[
    (
        "scripts cannot be atomic across replicas; with --redis-site, one node runs them",
        "EVAL EVALSHA EVAL_RO EVALSHA_RO SCRIPT",
    ),
    (
        "causet stores no functions; use EVAL, with --redis-site",
        "FUNCTION FCALL FCALL_RO",
    ),
    (
        "a replica cannot see concurrent writes at others",
        "MSETNX RENAMENX SPOP SMOVE ZPOPMIN ZPOPMAX BZPOPMIN BZPOPMAX ZMPOP",
    ),
    (
        "a replica cannot see concurrent writes at others; with --redis-site, one node decides",
        "WATCH HSETNX SUNIONSTORE SINTERSTORE SDIFFSTORE",
    ),
    (
        "concurrent changes would be lost; count with INCRBY, in a key for each counter, or use \
         HINCRBY or ZINCRBY with --redis-site, in a script or under a prefix of --redis-global",
        "HINCRBY ZINCRBY",
    ),
    (
        "concurrent changes would be lost; count with INCRBY, in a key for each counter",
        "HINCRBYFLOAT INCRBYFLOAT",
    ),
    (
        "concurrent changes within a string would be lost",
        "APPEND SETRANGE SETBIT BITFIELD BITOP PFADD PFMERGE",
    ),
    (
        "causet has no lists or streams, because two replicas could hand out one item; keep job \
         queues in a Redis of their own",
        "LPUSH RPUSH LPUSHX RPUSHX LPOP RPOP BLPOP BRPOP LMPOP BLMPOP LMOVE BLMOVE RPOPLPUSH \
         BRPOPLPUSH LLEN LRANGE LINDEX LINSERT LSET LREM LTRIM LPOS XADD XREAD XREADGROUP XRANGE \
         XREVRANGE XLEN XACK XDEL XTRIM XGROUP XINFO XPENDING XCLAIM XAUTOCLAIM",
    ),
    (
        "channels need --redis-site",
        "PUBLISH SUBSCRIBE UNSUBSCRIBE PSUBSCRIBE PUNSUBSCRIBE",
    ),
    (
        "a site has only PUBLISH, (P)SUBSCRIBE and (P)UNSUBSCRIBE; follow keys with GET /watch over HTTP",
        "SPUBLISH SSUBSCRIBE PUBSUB MONITOR",
    ),
    (
        "every node takes every key; configure the client for a single server",
        "REPLICAOF SLAVEOF SYNC PSYNC REPLCONF FAILOVER",
    ),
    (
        "configure the client for a single server, or start the nodes with --redis-site",
        "SENTINEL ROLE",
    ),
    (
        "start the nodes with --sync always and --replicas to wait for disks",
        "WAITAOF",
    ),
    (
        "use the causet command to administer the cluster",
        "SAVE BGSAVE BGREWRITEAOF LASTSAVE SHUTDOWN DEBUG ACL MODULE OBJECT SLOWLOG LATENCY \
         DUMP RESTORE MIGRATE SWAPDB COMMANDLOG",
    ),
    (
        "causet stores no combination of sorted sets; read the members, and add them with ZADD",
        "ZRANGESTORE ZUNIONSTORE ZINTERSTORE",
    ),
    (
        NOT_SERVED,
        "COPY MOVE RANDOMKEY SORT GETBIT BITCOUNT BITPOS PFCOUNT LCS HRANDFIELD HEXPIRE HPEXPIRE \
         HTTL HGETEX HSETEX HGETDEL SINTERCARD ZRANDMEMBER ZUNION ZINTER ZDIFF GEOADD GEOSEARCH \
         GEOPOS GEODIST GEORADIUS",
    ),
];

pub(super) const NOT_SERVED: &str =
    "causet serves only the commands for sessions, caches and counters";

/// The starts of the requests with which libraries and monitors explore a server. They do without
/// the answer. StackExchange.Redis announces changes of the topology on its channel. Clients of
/// Sentinel also ask for the master when they reconnect.
const PROBES: &[&str] = &[
    "ACL WHOAMI",
    "CLIENT CAPA",
    "CLIENT INFO",
    "CLIENT LIST",
    "CLIENT NO-EVICT",
    "CLIENT NO-TOUCH",
    "COMMAND",
    "COMMANDLOG",
    "FUNCTION LIST",
    "LASTSAVE",
    "LATENCY",
    "MEMORY",
    "MODULE LIST",
    "OBJECT",
    "PUBLISH __Booksleeve_MasterChanged",
    "PUBSUB",
    "PUNSUBSCRIBE",
    "ROLE",
    "SENTINEL MASTERS",
    "SLOWLOG",
    "SUBSCRIBE +sentinel",
    "SUBSCRIBE +switch-master",
    "SUBSCRIBE __Booksleeve_MasterChanged",
    "UNSUBSCRIBE",
];

/// True if the refusal of `request` harms no application.
pub(super) fn is_probe(request: &Request) -> bool {
    PROBES.iter().any(|words| request.starts_with(words))
}

/// True for the commands after whose errors phpredis 5 takes each reply for that of the next
/// command.
pub(super) fn is_scan(request: &Request) -> bool {
    let mut names = ["SCAN", "HSCAN", "SSCAN", "ZSCAN"].into_iter();
    names.any(|name| is_word(request.argument(0), name))
}

/// Returns the name under which a refused command is reported, and the reason.
pub(super) fn find(name: &[u8]) -> (&'static str, &'static str) {
    let found = REFUSED.iter().find_map(|(reason, names)| {
        let known = names
            .split(' ')
            .find(|it| it.as_bytes().eq_ignore_ascii_case(name))?;
        Some((known, *reason))
    });
    found.unwrap_or((UNKNOWN, NOT_SERVED))
}
