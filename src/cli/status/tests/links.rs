//! The state, round trip and lag of links, and peers of another protocol version.

use serde_json::json;

use super::*;

fn sample(family: &str, peer: usize, value: &str) -> String {
    format!("causet_{family}{{peer=\"{}\"}} {value}\n", address(peer))
}

fn link(peer: usize, state: &str, round_trip: &str) -> String {
    sample("link_state", peer, state) + &sample("link_round_trip_seconds", peer, round_trip)
}

/// Returns a cluster in which only the first replica reports links, one in each state.
fn mixed() -> ClusterSnapshot {
    let metrics = [
        link(1, "2", "0.0004"),
        sample("replication_lag_seconds", 1, "0"),
        link(2, "1", "0.25"),
        sample("replication_lag_seconds", 2, "12.5"),
        link(3, "0", "0.5"),
    ];
    cluster(&[&metrics.concat(), "", "", ""])
}

#[test]
fn the_default_output_has_the_worst_figures_and_the_links_that_are_not_steady() {
    let expected = "\
well: 4 of 4 replicas are up and agree

REPLICA     STATE  MAX-RTT  MAX-LAG
10.0.0.1:1  up     250 ms   12 s
10.0.0.2:1  up
10.0.0.3:1  up
10.0.0.4:1  up

link broken: to 10.0.0.4:1 from 10.0.0.1:1
link settling: to 10.0.0.3:1 from 10.0.0.1:1
";
    assert_eq!(text_of(&mixed(), LinkDetail::Unsteady), expected);
}

#[test]
fn links_to_a_member_that_is_down_are_listed_only_on_request() {
    let mut snapshot = mixed();
    snapshot.replicas[3].state = ReplicaState::Down;
    assert!(!text_of(&snapshot, LinkDetail::Unsteady).contains("broken"));
    let expected = "
FROM        TO          LINK      RTT     LAG
10.0.0.1:1  10.0.0.2:1  steady    <1 ms   0 ms
10.0.0.1:1  10.0.0.3:1  settling  250 ms  12 s
10.0.0.1:1  10.0.0.4:1  broken    500 ms
";
    let text = text_of(&snapshot, LinkDetail::All);
    assert!(text.ends_with(expected), "{text}");
}

#[test]
fn json_has_every_link() {
    let snapshot = mixed();
    let replicas = as_json(&snapshot, &Diagnosis::of(&snapshot))["replicas"].take();
    let expected = json!([
        {"peer": "10.0.0.2:1", "state": "steady", "round-trip-seconds": 0.0004, "lag-seconds": 0.0, "encrypted": null},
        {"peer": "10.0.0.3:1", "state": "settling", "round-trip-seconds": 0.25, "lag-seconds": 12.5, "encrypted": null},
        {"peer": "10.0.0.4:1", "state": "broken", "round-trip-seconds": 0.5, "lag-seconds": null, "encrypted": null},
    ]);
    assert_eq!(replicas[0]["links"], expected);
    assert_eq!(replicas[1]["links"], json!([]));
}

#[test]
fn missing_and_meaningless_samples_are_left_out() {
    let metrics = [
        sample("link_state", 1, "2"),
        link(2, "2", "NaN"),
        link(3, "2", "-1"),
        link(4, "7", "1"),
    ];
    let text = text_of(&cluster(&[&metrics.concat()]), LinkDetail::All);
    assert_eq!(text.matches("steady\n").count(), 3, "{text}");
    assert!(!text.contains("RTT"), "{text}");
}

#[test]
fn the_links_of_96_nodes_add_few_lines() {
    for (state_across, lines) in [("2", 3 + 96), ("1", 3 + 96 + 10)] {
        let snapshot = cluster_of(96, |n| {
            let state = |peer| if peer % 2 == n % 2 { "2" } else { state_across };
            let peers = (0..96).filter(|peer| *peer != n);
            peers.map(|peer| link(peer, state(peer), "0.1")).collect()
        });
        let text = text_of(&snapshot, LinkDetail::Unsteady);
        assert_eq!(text.lines().count(), lines, "{text}");
        assert!(text.lines().all(|line| line.len() <= 100), "{text}");
    }
}

#[test]
fn an_incompatible_peer_is_one_problem_whichever_sides_report_it() {
    for is_mutual in [false, true] {
        let snapshot = cluster_of(7, |n| match n {
            6 if is_mutual => (0..6)
                .map(|n| sample("peer_incompatible", n, "1"))
                .collect(),
            6 => sample("peer_incompatible", 0, "0"),
            _ => sample("peer_incompatible", 6, "1"),
        });
        let what = "10.0.0.7:1 shares no protocol version with 10.0.0.1:1, 10.0.0.2:1, \
                    10.0.0.3:1 and 3 more";
        assert_eq!(only_problem(&snapshot).what, what);
    }
}
