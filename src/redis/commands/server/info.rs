//! INFO, which monitors poll and which some clients send as they connect.
//!
//! The key counts cover the whole cluster, and all other figures cover only this node. A figure
//! that the node does not know is left out.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::time::Duration;

use tokio::time::timeout;

use super::{REDIS_VERSION, eviction_policy};
use crate::metrics::{Unlabelled, cpu_seconds, resident_memory};
use crate::redis::commands::call::Call;
use crate::redis::commands::context::Context;
use crate::redis::keyspace::names::Database;
use crate::redis::resp::error::CommandResult;
use crate::redis::resp::request::is_word;
use crate::redis::state::command_totals::CommandTotals;
use crate::time::SystemClock;

/// INFO leaves out the section `Keyspace` if the shards do not answer within this time. Some
/// clients send INFO when they connect, and an unresponsive shard must not block them.
const KEYSPACE_TIME_MS: u64 = 1_000;

type Section = fn(&Context, &mut InfoText);

/// The section with statistics for each command. As in Redis, INFO omits it by default.
const COMMANDS: &str = "Commandstats";

const SECTIONS: [(&str, Section); 10] = [
    ("Server", server),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", stats),
    ("Replication", replication),
    ("CPU", cpu),
    (COMMANDS, command_stats),
    ("Errorstats", error_stats),
    ("Cluster", |_, text| text.field("cluster_enabled", 0)),
];

const SENTINEL_SECTIONS: [(&str, Section); 3] = [
    ("Server", server),
    ("Clients", clients),
    ("Sentinel", sentinel),
];

#[derive(Debug, Default)]
struct InfoText(String);

impl InfoText {
    fn section(&mut self, title: &str) {
        let gap = if self.0.is_empty() { "" } else { "\r\n" };
        self.0.extend([gap, "# ", title, "\r\n"]);
    }

    fn field(&mut self, name: impl Display, value: impl Display) {
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{name}:{value}\r\n");
    }

    fn kibibytes(&mut self, name: &str, bytes: u64) {
        let hundredths = bytes * 100 / 1_024;
        self.field(
            name,
            format_args!("{}.{:02}", hundredths / 100, hundredths % 100),
        );
    }

    fn size(&mut self, name: &str, bytes: u64) {
        self.field(name, bytes);
        let mut units = [(30, 'G'), (20, 'M'), (10, 'K')].into_iter();
        let human = match units.find(|(shift, _)| bytes >> shift > 0) {
            Some((shift, unit)) => {
                let hundredths = (u128::from(bytes) * 100) >> shift;
                format!("{}.{:02}{unit}", hundredths / 100, hundredths % 100)
            }
            None => format!("{bytes}B"),
        };
        self.field(format_args!("{name}_human"), human);
    }
}

pub(crate) async fn info(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let is_named = |name| call.request.arguments(1).any(|it| is_word(it, name));
    let wants_all = is_named("all") || is_named("everything");
    let wants_default = call.request.count() == 1 || is_named("default");
    let is_wanted = |title| wants_all || is_named(title) || wants_default && title != COMMANDS;
    let mut text = InfoText::default();
    let is_sentinel = context.client.is_at_sentinel;
    let sections: &[_] = if is_sentinel {
        &SENTINEL_SECTIONS
    } else {
        &SECTIONS
    };
    for &(title, section) in sections {
        if is_wanted(title) {
            text.section(title);
            section(context, &mut text);
        }
    }
    if !is_sentinel && is_wanted("Keyspace") {
        keyspace(context, &mut text).await;
    }
    context.out.verbatim(&text.0)
}

fn server(context: &Context, text: &mut InfoText) {
    let uptime_s = context.port.uptime.now() / 1_000;
    let data_port = &context.store.handle().metrics().redis_port;
    let port = match context.port.site.sentinel_port {
        Some(port) if context.client.is_at_sentinel => port.into(),
        _ => data_port.series().get(),
    };
    text.field("redis_version", REDIS_VERSION);
    text.field("redis_mode", mode(context));
    text.field("server_name", "causet");
    text.field("causet_version", env!("CARGO_PKG_VERSION"));
    text.field("arch_bits", usize::BITS);
    text.field("process_id", std::process::id());
    text.field("run_id", format_args!("{:040x}", context.port.run));
    text.field("tcp_port", port);
    text.field("server_time_usec", SystemClock::now_us());
    text.field("uptime_in_seconds", uptime_s);
    text.field("uptime_in_days", uptime_s / 86_400);
}

/// Returns the value of `redis_mode`. StackExchange.Redis 2 requires `sentinel` from a sentinel,
/// and `standalone` from the master. If both of its connections go to the ordinary Redis port, both
/// send SENTINEL MASTERS. Only the connection to the master has a client name, so the name tells
/// the two connections apart.
fn mode(context: &Context) -> &'static str {
    if context.client.is_at_sentinel
        || context.client.has_listed_masters && context.client.name.is_empty()
    {
        "sentinel"
    } else {
        "standalone"
    }
}

fn sentinel(context: &Context, text: &mut InfoText) {
    let site = &context.port.site;
    let services = site.listed_services();
    let nodes = site.endpoints();
    let status = if nodes.home.is_some() { "ok" } else { "odown" };
    let (host, port) = nodes.home.unwrap_or(nodes.own);
    let sentinels = nodes.other_sentinels.len() + 1;
    text.field("sentinel_masters", services.len());
    text.field("sentinel_tilt", 0);
    for (number, name) in services.iter().enumerate() {
        text.field(
            format_args!("master{number}"),
            format_args!(
                "name={name},status={status},address={host}:{port},slaves=0,sentinels={sentinels}"
            ),
        );
    }
}

fn clients(context: &Context, text: &mut InfoText) {
    let port = context.port;
    text.field("connected_clients", port.statistics.connected.get());
    text.field("maxclients", port.limits.connections_max);
    text.field("blocked_clients", port.statistics.blocked.get());
    let subscribers = port.site.channels.size().0;
    text.field("pubsub_clients", subscribers);
    text.field("tracking_clients", 0);
}

fn memory(context: &Context, text: &mut InfoText) {
    let metrics = context.store.handle().metrics();
    text.size("used_memory", metrics.store_bytes.get().unsigned_abs());
    if let Some(bytes) = resident_memory() {
        text.size("used_memory_rss", bytes);
    }
    let scripting = &context.port.site.scripting;
    text.size("used_memory_lua", scripting.pool.memory_used() as u64);
    text.size("used_memory_scripts", scripting.cache().bytes() as u64);
    text.size("maxmemory", context.port.limits.store_max_bytes);
    text.field("maxmemory_policy", eviction_policy(context));
}

fn persistence(context: &Context, text: &mut InfoText) {
    text.field("loading", 0);
    text.field("rdb_bgsave_in_progress", 0);
    text.field("aof_enabled", u8::from(context.port.has_directory));
    text.field("aof_rewrite_in_progress", 0);
}

fn stats(context: &Context, text: &mut InfoText) {
    let counts = &context.port.statistics;
    let metrics = context.store.handle().metrics();
    text.field("total_connections_received", counts.accepted.get());
    text.field("total_commands_processed", counts.commands.get());
    let rates = counts.rates(context.port.uptime.now_us());
    text.field("instantaneous_ops_per_sec", rates.commands);
    text.field("total_net_input_bytes", counts.received_bytes.get());
    text.field("total_net_output_bytes", counts.sent_bytes.get());
    text.kibibytes("instantaneous_input_kbps", rates.received_bytes);
    text.kibibytes("instantaneous_output_kbps", rates.sent_bytes);
    text.field("rejected_connections", metrics.connections_refused.get());
    text.field("evicted_keys", metrics.evictions.get());
    text.field("keyspace_hits", counts.hits.get());
    text.field("keyspace_misses", counts.misses.get());
    let (channels, patterns) = context.port.site.channels.topic_counts();
    text.field("pubsub_channels", channels);
    text.field("pubsub_patterns", patterns);
    let errors: u64 = errors_by_code(context).values().sum();
    text.field("total_error_replies", errors);
}

fn cpu(_: &Context, text: &mut InfoText) {
    if let Some((user, system)) = cpu_seconds() {
        text.field("used_cpu_sys", format_args!("{system:.6}"));
        text.field("used_cpu_user", format_args!("{user:.6}"));
    }
}

fn command_stats(context: &Context, text: &mut InfoText) {
    for (name, totals) in CommandTotals::of_all(context.store.handle().metrics()) {
        let microseconds = totals.microseconds;
        #[expect(
            clippy::cast_precision_loss,
            reason = "the mean needs only a few digits"
        )]
        let mean = microseconds as f64 / totals.calls.max(1) as f64;
        text.field(
            format_args!("cmdstat_{}", name.to_ascii_lowercase()),
            format_args!(
                "calls={},usec={microseconds},usec_per_call={mean:.2},rejected_calls={},failed_calls={}",
                totals.calls,
                totals.rejected(),
                totals.failed()
            ),
        );
    }
}

fn error_stats(context: &Context, text: &mut InfoText) {
    for (code, count) in errors_by_code(context) {
        text.field(
            format_args!("errorstat_{code}"),
            format_args!("count={count}"),
        );
    }
}

fn errors_by_code(context: &Context) -> BTreeMap<String, u64> {
    let commands = CommandTotals::of_all(context.store.handle().metrics());
    let mut sums = BTreeMap::new();
    for (code, count) in commands.values().flat_map(CommandTotals::all_errors) {
        *sums.entry(code.clone()).or_default() += count;
    }
    sums
}

/// Every node reports itself as a master. None is a replica in Redis' sense, which a client could
/// use only for reads.
fn replication(_: &Context, text: &mut InfoText) {
    text.field("role", "master");
    text.field("connected_slaves", 0);
}

async fn keyspace(context: &Context<'_>, text: &mut InfoText) {
    let distance = context.store.handle().topology().longest_distance();
    let limit = Duration::from_millis(distance.extend(KEYSPACE_TIME_MS));
    let Ok(Ok(sizes)) = timeout(limit, context.store.databases(&context.caller)).await else {
        return;
    };
    text.section("Keyspace");
    for (database, size) in Database::all().zip(*sizes.0) {
        if size.keys > 0 && context.client.may_count(database) {
            // Parsers require `avg_ttl`, whose zero means that there is no estimate.
            text.field(
                format_args!("db{}", database.number()),
                format_args!("keys={},expires={},avg_ttl=0", size.keys, size.expiring),
            );
        }
    }
}
