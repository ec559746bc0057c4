//! The report of a dry run, which tells whether the applications that use a Redis would work with
//! causet.

use std::collections::BTreeMap;

use super::advice::{Advice, Pops, raised_body_bytes};
use super::survey::KeySurvey;
use crate::prose::{and_list, format_bytes, format_duration, pluralize};
use crate::redis::CommandSupport;
use crate::tools::import::live::source::ServerInfo;

/// Warnings about command patterns that fail across two regions. Every report has these warnings,
/// because the source's statistics do not show how commands are combined.
const SINGLE_REDIS_HABITS: [&str; 5] = [
    "these patterns are safe with one Redis, but go wrong in two regions:",
    "  workers of both regions take jobs from a sorted set by ZREM, as arq does: some run twice",
    "  both regions collect the same counts by RENAME or GETDEL: some count twice",
    "  workers take jobs by ZPOPMIN, or batches by LRANGE and LTRIM: those commands are refused",
    "give such keys one home, in a database with the role queue or global",
];

const MIB: u64 = 1 << 20;

/// What a dry run has learned about the source Redis, apart from its keys.
pub(super) struct SourceFacts {
    pub(super) info: ServerInfo,
    /// The reply to `INFO commandstats`.
    pub(super) statistics: ServerInfo,
    /// True if the server sends keyspace notifications. `None` if the server refuses to tell.
    pub(super) has_keyspace_events: Option<bool>,
    /// True if `--match` selects the keys.
    pub(super) is_filtered: bool,
}

/// Whether the target cluster is reachable and suits the copy.
pub(super) enum ClusterFacts {
    Absent(String),
    Unfit(String),
    /// The cluster suits the copy. `store_limit` is the capacity of all shards in bytes, or `None`
    /// if the token lacks the grant `monitor`.
    Fit {
        store_limit: Option<u64>,
        evictable_prefixes: Vec<String>,
        /// The prefixes whose commands run at one node for all sites, as job queues require.
        queue_prefixes: Vec<String>,
        /// True if one site serves all keys, so that jobs need no such prefix.
        has_one_site: bool,
    },
}

/// The report of a dry run, which tells whether the applications of a Redis would work with causet.
#[derive(Debug, Default)]
pub(crate) struct Assessment {
    lines: Vec<String>,
    /// The titles of the report's sections that name an obstacle to moving from Redis to causet.
    obstacles: Vec<&'static str>,
}

impl Assessment {
    pub(super) fn of(source: &SourceFacts, keys: &KeySurvey, cluster: ClusterFacts) -> Self {
        let mut report = Self::default();
        let commands = UsedCommands::of(&source.statistics);
        report.add_keys(keys);
        report.add_commands(source, &commands);
        let advice = Advice::of(&source.info, keys, commands.pops);
        report.section("Lines for causet.toml", advice.file_lines(), false);
        let mut flags = vec![
            advice.flags(),
            "these are for a node without that file".to_owned(),
        ];
        if commands.has_scripts {
            flags.push("with tokens, the applications need the grant `script`".to_owned());
        }
        report.section("Flags", flags, false);
        report.section("Memory", vec![memory(keys)], false);
        report.section(
            "Two regions",
            SINGLE_REDIS_HABITS.map(String::from).into(),
            false,
        );
        let mut warnings = unexamined(source, keys, &commands);
        warnings.extend(departures(&cluster, keys, &advice));
        warnings.extend(advice.warnings);
        report.add_cluster(keys, cluster);
        if !warnings.is_empty() {
            report.section("Warnings", warnings, false);
        }
        report
    }

    pub(crate) fn has_obstacles(&self) -> bool {
        !self.obstacles.is_empty()
    }

    pub(crate) fn text(&self) -> String {
        let verdict = if self.has_obstacles() {
            format!("The move needs changes: see {}.", and_list(&self.obstacles))
        } else {
            "With these settings, causet has the keys' types, and serves the applications' commands."
                .to_owned()
        };
        format!(
            "{}\n{verdict} Nothing was written.\n",
            self.lines.join("\n")
        )
    }

    fn section(&mut self, title: &'static str, lines: Vec<String>, is_obstacle: bool) {
        self.lines.push(title.to_owned());
        let indented = lines.into_iter().map(|it| format!("  {it}"));
        self.lines
            .extend(indented.map(|it| it.trim_end().to_owned()));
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
        if source.has_keyspace_events == Some(true) {
            lines.push("notify-keyspace-events is set, but causet sends no such events".to_owned());
            is_obstacle = true;
        }
        if commands.served.is_empty() {
            lines.push("unknown, because the server does not report them".to_owned());
            is_obstacle = true;
        } else if source.info.is_replica() {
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
                ..
            } => {
                let lasting = keys
                    .databases
                    .iter()
                    .filter(|(number, _)| !covers(&evictable_prefixes, **number));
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

/// The commands that the source Redis has run, grouped by causet's support for them. The names in
/// `operational` and `refused` include their numbers of calls.
#[derive(Default)]
struct UsedCommands {
    served: Vec<String>,

    operational: Vec<String>,
    /// The commands that causet refuses, by the reason for the refusal.
    refused: BTreeMap<&'static str, Vec<String>>,
    has_scripts: bool,
    pops: Pops,
}

impl UsedCommands {
    fn of(statistics: &ServerInfo) -> Self {
        let mut used = Self::default();
        for (name, calls) in statistics.calls() {
            let counted = format!("{name} ({})", pluralize(calls, "call"));
            let support = CommandSupport::of(&name);
            used.has_scripts |= support == CommandSupport::Script;
            if support == CommandSupport::Queue {
                let pops = if name.contains('Z') {
                    Pops::Members
                } else {
                    Pops::Elements
                };
                used.pops = used.pops.max(pops);
            }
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

/// Returns a warning for each aspect of the source that the dry run could not examine.
fn unexamined(source: &SourceFacts, keys: &KeySurvey, commands: &UsedCommands) -> Vec<String> {
    let gaps = [
        (
            source.has_keyspace_events.is_none(),
            "keyspace events, which causet lacks, because the server refuses CONFIG; have an \
             administrator check that `CONFIG GET notify-keyspace-events` is empty",
        ),
        (
            keys.are_groups_hidden,
            "the consumer groups of streams, which causet lacks, because the server refuses XINFO",
        ),
        (
            source.is_filtered,
            "which application has sent a command, because --match selects only keys",
        ),
        (
            commands.has_scripts,
            "the texts of scripts, because Redis counts only the commands that they have called",
        ),
    ];
    let gaps = gaps.into_iter().filter(|(applies, _)| *applies);
    gaps.map(|(_, gap)| format!("not examined: {gap}"))
        .collect()
}

/// Returns a warning for each way in which the running cluster's settings differ from the
/// recommended ones.
fn departures(cluster: &ClusterFacts, keys: &KeySurvey, advice: &Advice) -> Vec<String> {
    // If `store_limit` is `None`, the token lacks the grant `monitor`, so the cluster's settings
    // are unknown too.
    let ClusterFacts::Fit {
        store_limit: Some(_),
        evictable_prefixes,
        queue_prefixes,
        has_one_site,
    } = cluster
    else {
        return Vec::new();
    };
    let mut lines = Vec::new();
    for &number in &advice.evicting {
        lines.extend((!covers(evictable_prefixes, number)).then(|| {
            format!(
                "Redis evicts from all of database {number}, but the cluster does not, so a full \
                 store refuses writes and logins"
            )
        }));
    }
    let lasting = keys
        .databases
        .keys()
        .filter(|it| !advice.evicting.contains(it));
    for &number in lasting.filter(|it| !advice.queues.contains(it)) {
        lines.extend(covers(evictable_prefixes, number).then(|| {
            format!(
                "the cluster evicts from database {number}, which these settings would not; if that \
                 holds sessions, they can be evicted"
            )
        }));
    }
    for &number in &advice.queues {
        if covers(evictable_prefixes, number) {
            lines.push(format!(
                "the cluster evicts from database {number}, so it refuses the pops of queues there"
            ));
        } else if !has_one_site && !covers(queue_prefixes, number) {
            lines.push(format!(
                "the cluster's queues and global keys do not cover database {number}, so it \
                 refuses the pops of queues there, unless a narrower prefix covers them"
            ));
        }
    }
    lines
}

/// True if all keys of `database` start with one of the `prefixes`.
fn covers(prefixes: &[String], database: u32) -> bool {
    let root = format!("redis/{database}/");
    prefixes.iter().any(|it| root.starts_with(it))
}

/// Returns the line that recommends a memory size for each node. The size is twice the data plus
/// buffers, because a large node gives half of its memory to stored data. (A node with 256 MiB
/// gives a little under a third.)
fn memory(keys: &KeySurvey) -> String {
    let with_growth = keys.store_bytes() * 5 / 4;
    let buffers = 100 * MIB + 16 * raised_body_bytes(keys).unwrap_or(0);
    let node = (2 * with_growth + buffers).next_multiple_of(256 * MIB);
    format!(
        "{} for each node without shards, which leaves the keys room to grow by a quarter",
        format_bytes(node)
    )
}
