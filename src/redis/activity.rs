//! Describes the Redis port's commands and clients for `GET /redis`, which the console shows.

use std::collections::BTreeMap;

use serde::Serialize;

use super::state::PortState;
use super::state::clients::ListedClient;
use super::state::command_totals::CommandTotals;
use super::state::slow_log::{SlowCommand, SlowLog};
use crate::metrics::Metrics;

/// The most connections that a report lists. The most recently active ones are chosen.
const CLIENTS_MAX: usize = 200;

#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct ActivityReport {
    uptime_ms: u64,
    commands: BTreeMap<String, CommandTotals>,
    hits: u64,
    misses: u64,
    slow_ms: u64,
    slow: Vec<SlowEntry>,
    connected: u64,
    blocked: u64,
    clients: Vec<ClientEntry>,
    /// The key prefixes that can hold job queues, because one node in the whole cluster runs all
    /// commands on such keys.
    queue_prefixes: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
struct SlowEntry {
    id: u64,
    time_ms: u64,
    microseconds: u64,
    command: &'static str,
    scripts: Vec<String>,
    keys: Vec<String>,
    further_commands: usize,
    client: String,
    client_name: String,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
struct ClientEntry {
    id: u64,
    address: String,
    name: String,
    user: String,
    database: usize,
    command: &'static str,
    age_ms: u64,
    idle_ms: u64,
    subscriptions: usize,
    blocked: bool,
}

impl ActivityReport {
    /// Builds the report, without the keys that fail `may_see`.
    pub(crate) fn new(port: &PortState, metrics: &Metrics, may_see: &dyn Fn(&str) -> bool) -> Self {
        let now_us = port.uptime.now_us();
        let mut clients = port.clients.all();
        clients.sort_by_cached_key(|it| std::cmp::Reverse(it.facts().active_us));
        clients.truncate(CLIENTS_MAX);
        clients.sort_unstable_by_key(|it| it.id);
        let slow = port.slow_log.latest(SlowLog::LENGTH_MAX);
        let roles = port.site.roles();
        let assigned = roles.assignments.prefixes();
        let queue_prefixes = assigned
            .iter()
            .chain(roles.global.prefixes.iter())
            .map(str::to_owned)
            .collect();
        let counts = &port.statistics;
        Self {
            uptime_ms: now_us / 1_000,
            commands: CommandTotals::of_all(metrics),
            hits: counts.hits.get(),
            misses: counts.misses.get(),
            slow_ms: port.limits.redis_slow_ms,
            slow: slow
                .iter()
                .map(|(id, it)| SlowEntry::new(*id, it, may_see))
                .collect(),
            connected: counts.connected.get(),
            blocked: counts.blocked.get(),
            clients: clients
                .iter()
                .map(|it| ClientEntry::new(it, now_us))
                .collect(),
            queue_prefixes,
        }
    }
}

impl SlowEntry {
    fn new(id: u64, entry: &SlowCommand, may_see: &dyn Fn(&str) -> bool) -> Self {
        let commands = entry.commands.iter();
        let keys = commands
            .clone()
            .flat_map(|it| &it.keys)
            .filter(|it| may_see(it.as_str()));
        Self {
            id,
            time_ms: entry.unix_ms,
            microseconds: entry.duration_us,
            command: entry.commands.first().map_or("", |it| it.name),
            scripts: commands
                .filter_map(|it| it.script.map(hex::encode))
                .collect(),
            keys: keys.map(|it| it.as_str().to_owned()).collect(),
            further_commands: entry.companions,
            client: entry.address.to_string(),
            client_name: String::from_utf8_lossy(&entry.client_name).into_owned(),
        }
    }
}

impl ClientEntry {
    fn new(client: &ListedClient, now_us: u64) -> Self {
        let facts = client.facts();
        Self {
            id: client.id,
            address: client.address.to_string(),
            name: String::from_utf8_lossy(&facts.name).into_owned(),
            user: facts.user().to_owned(),
            database: facts.database.number(),
            command: facts.command,
            age_ms: now_us.saturating_sub(client.opened_us) / 1_000,
            idle_ms: now_us.saturating_sub(facts.active_us) / 1_000,
            subscriptions: facts.channels + facts.patterns,
            blocked: facts.is_blocked,
        }
    }
}
