//! The table of all settings, with each one's flag, variable, help text, unit and bounds.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use super::{SecuritySettings, Settings};
use crate::core::id::Key;
use crate::core::wire::forward::SHORT_WAIT_MAX_MS;

/// The description of one setting. The name of its environment variable is `CAUSET_` followed by
/// the flag in capitals, with underscores for dashes. `SOCKET_ADDRESS`, `VIEW` and `SHARD_COUNT`
/// are exceptions and have no prefix.
#[derive(Debug)]
pub struct Setting {
    /// The flag, without the leading dashes.
    pub flag: &'static str,
    /// The environment variable.
    pub variable: &'static str,
    /// The help text, without the unit and the default.
    pub help: &'static str,
    /// How the value is parsed.
    pub kind: SettingKind,
}

/// The type of a setting, which determines how its value is parsed and which field it sets.
#[derive(Debug)]
pub enum SettingKind {
    /// This node's address.
    Address,
    /// The addresses of the initial members, comma-separated.
    View,
    /// The number of shards.
    ShardCount,
    /// The name of a zone. A blank value means no zone.
    Zone,
    /// The interface to listen on.
    Listen,
    /// The web origins allowed by CORS, comma-separated.
    Origins,
    /// The prefixes of evictable keys, comma-separated. The flag may also be repeated.
    Prefixes,
    /// The Redis port. A blank value turns the Redis port off.
    RedisPort,
    /// The extra port that acts only as a Redis Sentinel. A blank value turns this port off.
    RedisSentinelPort,
    /// The prefixes of Redis keys, comma-separated. The flag may also be repeated.
    RedisPrefixes,
    /// The prefixes of the evictable Redis keys that hold login sessions, comma-separated.
    RedisSessions,
    /// The name of a site. A blank value means no site.
    RedisSite,
    /// The prefixes of the Redis keys whose commands run at one node for all sites,
    /// comma-separated. A blank value means no such keys.
    RedisGlobal,
    /// Pairs of `SITE=PREFIX`, which assign Redis keys to the site that runs the commands on those
    /// keys.
    RedisHome,
    /// Pairs of `NUMBER=ROLE`, which give Redis databases a role such as `cache`.
    RedisRoles,
    /// The address announced to Redis Sentinel clients: a host with an optional port. A blank value
    /// means the default.
    RedisAnnounce,
    /// A log filter.
    Log,
    /// The name of a [`LogFormat`](super::LogFormat).
    LogFormat,
    /// The path of the data directory.
    Directory,
    /// The name of a cluster.
    ClusterName,
    /// The name of a [`SyncMode`](super::SyncMode).
    Sync,
    /// The path of a credentials directory, which supplies a file for every setting of the kind
    /// [`File`](Self::File).
    Credentials,
    /// The path of a file with credentials. The function selects the field that holds the path.
    File(fn(&mut SecuritySettings) -> &mut Option<PathBuf>),
    /// The name of a [`PlainHttp`](super::PlainHttp).
    PlainHttp,
    /// A whole number.
    Number(NumberSetting),
    /// A numeric setting that has no effect. The fields are its unit and bounds. A node checks the
    /// value, discards it, and logs a warning when it starts.
    Obsolete(Unit, RangeInclusive<u64>),
}

/// A setting whose value is a whole number within bounds.
#[derive(Debug)]
pub struct NumberSetting {
    /// The unit of the value.
    pub unit: Unit,
    /// The smallest and the largest valid value.
    pub range: RangeInclusive<u64>,
    /// The field of [`Settings`] that holds the value.
    pub(super) field: FieldAccessor,
}

/// The unit of a numeric setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// Milliseconds.
    Millis,
    /// Bytes.
    Bytes,
    /// A number of items. The string names the items, for example "writes".
    Count(&'static str),
}

impl Unit {
    /// Returns the unit's name as help texts and error messages print it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Millis => "milliseconds",
            Self::Bytes => "bytes",
            Self::Count(things) => things,
        }
    }
}

/// A function that selects a numeric field of [`Settings`]. There is one variant for each integer
/// type.
#[derive(Debug, Clone, Copy)]
pub(super) enum FieldAccessor {
    U64(fn(&mut Settings) -> &mut u64),
    Usize(fn(&mut Settings) -> &mut usize),
    OptionalU64(fn(&mut Settings) -> &mut Option<u64>),
}

impl NumberSetting {
    /// Returns this setting's value in `settings`; 0 for an optional setting that is not set.
    pub fn get(&self, settings: &Settings) -> u64 {
        // Clone the settings, because the accessors need a mutable reference. This avoids a second,
        // read-only accessor for each field.
        let settings = &mut settings.clone();
        match self.field {
            FieldAccessor::U64(field) => *field(settings),
            FieldAccessor::OptionalU64(field) => field(settings).unwrap_or(0),
            FieldAccessor::Usize(field) => u64::try_from(*field(settings)).unwrap_or(u64::MAX),
        }
    }

    /// Stores `value` in this setting's field of `settings`. `value` must be within `self.range`.
    pub(super) fn set(&self, settings: &mut Settings, value: u64) {
        debug_assert!(self.range.contains(&value), "{value} is out of range");
        match self.field {
            FieldAccessor::U64(field) => *field(settings) = value,
            FieldAccessor::OptionalU64(field) => *field(settings) = Some(value),
            // No range exceeds 2^40, so this saturates only on 32-bit machines.
            FieldAccessor::Usize(field) => {
                *field(settings) = usize::try_from(value).unwrap_or(usize::MAX);
            }
        }
    }
}

impl Setting {
    /// True if the setting is accepted, but has no effect.
    pub fn is_obsolete(&self) -> bool {
        matches!(self.kind, SettingKind::Obsolete(..))
    }

    /// True if the value is the path of a file or a directory.
    pub fn is_path(&self) -> bool {
        matches!(
            self.kind,
            SettingKind::Directory | SettingKind::Credentials | SettingKind::File(_)
        )
    }

    /// Returns the setting's default value, formatted for `--help`.
    pub fn default_text(&self) -> String {
        match &self.kind {
            SettingKind::Address => "none, required".to_owned(),
            SettingKind::View => "this replica alone".to_owned(),
            SettingKind::ShardCount => "not sharded".to_owned(),
            SettingKind::Listen => "all, with IPv4 and IPv6".to_owned(),
            SettingKind::Zone
            | SettingKind::Origins
            | SettingKind::Prefixes
            | SettingKind::RedisPrefixes
            | SettingKind::RedisSessions
            | SettingKind::RedisSite
            | SettingKind::RedisGlobal
            | SettingKind::RedisHome
            | SettingKind::RedisRoles
            | SettingKind::ClusterName
            | SettingKind::Credentials
            | SettingKind::File(_)
            | SettingKind::Obsolete(..) => "none".to_owned(),
            SettingKind::Directory => "none, data is kept in memory only".to_owned(),
            SettingKind::RedisPort | SettingKind::RedisSentinelPort => "off".to_owned(),
            SettingKind::RedisAnnounce => "host of SOCKET_ADDRESS, and the Redis port".to_owned(),
            SettingKind::LogFormat => "text".to_owned(),
            SettingKind::PlainHttp => "refuse".to_owned(),
            SettingKind::Sync => "interval".to_owned(),
            SettingKind::Log => format!("RUST_LOG if set, else {}", defaults().log),
            SettingKind::Number(_) if self.flag == "wait-default-ms" => {
                format!("for arriving writes, up to {SHORT_WAIT_MAX_MS}")
            }
            SettingKind::Number(number) => number.get(&defaults()).to_string(),
        }
    }
}

/// Returns the default settings, with a placeholder address.
fn defaults() -> Settings {
    let placeholder = std::net::SocketAddr::from(([127, 0, 0, 1], 1));
    let placeholder = placeholder
        .try_into()
        .expect("a loopback address with a port is valid");
    Settings::new(placeholder, Vec::new())
}

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
const TEBIBYTE: u64 = 1 << 40;
const MILLION: u64 = 1_000_000;

macro_rules! text {
    ($flag:literal, $variable:literal, $kind:ident, $about:literal) => {
        Setting {
            flag: $flag,
            variable: $variable,
            help: $about,
            kind: SettingKind::$kind,
        }
    };
}

macro_rules! file {
    ($flag:literal, $variable:literal, $field:ident, $about:literal) => {
        Setting {
            flag: $flag,
            variable: concat!("CAUSET_", $variable),
            help: $about,
            kind: SettingKind::File(|security| &mut security.$field),
        }
    };
}

macro_rules! number {
    ($flag:literal, $variable:literal, $unit:expr, $range:expr, $width:ident $($field:ident).+, $about:literal) => {
        Setting {
            flag: $flag,
            variable: concat!("CAUSET_", $variable),
            help: $about,
            kind: SettingKind::Number(NumberSetting {
                unit: $unit,
                range: $range,
                field: FieldAccessor::$width(|settings| &mut settings.$($field).+),
            }),
        }
    };
}

macro_rules! obsolete {
    ($flag:literal, $variable:literal, $unit:expr, $range:expr) => {
        Setting {
            flag: $flag,
            variable: concat!("CAUSET_", $variable),
            help: "Ignored; accepted so that existing configurations still start",
            kind: SettingKind::Obsolete($unit, $range),
        }
    };
}

use Unit::{Bytes, Count, Millis};

/// All settings of a replica, in the order in which `--help` lists them.
#[rustfmt::skip] // One setting per line, so that it reads as a table.
pub static SETTINGS: &[Setting] = &[
    text!("socket-address", "SOCKET_ADDRESS", Address, "IP:PORT or HOST:PORT at which peers reach this replica; it listens on that port"),
    text!("view", "VIEW", View, "Addresses of all initial members, comma-separated; this replica is added if missing"),
    text!("shard-count", "SHARD_COUNT", ShardCount, "Number of shards of a new cluster, each with at least two nodes of VIEW; leave unset on nodes that join an existing cluster"),
    text!("zone", "CAUSET_ZONE", Zone, "Region, data centre or rack of this node, such as eu-west-1a; a reshard spreads the nodes of each shard over the zones"),
    number!("level", "LEVEL", Count("levels"), 1..=5, U64 level, "Minimum feature level of the cluster, which cannot be lowered: 2 adds PATCH, 3 changes of a TTL, 4 compact Redis strings, and 5 all Redis data commands. A node raises the level once all nodes are up and upgraded, or if it starts empty and reaches no older node"),
    text!("listen", "CAUSET_LISTEN", Listen, "Interface to listen on, for clients and peers"),
    text!("redis-port", "CAUSET_REDIS_PORT", RedisPort, "Port for Redis clients, such as 6379. This setting also raises three defaults: --level to 3, --key-max-chars to 1024, and --connections-max to at most 10752"),
    text!("redis-site", "CAUSET_REDIS_SITE", RedisSite, "Name of this node's region, such as east. The region's nodes forward all Redis commands to one of them, so the region behaves like one Redis. Load balancers, Sentinel clients and locks need this setting"),
    text!("redis-db", "CAUSET_REDIS_DB", RedisRoles, "Roles of Redis databases, such as 1=cache,2=queue:east. A role is cache, sessions, global or queue:SITE. Give all nodes the same value; comma-separated, or repeat the flag"),
    text!("redis-global", "CAUSET_REDIS_GLOBAL", RedisGlobal, "Key prefixes, such as redis/0/global:, whose commands all run at one node of the whole cluster, so that a lock has one holder in all regions; comma-separated, or repeat the flag"),
    text!("redis-home", "CAUSET_REDIS_HOME", RedisHome, "Assigns key prefixes to regions, such as east=redis/2/, for job queues. Commands for these keys run in the assigned region. Give all nodes the same value; comma-separated, or repeat the flag"),
    text!("redis-sentinel-port", "CAUSET_REDIS_SENTINEL_PORT", RedisSentinelPort, "Extra port that acts only as a Redis Sentinel, such as 26379, for clients that need a dedicated sentinel"),
    text!("redis-announce", "CAUSET_REDIS_ANNOUNCE", RedisAnnounce, "Address at which Sentinel clients reach this node's Redis port, if it is behind NAT"),
    text!("redis-sessions", "CAUSET_REDIS_SESSIONS", RedisSessions, "Key prefixes, such as redis/0/, whose keys may be evicted like a cache's, but merge between regions like sessions; comma-separated, or repeat the flag"),
    text!("redis-local", "CAUSET_REDIS_LOCAL", RedisPrefixes, "Key prefixes, such as redis/1/, that allow SET with NX or GET, SETNX, GETSET and GETDEL without --redis-site. Each node checks only its own copy, so these commands cannot serve as locks; comma-separated, or repeat the flag"),
    number!("redis-slow-ms", "REDIS_SLOW_MS", Millis, 0..=DAY_MS, U64 limits.redis_slow_ms, "A Redis command that takes at least this long enters the slow log; 0 logs all commands"),
    text!("allowed-origins", "CAUSET_ALLOWED_ORIGINS", Origins, "Web origins whose scripts may call this replica, such as https://example.org, comma-separated; * allows all"),
    text!("log", "CAUSET_LOG", Log, "Log filter: LEVEL or MODULE=LEVEL, comma-separated; the levels are off, error, warn, info, debug, trace"),
    text!("log-format", "CAUSET_LOG_FORMAT", LogFormat, "Form of the log on standard error: text, or json for one object on each line"),
    text!("data-dir", "CAUSET_DATA_DIR", Directory, "Directory in which this replica persists its data; created if missing"),
    text!("cluster-name", "CAUSET_CLUSTER_NAME", ClusterName, "Name of the cluster, such as staging; peers and data directories with another name are refused"),
    text!("sync", "CAUSET_SYNC", Sync, "When writes are synced to disk: always (before the response), interval (within the sync interval), background (like interval, but writes wait only for a sync that takes over 2 s), never (left to the operating system)"),
    number!("sync-interval-ms", "SYNC_INTERVAL_MS", Millis, 1..=DAY_MS, U64 storage.sync_interval_ms, "Time between syncs with sync = interval or background; a power failure may lose the writes of this period"),

    text!("credentials", "CAUSET_CREDENTIALS", Credentials, "Directory from `causet credentials` or `causet init`; stands for its files cluster-secret, cert.pem, key.pem and tokens"),
    file!("cluster-secret-file", "CLUSTER_SECRET_FILE", cluster_secret_file, "File with the secret from `causet secret`, which authenticates and encrypts all traffic between nodes; reloaded when it changes"),
    file!("tls-cert-file", "TLS_CERT_FILE", tls_cert_file, "PEM file with the certificate chain for HTTPS, which clients then use on the same port; reloaded when it changes"),
    file!("tls-key-file", "TLS_KEY_FILE", tls_key_file, "PEM file with the private key of that certificate; reloaded when it changes"),
    text!("plain-http", "CAUSET_PLAIN_HTTP", PlainHttp, "Whether a node with a certificate serves plain HTTP: refuse (all but /health and /ready), or allow during a migration"),
    file!("tokens-file", "TOKENS_FILE", tokens_file, "File from `causet token add`; every request but /health and /ready then needs a token. Reloaded when it changes"),

    number!("heartbeat-ms", "HEARTBEAT_MS", Millis, 10..=DAY_MS, U64 replication.heartbeat_ms, "Time between the heartbeats that a node sends to each other node, to report its progress and to test the connection"),
    number!("link-break-ms", "LINK_BREAK_MS", Millis, 20..=DAY_MS, U64 replication.link_break_ms, "How long another node on a fast network may be silent before the connection to it counts as broken; a long round trip adds to this time. Must be at least twice --heartbeat-ms. --redis-site raises the default to 1000"),
    number!("outage-long-ms", "OUTAGE_LONG_MS", Millis, 1..=DAY_MS, U64 replication.outage_long_ms, "If a connection between nodes was down for at least this long, replication resumes only after --settle-ms. After a shorter outage, it resumes after twice the outage's length"),
    number!("settle-ms", "SETTLE_MS", Millis, 0..=DAY_MS, U64 replication.settle_ms, "How long a connection between nodes must work again after a long outage before replication resumes"),
    number!("settle-at-most-ms", "SETTLE_AT_MOST_MS", Millis, 0..=DAY_MS, U64 replication.settle_at_most_ms, "If a restored connection between nodes keeps failing, the nodes exchange their missed writes anyway after this time"),
    number!("bootstrap-ms", "BOOTSTRAP_MS", Millis, 0..=DAY_MS, U64 replication.bootstrap_ms, "How long a starting node waits for a response from any other node before it serves alone"),
    number!("call-timeout-ms", "CALL_TIMEOUT_MS", Millis, 10..=DAY_MS, U64 replication.call_timeout_ms, "How long a request between nodes may make no progress on a fast network before it fails; a long round trip adds to this time"),
    number!("outbox-max-writes", "OUTBOX_MAX_WRITES", Count("writes"), 1..=1_000 * MILLION, Usize replication.outbox_max_writes, "Maximum number of writes queued for replication to one node. A longer queue is dropped, and that node fetches the missed writes later"),
    number!("outbox-max-bytes", "OUTBOX_MAX_BYTES", Bytes, 1..=TEBIBYTE, Usize replication.outbox_max_bytes, "Maximum size of the writes queued for replication to one node. A larger queue is dropped, and that node fetches the missed writes later"),
    number!("batch-max-writes", "BATCH_MAX_WRITES", Count("writes"), 1..=MILLION, Usize replication.batch_max_writes, "Maximum number of new writes that a node replicates in one message"),
    number!("batch-max-bytes", "BATCH_MAX_BYTES", Bytes, 1..=1 << 30, Usize replication.batch_max_bytes, "Maximum size of one message with writes that another node has missed; on a fast network, the limit is a quarter of this. A message with new writes has at most this size or 256 KiB. A larger write is sent alone"),
    number!("buffer-max-writes", "BUFFER_MAX_WRITES", Count("writes"), 1..=1_000 * MILLION, Usize replication.buffer_max_writes, "Maximum number of received writes that wait for the writes on which they depend. The node drops further writes, and fetches them again later"),
    number!("buffer-max-bytes", "BUFFER_MAX_BYTES", Bytes, 1..=TEBIBYTE, Usize replication.buffer_max_bytes, "Maximum size of the received writes that wait for the writes on which they depend. The node drops further writes, and fetches them again later"),
    number!("flush-ms", "FLUSH_MS", Millis, 0..=DAY_MS, U64 replication.flush_ms, "How long a stopping replica waits for its peers to receive its last writes"),

    number!("suspicion-ms", "SUSPICION_MS", Millis, 10..=DAY_MS, U64 membership.suspicion_ms, "How long all other nodes must have heard nothing from a node before it counts as down"),
    number!("startup-grace-ms", "STARTUP_GRACE_MS", Millis, 0..=DAY_MS, U64 membership.startup_grace_ms, "How long a node that is listed in VIEW, but has never responded, still counts as up"),
    number!("forget-after-ms", "FORGET_AFTER_MS", Millis, 0..=1_000 * DAY_MS, U64 membership.forget_after_ms, "How long a node may be down before the cluster stops waiting for it; 0 means never. This needs a majority of the nodes to be up, or exactly half of them including the node with the lowest address"),
    number!("members-max", "MEMBERS_MAX", Count("members"), 1..=10_000, Usize membership.members_max, "Maximum number of nodes, including the records of removed nodes; a request to add another is rejected"),

    number!("connections-max", "CONNECTIONS_MAX", Count("connections"), 1..=MILLION, Usize limits.connections_max, "Maximum number of client connections; further clients wait. Connections from other nodes do not count"),
    number!("inline-connections", "INLINE_CONNECTIONS", Count("connections"), 0..=1_024, Usize limits.inline_connections, "Number of client connections that the thread with the node's data serves itself, which saves CPU; worker threads serve further connections"),
    number!("key-max-chars", "KEY_MAX_CHARS", Count("characters"), 1..=Key::MAX_CHARS as u64, Usize limits.key_max_chars, "Longest key in a request to this replica; a longer one gets 400. Longer keys that are already stored are kept, replicated, listed and exported"),
    number!("body-max-bytes", "BODY_MAX_BYTES", Bytes, 1..=1 << 30, Usize limits.body_max_bytes, "Largest request body; a larger one gets 413"),
    number!("bodies-max-bytes", "BODIES_MAX_BYTES", Bytes, 1..=1 << 40, Usize limits.bodies_max_bytes, "Maximum total size of the clients' request bodies in memory; further requests get 503. Messages from peers and unread responses each have a budget of the same size"),
    number!("client-timeout-ms", "CLIENT_TIMEOUT_MS", Millis, 10..=DAY_MS, U64 limits.client_timeout_ms, "How long a client may take to send a request's head, and again its body"),
    number!("store-max-bytes", "STORE_MAX_BYTES", Bytes, 1..=1_024 * TEBIBYTE, U64 limits.store_max_bytes, "Maximum total size of the keys, values and their metadata at this node; beyond this, PUTs get 507"),
    text!("evict", "CAUSET_EVICT", Prefixes, "Key prefixes, such as cache/, whose keys the cluster may delete when memory runs short; comma-separated, or repeat the flag; * means all keys"),
    number!("tombstones-max", "TOMBSTONES_MAX", Count("deletes"), 1..=1_000 * MILLION, U64 limits.tombstones_max, "Maximum number of records of deletes that are kept for nodes that are down. If the records exceed this number, or a third of the free store, the cluster stops waiting for those nodes. This needs at least half of all nodes to be up"),
    number!("replicas", "REPLICAS", Count("replicas"), 1..=1_000, Usize limits.replicas, "Number of nodes that must have a write before the response is sent, unless the request has `Prefer: replicas=`"),
    number!("parked-max", "PARKED_MAX", Count("requests"), 0..=1_000 * MILLION, Usize limits.parked_max, "Maximum number of requests that wait for a write which this node lacks; further requests get 503 at once"),
    number!("watchers-max", "WATCHERS_MAX", Count("watches"), 0..=MILLION, Usize limits.watchers_max, "Maximum number of open watches, and at most half of `--connections-max`; further watches get 503"),
    number!("watch-due-max", "WATCH_DUE_MAX", Count("keys"), 1..=100 * MILLION, Usize limits.watch_due_max, "Maximum number of changed keys queued for one slow watcher in one shard; beyond this, the watch starts again with all keys"),
    number!("wait-max-ms", "WAIT_MAX_MS", Millis, 0..=DAY_MS, U64 limits.wait_max_ms, "Longest wait that a client can request with `Prefer: wait=`"),
    number!("wait-default-ms", "WAIT_DEFAULT_MS", Millis, 0..=DAY_MS, OptionalU64 limits.wait_default_ms, "How long a request without `Prefer: wait=` waits for a write that this node lacks; with 0, the request gets 503 at once"),
    number!("max-drift-ms", "MAX_DRIFT_MS", Millis, 1..=DAY_MS, U64 limits.max_drift_ms, "How far the timestamp in a client's causal metadata may be ahead of this node's clock. Beyond this, the client's write gets 503, unless the node has already seen such a timestamp"),
    number!("mailbox-max", "MAILBOX_MAX", Count("messages"), 1..=100 * MILLION, Usize limits.mailbox_max, "Maximum length of each of the node's internal message queues; while a queue is full, requests get 503"),
    number!("queue-max-ms", "QUEUE_MAX_MS", Millis, 0..=DAY_MS, U64 limits.queue_max_ms, "How long a request for a key may wait in the node's queues before it gets 503; 0 means no limit. A limit lowers throughput"),

    obsolete!("join-sessions-max", "JOIN_SESSIONS_MAX", Count("peers"), 1..=10_000),
    obsolete!("join-session-ms", "JOIN_SESSION_MS", Millis, 10..=DAY_MS),
    obsolete!("probe-period-ms", "PROBE_PERIOD_MS", Millis, 10..=DAY_MS),
    obsolete!("probe-rtt-ms", "PROBE_RTT_MS", Millis, 1..=DAY_MS),
];
