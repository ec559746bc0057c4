//! The reasons for which commands are refused, as their clients read them.

pub(crate) const SCRIPTS: &str =
    "scripts cannot be atomic across replicas; with --redis-site, one node runs them";
pub(crate) const FUNCTIONS: &str = "causet stores no functions; use EVAL, with --redis-site";
pub(crate) const RACES: &str = "a replica cannot see concurrent writes at others";
pub(crate) const DECISIONS: &str =
    "a replica cannot see concurrent writes at others; with --redis-site, one node decides";
pub(crate) const PART_COUNTS: &str = "concurrent changes would be lost; count with INCRBY, in a key for each counter, or use \
    HINCRBY or ZINCRBY with --redis-site, in a script or under a prefix of --redis-global";
pub(crate) const FRACTIONS: &str =
    "concurrent changes would be lost; count with INCRBY, in a key for each counter";
pub(crate) const STRING_EDITS: &str = "concurrent changes within a string would be lost";
pub(crate) const QUEUES: &str = "causet has no lists or streams, because two replicas could hand out one item; keep job \
    queues in a Redis of their own";
pub(crate) const CHANNELS: &str = "channels need --redis-site";
pub(crate) const OTHER_CHANNELS: &str = "a site has only PUBLISH, (P)SUBSCRIBE and (P)UNSUBSCRIBE; follow keys with GET /watch over HTTP";
pub(crate) const REPLICATION: &str =
    "every node takes every key; configure the client for a single server";
pub(crate) const SENTINELS: &str =
    "configure the client for a single server, or start the nodes with --redis-site";
pub(crate) const DISKS: &str =
    "start the nodes with --sync always and --replicas to wait for disks";
pub(crate) const ADMINISTRATION: &str = "use the causet command to administer the cluster";
pub(crate) const COMBINATIONS: &str =
    "causet stores no combination of sorted sets; read the members, and add them with ZADD";
pub(crate) const NOT_SERVED: &str =
    "causet serves only the commands for sessions, caches and counters";
