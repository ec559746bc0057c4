//! Formats the state of the links (persistent connections) between nodes for `causet status`.
//!
//! A cluster of 96 nodes has 9,120 links, counted from both ends. The default output therefore
//! shows only each node's longest round trip and replication lag, and a bounded list of the links
//! that are broken or still settling after an outage.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

use crate::cli::output::{Table, Tone};
use crate::core::id::Address;
use crate::prose::{format_duration, short_list};
use crate::status::links::{LinkState, longest_round_trip};
use crate::status::snapshot::{ClusterSnapshot, ReplicaSnapshot, ReplicaState};

/// The maximum number of output lines about unsteady (broken or still settling) links.
const UNSTEADY_LINES_MAX: usize = 8;

/// The names of the columns that [`worst_cells`] fills.
pub(super) const WORST_COLUMNS: [&str; 2] = ["MAX-RTT", "MAX-LAG"];

/// Returns two table cells: the longest round trip and the longest replication lag among a
/// replica's links.
pub(super) fn worst_cells(replica: &ReplicaSnapshot) -> [(String, Tone); 2] {
    let lag = replica
        .gauges
        .links
        .iter()
        .filter_map(|link| link.lag)
        .max();
    [longest_round_trip(&replica.gauges.links), lag].map(time_cell)
}

/// Returns the table cell that shows how many of a replica's working links are encrypted, such as
/// `2/3`.
pub(super) fn encryption_cell(replica: &ReplicaSnapshot) -> (String, Tone) {
    let known = || {
        replica
            .gauges
            .links
            .iter()
            .filter_map(|link| link.is_encrypted)
    };
    match (known().filter(|it| *it).count(), known().count()) {
        (_, 0) => (String::new(), Tone::Plain),
        (encrypted, all) if encrypted == all => (format!("{all}/{all}"), Tone::Plain),
        (encrypted, all) => (format!("{encrypted}/{all}"), Tone::Bad),
    }
}

fn time_cell(time: Option<Duration>) -> (String, Tone) {
    let text = time.map(|time| match time.as_millis() {
        0 if !time.is_zero() => "<1 ms".to_owned(),
        ms @ 0..10_000 => format!("{ms} ms"),
        _ => format_duration(time.as_secs()),
    });
    (text.unwrap_or_default(), Tone::Plain)
}

/// Returns lines about the links that are not steady, one for each peer and state. Leaves out the
/// links to members that are down, because the diagnosis already names those members.
pub(super) fn unsteady_lines(cluster: &ClusterSnapshot) -> String {
    let mut groups: BTreeMap<(LinkState, Address), Vec<Address>> = BTreeMap::new();
    let is_expected = |peer| {
        let mut replicas = cluster.replicas.iter();
        replicas.any(|it| it.address == peer && it.state != ReplicaState::Down)
    };
    for replica in &cluster.replicas {
        let links = replica.gauges.links.iter();
        for link in links.filter(|it| it.state != LinkState::Steady && is_expected(it.peer)) {
            let nodes = groups.entry((link.state, link.peer)).or_default();
            nodes.push(replica.address);
        }
    }
    let mut text = String::new();
    for ((state, peer), nodes) in groups.iter().take(UNSTEADY_LINES_MAX) {
        let state = state.name();
        let nodes = short_list(nodes);
        let _ = writeln!(text, "link {state}: to {peer} from {nodes}");
    }
    let omitted = groups.values().skip(UNSTEADY_LINES_MAX);
    let omitted: usize = omitted.map(Vec::len).sum();
    if omitted > 0 {
        let _ = writeln!(text, "and {omitted} more; --links lists all links");
    }
    text
}

/// Returns the table of `--links`, with one row for each end of each link.
pub(super) fn table(cluster: &ClusterSnapshot) -> Table {
    let mut table = Table::new(&["FROM", "TO", "LINK", "RTT", "LAG", "ENCRYPTED"]);
    for replica in &cluster.replicas {
        for link in &replica.gauges.links {
            let tone = match link.state {
                LinkState::Steady => Tone::Good,
                LinkState::Broken | LinkState::Settling => Tone::Bad,
            };
            let encrypted = link.is_encrypted.map(|it| if it { "yes" } else { "no" });
            table.row(vec![
                (replica.address.to_string(), Tone::Plain),
                (link.peer.to_string(), Tone::Plain),
                (link.state.name().to_owned(), tone),
                time_cell(link.round_trip),
                time_cell(link.lag),
                (encrypted.unwrap_or_default().to_owned(), Tone::Plain),
            ]);
        }
    }
    table
}
