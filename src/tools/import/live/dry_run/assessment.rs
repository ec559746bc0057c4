//! The report of a dry run, which tells whether the users of a Redis would work with causet.

use std::collections::BTreeMap;

use super::survey::KeySurvey;
use crate::config::Limits;
use crate::prose::{and_list, format_bytes, format_duration, pluralize};
use crate::redis::CommandSupport;
use crate::tools::import::live::source::ServerInfo;

const MIB: u64 = 1 << 20;

/// The bytes that a write adds to its value: its key, its condition and the metadata.
const WRITE_OVERHEAD_BYTES: usize = 16 << 10;

/// The facts about the source, apart from its keys.
pub(super) struct SourceFacts {
    pub(super) info: ServerInfo,
    /// The reply to `INFO commandstats`.
    pub(super) statistics: ServerInfo,
    pub(super) has_keyspace_events: bool,
}

/// The fitness of a cluster for the copy.
pub(super) enum ClusterFacts {
    Absent(String),
    Unfit(String),
    /// The room of all shards is `None` without the grant `monitor`.
    Fit {
        store_limit: Option<u64>,
        evictable_prefixes: Vec<String>,
    },
}

#[derive(Debug, Default)]
pub(crate) struct Assessment {
    lines: Vec<String>,
    /// The titles of the sections that stand in the way of a move.
    obstacles: Vec<&'static str>,
}

impl Assessment {
    pub(super) fn of(source: &SourceFacts, keys: &KeySurvey, cluster: ClusterFacts) -> Self {
        let mut report = Self::default();
        let commands = UsedCommands::of(&source.statistics);
        report.add_keys(keys);
        report.add_commands(source, &commands);
        report.section("Flags", flags(&source.info, keys, &commands), false);
        report.section("Memory", vec![memory(keys)], false);
        report.add_cluster(keys, cluster);
        report
    }

    pub(crate) fn has_obstacles(&self) -> bool {
        !self.obstacles.is_empty()
    }

    pub(crate) fn text(&self) -> String {
        let verdict = if self.has_obstacles() {
            format!("The move needs changes: see {}.", and_list(&self.obstacles))
        } else {
            "With these flags, causet has the keys' types, and serves the applications' commands."
                .to_owned()
        };
        format!(
            "{}\n{verdict} Nothing was written.\n",
            self.lines.join("\n")
        )
    }

    fn section(&mut self, title: &'static str, lines: Vec<String>, is_obstacle: bool) {
        self.lines.push(title.to_owned());
        self.lines
            .extend(lines.into_iter().map(|it| format!("  {it}")));
        self.lines.push(String::new());
        self.obstacles.extend(is_obstacle.then_some(title));
    }

    fn add_keys(&mut self, keys: &KeySurvey) {
        let sizes = keys.databases.iter().map(|(number, it)| {
            let bytes = format_bytes(it.store_bytes);
            format!(
                "database {number}: {} to copy, about {bytes} in causet",
                pluralize(it.keys, "key")
            )
        });
        let mut lines: Vec<_> = sizes.chain(keys.omissions.lines()).collect();
        if lines.is_empty() {
            lines.push("none".to_owned());
        }
        self.section("Keys", lines, keys.omissions.count() > 0);
    }

    fn add_commands(&mut self, source: &SourceFacts, commands: &UsedCommands) {
        let uptime = format_duration(source.info.number("uptime_in_seconds"));
        let mut lines = vec![format!(
            "counted for all databases, since Redis started {uptime} ago or its statistics were reset"
        )];
        let mut list = |label: &str, names: &[String]| {
            lines.extend((!names.is_empty()).then(|| format!("{label}: {}", names.join(", "))));
        };
        list("served, including those of this check", &commands.served);

        list(
            "refused, but usually sent only by operators and monitors",
            &commands.operational,
        );
        for (reason, names) in &commands.refused {
            lines.push(format!("refused: {}", names.join(", ")));
            lines.push(format!("  {reason}"));
        }
        let mut is_obstacle = !commands.refused.is_empty();
        if source.has_keyspace_events {
            lines.push("notify-keyspace-events is set, but causet sends no such events".to_owned());
            is_obstacle = true;
        }
        if commands.served.is_empty() {
            lines.push("unknown, because the server does not report them".to_owned());
            is_obstacle = true;
        } else if source.info.text("role") == "slave" {
            lines.push("incomplete, because this is a replica; check its master".to_owned());
            is_obstacle = true;
        }
        self.section("Commands", lines, is_obstacle);
    }

    fn add_cluster(&mut self, keys: &KeySurvey, cluster: ClusterFacts) {
        let (line, is_obstacle) = match cluster {
            ClusterFacts::Absent(reason) => (format!("not checked: {reason}"), false),
            ClusterFacts::Unfit(reason) => (reason, true),
            ClusterFacts::Fit {
                store_limit: None, ..
            } => ("ready; its room is unknown".to_owned(), false),
            ClusterFacts::Fit {
                store_limit: Some(limit),
                evictable_prefixes,
            } => {
                let is_cache = |number| {
                    evictable_prefixes
                        .iter()
                        .any(|it| format!("redis/{number}/").starts_with(it))
                };
                let lasting = keys
                    .databases
                    .iter()
                    .filter(|(number, _)| !is_cache(**number));
                let is_short = lasting.map(|(_, it)| it.store_bytes).sum::<u64>() > limit;
                let state = if is_short { "too small" } else { "ready" };
                (
                    format!("{state}; it can store {}", format_bytes(limit)),
                    is_short,
                )
            }
        };
        self.section("Cluster", vec![line], is_obstacle);
    }
}

/// The commands that the source has run. All but the served ones come with their number of calls.
#[derive(Default)]
struct UsedCommands {
    served: Vec<String>,

    operational: Vec<String>,
    /// By reason.
    refused: BTreeMap<&'static str, Vec<String>>,
    has_scripts: bool,
    has_queues: bool,
}

impl UsedCommands {
    fn of(statistics: &ServerInfo) -> Self {
        let mut used = Self::default();
        for (name, calls) in statistics.calls() {
            let counted = format!("{name} ({})", pluralize(calls, "call"));
            let support = CommandSupport::of(&name);
            used.has_scripts |= support == CommandSupport::Script;
            used.has_queues |= support == CommandSupport::Queue;
            match support {
                CommandSupport::Served | CommandSupport::Script | CommandSupport::Queue => {
                    used.served.push(name);
                }

                CommandSupport::Operational => used.operational.push(counted),
                CommandSupport::Refused(reason) => {
                    used.refused.entry(reason).or_default().push(counted);
                }
            }
        }
        used
    }
}

fn flags(info: &ServerInfo, keys: &KeySurvey, commands: &UsedCommands) -> Vec<String> {
    let mut flags = vec![
        "--redis-port 6379".to_owned(),
        "--redis-site NAME, with one name for each region".to_owned(),
        "--data-dir DIR --sync background, so that the keys outlast a restart of all nodes"
            .to_owned(),
    ];
    let policy = info.text("maxmemory_policy");
    if info.number("maxmemory") > 0 && policy != "noeviction" {
        flags.push(format!(
            "--evict redis/N/ for each database N that holds only a cache, because Redis evicts ({policy})"
        ));
        flags.push("--redis-sessions redis/N/ in its place if N also holds sessions".to_owned());
    }

    flags.extend(queue_flags(keys, commands));
    if let Some(bytes) = raised_body_bytes(keys) {
        flags.push(format!("--body-max-bytes {bytes}, for the largest value"));
    }
    let clients = info.number("connected_clients");
    if 2 * clients > Limits::default().connections_max as u64 {
        flags.push(format!(
            "--connections-max {}, for {clients} clients",
            2 * clients
        ));
    }
    if commands.has_scripts {
        flags.push("with tokens, the grant `script` for the applications".to_owned());
    }
    flags
}

/// Proposes homes if the source has run pops or written streams. A queue is often empty, and its
/// database is then unknown.
fn queue_flags(keys: &KeySurvey, commands: &UsedCommands) -> Vec<String> {
    if !commands.has_queues {
        return Vec::new();
    }
    let found = keys.databases.iter().filter(|(_, it)| it.has_elements);
    let mut prefixes: Vec<_> = found
        .map(|(number, _)| format!("redis/{number}/"))
        .collect();
    let remark = if prefixes.is_empty() {
        prefixes.push("redis/N/".to_owned());
        "for each database N with job queues or streams"
    } else {
        "for the job queues and streams"
    };
    let homes: Vec<_> = prefixes.iter().map(|it| format!("NAME={it}")).collect();
    vec![
        format!(
            "--redis-home {}, {remark}; give each further region a database of its own",
            homes.join(",")
        ),
        format!(
            "--redis-global {} in its place if all regions must use the same database",
            prefixes.join(",")
        ),
    ]
}

/// Returns the limit on bodies that the largest value needs, unless the default suffices.
fn raised_body_bytes(keys: &KeySurvey) -> Option<u64> {
    let bytes = keys.largest_bytes + WRITE_OVERHEAD_BYTES;
    (bytes > Limits::default().body_max_bytes).then(|| (bytes as u64).next_multiple_of(MIB))
}

/// The store gets half of a large node's memory, and a little under a third of 256 MiB.
fn memory(keys: &KeySurvey) -> String {
    let with_growth = keys.store_bytes() * 5 / 4;
    let buffers = 100 * MIB + 16 * raised_body_bytes(keys).unwrap_or(0);
    let node = (2 * with_growth + buffers).next_multiple_of(256 * MIB);
    format!(
        "{} for each node without shards, which leaves the keys room to grow by a quarter",
        format_bytes(node)
    )
}
