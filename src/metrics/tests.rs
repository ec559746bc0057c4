//! Tests of the metric families and their names.

use super::*;

#[test]
fn dropping_a_peer_removes_its_series_and_keeps_those_of_other_peers() {
    let metrics = Metrics::new();
    let (gone, stays) = ("10.10.0.3:8090", "10.10.0.4:8090");
    for peer in [gone, stays] {
        metrics.link_state.with_label_values(&[peer]).set(1);
        metrics.clock_ahead.with_label_values(&[peer]).set(0.5);
        metrics.clock_ahead_ms.with_label_values(&[peer]).set(500);
        metrics.outbox_writes.with_label_values(&[peer]).set(1);
        metrics.outbox_overflows.with_label_values(&[peer]).inc();
        for result in ["admitted", "failed"] {
            metrics.pushes.with_label_values(&[peer, result]).inc();
        }
    }
    let series = |peer: &str| metrics.to_text().matches(peer).count();
    assert_eq!((series(gone), series(stays)), (7, 7));
    metrics.drop_peer(gone);
    assert_eq!((series(gone), series(stays)), (0, 7));
}

#[test]
fn every_family_registers_and_prints() {
    let metrics = Metrics::new();
    metrics.watch_mailbox("store", &MailboxDepth::with_limit(1));
    metrics.keys.set(3);
    let text = metrics.to_text();
    assert!(text.contains("\ncauset_keys 3\n"), "{text}");
    assert!(text.contains("causet_mailbox_depth{actor=\"store\"} 0"));
}

#[test]
fn every_counter_starts_at_zero_unless_the_links_or_the_http_server_create_it() {
    let elsewhere = "http_requests handshakes_failed pushes link_breaks outbox_overflows";
    let text = Metrics::new().to_text();
    for (_, name, _) in FAMILIES.iter().filter(|it| it.0.contains("Counter")) {
        let is_zero = |line: &str| line.starts_with(name) && line.ends_with(" 0");
        let is_elsewhere = elsewhere.split(' ').any(|it| name.contains(it));
        assert_ne!(text.lines().any(is_zero), is_elsewhere, "{name}");
    }
}

/// Checks the metric names against those rules of `promtool check metrics` that a newly added
/// metric could break.
#[test]
fn every_name_has_the_suffix_of_its_type_and_uses_only_base_units() {
    const NON_BASE_UNITS: [&str; 9] = [
        "ms",
        "us",
        "ns",
        "sec",
        "s",
        "milliseconds",
        "minutes",
        "kb",
        "mb",
    ];
    const HISTOGRAM_SUFFIXES: [&str; 3] = ["bucket", "count", "sum"];
    for (kind, name, help) in FAMILIES {
        // A deprecated name is kept unchanged for existing dashboards.
        if help.trim().starts_with("Deprecated") {
            continue;
        }
        let words: Vec<&str> = name.split('_').collect();
        let last = words[words.len() - 1];
        assert_eq!(kind.contains("Counter"), last == "total", "{name}");
        assert!(!HISTOGRAM_SUFFIXES.contains(&last), "{name}");
        assert!(
            !words.iter().any(|word| NON_BASE_UNITS.contains(word)),
            "{name}"
        );
        assert!(
            !words.contains(&"gauge") && !words.contains(&"counter"),
            "{name}"
        );
        assert_eq!(name.to_lowercase(), *name);
    }
}
