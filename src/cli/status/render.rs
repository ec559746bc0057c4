//! Formats the result of `causet status`, as text or as JSON.

mod links;

use std::fmt::Write;

use serde_json::{Value, json};

use super::diagnosis::Diagnosis;
use super::finding::Finding;
use super::security::has_encrypted_link;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, ReplicaState};
use crate::cli::escape;
use crate::cli::output::{Colours, Table, Tone, format_bytes, format_duration, pluralize};

/// The figures shown for each replica, as (table column, JSON field, metric name).
const FIGURES: [(&str, &str, &str); 6] = [
    ("KEYS", "keys", "causet_keys"),
    ("DELETES", "deletes", "causet_tombstones"),
    ("STORE", "store-bytes", "causet_store_bytes"),
    ("MEMORY", "memory-bytes", "process_resident_memory_bytes"),
    ("DISK", "disk-bytes", "causet_directory_bytes"),
    ("FREE", "disk-free-bytes", "causet_directory_free_bytes"),
];

/// The links that the text output lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LinkDetail {
    Unsteady,
    All,
}

/// Returns the text output. The first line says whether the cluster is healthy. Any further
/// problems, the warnings, a table of the replicas, and the links follow.
pub(super) fn as_text(
    cluster: &ClusterSnapshot,
    diagnosis: &Diagnosis,
    detail: LinkDetail,
    colours: Colours,
) -> String {
    let mut text = String::new();
    for (index, problem) in diagnosis.problems.iter().enumerate() {
        let prefix = match index {
            0 => colours.paint("not well:", Tone::Bad),
            _ => "also:".to_owned(),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{prefix} {}", sentence(problem));
    }
    if diagnosis.is_well() {
        let well = colours.paint("well:", Tone::Good);
        let _ = writeln!(text, "{well} {}", summary(cluster));
    }
    for warning in &diagnosis.warnings {
        let _ = writeln!(text, "warning: {}", sentence(warning));
    }
    text.push('\n');
    text += &table(cluster).text(colours);
    let links = match detail {
        LinkDetail::Unsteady => links::unsteady_lines(cluster),
        LinkDetail::All => links::table(cluster).text(colours),
    };
    if !links.trim().is_empty() {
        let _ = write!(text, "\n{links}");
    }
    let is_out_of_reach =
        |it: &ReplicaSnapshot| it.state == ReplicaState::UpButUnreachable && it.denial.is_none();
    if cluster.only_selected_is_reachable && cluster.replicas.iter().any(is_out_of_reach) {
        let _ = writeln!(
            text,
            "\nOnly {} is reachable from here, so the others are shown as it sees them. For all \
             figures, run this command where all replicas are reachable, such as in one of their \
             containers.",
            cluster.selected
        );
    }
    text
}

/// Returns a finding on one line. It may quote any text that a node has sent.
fn sentence(finding: &Finding) -> String {
    escape::line(&format!("{}; {}", finding.what, finding.next))
}

/// Returns the summary of a healthy cluster, which is printed after `well:`.
fn summary(cluster: &ClusterSnapshot) -> String {
    let all = cluster.replicas.len();
    let verb = if all == 1 { "is" } else { "are" };
    let up = format!("{all} of {} {verb} up", pluralize(all as u64, "replica"));
    if let Some(copy_progress) = &cluster.copy_progress {
        return format!("{up}, and keys are being moved: {copy_progress}");
    }
    match cluster.stable_age_s {
        _ if all == 1 => up,
        Some(age) if cluster.relies_on_watermark() => {
            format!("{up}, and agreed {} ago", format_duration(age))
        }
        _ => format!("{up} and agree"),
    }
}

fn table(cluster: &ClusterSnapshot) -> Table {
    let mut names = vec!["REPLICA", "STATE", "SHARD", "BEHIND"];
    names.extend(FIGURES.map(|(name, ..)| name));
    names.extend(links::WORST_COLUMNS);
    names.extend(["ENCRYPTED", "ZONE"]);
    let has_zones = cluster.replicas.iter().any(|it| it.zone.is_some());
    let shows_encryption = has_encrypted_link(cluster);
    let mut table = Table::new(&names);
    for replica in &cluster.replicas {
        let (state, tone) = state(replica);
        let shard = match &replica.shard {
            _ if !cluster.is_sharded() => "",
            Some(shard) => shard,
            None => "none",
        };
        let lag = replica.lag.as_ref();
        let behind = lag.map(|lag| format_duration(lag.seconds(cluster.now_ms)));
        let mut row = vec![
            (replica.address.to_string(), Tone::Plain),
            (state, tone),
            (shard.to_owned(), Tone::Plain),
            (behind.unwrap_or_default(), Tone::Bad),
        ];
        for (_, name, family) in FIGURES {
            let figure = replica.metrics.value(family);
            let text = if name.ends_with("bytes") {
                figure.map(format_bytes)
            } else {
                figure.map(|figure| figure.to_string())
            };
            row.push((text.unwrap_or_default(), Tone::Plain));
        }
        row.extend(links::worst_cells(replica));
        let encryption = shows_encryption.then(|| links::encryption_cell(replica));
        row.push(encryption.unwrap_or((String::new(), Tone::Plain)));
        let zone = match &replica.zone {
            Some(zone) => zone,
            None if has_zones && replica.is_zone_known() => "(none)",
            None => "",
        };
        row.push((zone.to_owned(), Tone::Plain));
        table.row(row);
    }
    table
}

/// Returns a replica's cell in the STATE column. If its peers have lost contact with the replica,
/// the cell also says for how long.
fn state(replica: &ReplicaSnapshot) -> (String, Tone) {
    let duration = replica
        .missing_for_s
        .map(|seconds| format!(" for {}", format_duration(seconds)));
    let duration = duration.unwrap_or_default();
    match &replica.state {
        ReplicaState::Up | ReplicaState::UpButUnreachable => ("up".to_owned(), Tone::Good),
        ReplicaState::NotReady(_) => ("not ready".to_owned(), Tone::Bad),
        ReplicaState::Silent => (format!("silent{duration}"), Tone::Bad),
        ReplicaState::Down => (format!("down{duration}"), Tone::Bad),
    }
}

/// Returns the output of `--json`.
pub(super) fn as_json(cluster: &ClusterSnapshot, diagnosis: &Diagnosis) -> Value {
    let listed = |problems: &[Finding]| -> Vec<Value> {
        let one = |problem: &Finding| json!({"what": problem.what, "next": problem.next});
        problems.iter().map(one).collect()
    };
    let replicas = cluster.replicas.iter();
    let replicas: Vec<_> = replicas
        .map(|it| replica_json(it, cluster.now_ms))
        .collect();
    json!({
        "well": diagnosis.is_well(),
        "problems": listed(&diagnosis.problems),
        "warnings": listed(&diagnosis.warnings),
        "asked": cluster.selected.to_string(),
        "shard-count": cluster.shard_count,
        "settled": cluster.copy_progress.is_none(),
        "stable-age-seconds": cluster.stable_age_s,
        "replicas": replicas,
    })
}

fn replica_json(replica: &ReplicaSnapshot, now_ms: u64) -> Value {
    let state = match replica.state {
        ReplicaState::Up | ReplicaState::UpButUnreachable => "up",
        ReplicaState::NotReady(_) => "not-ready",
        ReplicaState::Silent => "silent",
        ReplicaState::Down => "down",
    };
    let lag = replica.lag.as_ref();
    let mut value = json!({
        "socket-address": replica.address.to_string(),
        "state": state,
        "shard-id": replica.shard,
        "missed-for-seconds": replica.missing_for_s,
        "behind-seconds": lag.map_or(0, |lag| lag.seconds(now_ms)),
        "behind": lag.map(|lag| &lag.writers),
        "zone": replica.zone,
        "links": replica.links.iter().map(links::as_json).collect::<Value>(),
    });
    for (_, name, family) in FIGURES {
        value[name] = json!(replica.metrics.value(family));
    }
    value
}
