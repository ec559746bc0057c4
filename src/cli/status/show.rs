//! The one screen, and the same for programs.

use std::fmt::Write;

use serde_json::{Value, json};

use super::found::{Found, Replica, State};
use super::verdict::Problem;
use crate::cli::output::{Colours, Table, Tone, count, size, span};

/// What is shown of each replica that was asked: in the table, in JSON, in the metrics.
const FIGURES: [(&str, &str, &str); 6] = [
    ("KEYS", "keys", "causet_keys"),
    ("DELETES", "deletes", "causet_tombstones"),
    ("STORE", "store-bytes", "causet_store_bytes"),
    ("MEMORY", "memory-bytes", "process_resident_memory_bytes"),
    ("DISK", "disk-bytes", "causet_directory_bytes"),
    ("FREE", "disk-free-bytes", "causet_directory_free_bytes"),
];

/// The verdict, and a table.
pub(super) fn as_text(found: &Found, colours: Colours) -> String {
    let mut text = String::new();
    for (place, problem) in found.problems.iter().enumerate() {
        let begin = match place {
            0 => colours.paint("not well:", Tone::Bad),
            _ => "also:".to_owned(),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{begin} {}; {}", problem.what, problem.next);
    }
    if found.problems.is_empty() {
        let well = colours.paint("well:", Tone::Good);
        let _ = writeln!(text, "{well} {}", well_because(found));
    }
    for warning in &found.warnings {
        let _ = writeln!(text, "warning: {}; {}", warning.what, warning.next);
    }
    text.push('\n');
    text += &table(found).text(colours);
    if found.from_afar {
        let _ = writeln!(
            text,
            "\nOnly {} can be asked from here, so the others are shown as it sees them. For all figures run this where the replicas reach each other, such as in one of their containers.",
            found.asked
        );
    }
    text
}

fn well_because(found: &Found) -> String {
    let all = found.replicas.len();
    let verb = if all == 1 { "is" } else { "are" };
    let up = format!("{all} of {} {verb} up", count(all as u64, "replica"));
    if let Some(copying) = &found.copying {
        return format!("{up}, and keys are on their way: {copying}");
    }
    match found.stable_age {
        _ if all == 1 => up,
        Some(age) if found.from_afar => {
            format!("{up}, and had the same {} ago", span(age))
        }
        _ => format!("{up} and agree"),
    }
}

fn table(found: &Found) -> Table {
    let mut names = vec!["REPLICA", "STATE", "SHARD", "BEHIND"];
    names.extend(FIGURES.map(|(name, ..)| name));
    let mut table = Table::new(&names);
    for replica in &found.replicas {
        let (state, tone) = state(replica);
        let shard = match &replica.shard {
            _ if !found.is_sharded() => "",
            Some(shard) => shard,
            None => "none",
        };
        let behind = replica.lack.as_ref().map(|lack| span(lack.seconds()));
        let mut row = vec![
            (replica.address.to_string(), Tone::Plain),
            (state, tone),
            (shard.to_owned(), Tone::Plain),
            (behind.unwrap_or_default(), Tone::Bad),
        ];
        for (_, name, family) in FIGURES {
            let figure = replica.metrics.of(family);
            let shown = if name.ends_with("bytes") {
                figure.map(size)
            } else {
                figure.map(|figure| figure.to_string())
            };
            row.push((shown.unwrap_or_default(), Tone::Plain));
        }
        table.row(row);
    }
    table
}

/// Together with how long it is missed.
fn state(replica: &Replica) -> (String, Tone) {
    let missed = replica
        .missed_for
        .map(|seconds| format!(" for {}", span(seconds)));
    let missed = missed.unwrap_or_default();
    match &replica.state {
        State::Up | State::SeenByOthers => ("up".to_owned(), Tone::Good),
        State::NotReady(_) => ("not ready".to_owned(), Tone::Bad),
        State::Silent => (format!("silent{missed}"), Tone::Bad),
        State::Down => (format!("down{missed}"), Tone::Bad),
    }
}

/// In one line, so that `--watch` makes lines.
pub(super) fn as_json(found: &Found) -> Value {
    let listed = |problems: &[Problem]| -> Vec<Value> {
        let one = |problem: &Problem| json!({"what": problem.what, "next": problem.next});
        problems.iter().map(one).collect()
    };
    json!({
        "well": found.problems.is_empty(),
        "problems": listed(&found.problems),
        "warnings": listed(&found.warnings),
        "asked": found.asked.to_string(),
        "shard-count": found.shards,
        "settled": found.copying.is_none(),
        "stable-age-seconds": found.stable_age,
        "replicas": found.replicas.iter().map(of_one).collect::<Vec<_>>(),
    })
}

fn of_one(replica: &Replica) -> Value {
    let state = match replica.state {
        State::Up | State::SeenByOthers => "up",
        State::NotReady(_) => "not-ready",
        State::Silent => "silent",
        State::Down => "down",
    };
    let lack = replica.lack.as_ref();
    let mut value = json!({
        "socket-address": replica.address.to_string(),
        "state": state,
        "shard-id": replica.shard,
        "missed-for-seconds": replica.missed_for,
        "behind-seconds": lack.map_or(0, super::reach::Lack::seconds),
        "behind": lack.map(|lack| &lack.writers),
    });
    for (_, name, family) in FIGURES {
        value[name] = json!(replica.metrics.of(family));
    }
    value
}
