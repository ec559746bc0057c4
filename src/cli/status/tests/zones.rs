//! Zones, and the warning of a shard that is confined to one.

use super::*;

/// Returns a cluster whose replicas own the shards in turn. `zones` has one character for each
/// replica: its zone, `-` if it has none, or `?` if it is unreachable.
fn zoned(zones: &str, shards: u32) -> ClusterSnapshot {
    let mut snapshot = cluster_of(zones.len(), |n| match &zones[n..=n] {
        "?" => String::new(),
        "-" => "causet_shards 1\n".to_owned(),
        zone => format!("causet_zone{{zone=\"{zone}\"}} 1\n"),
    });
    snapshot.shard_count = shards;
    for (replica, shard) in snapshot.replicas.iter_mut().zip((0..shards).cycle()) {
        replica.shard = Some(format!("s{shard}"));
    }
    snapshot
}

fn warnings(zones: &str, shards: u32) -> Vec<String> {
    let diagnosis = Diagnosis::of(&zoned(zones, shards));
    assert!(diagnosis.is_well(), "{diagnosis:?}");
    let line = |warning: &Finding| format!("{}; {}", warning.what, warning.next);
    diagnosis.warnings.iter().map(line).collect()
}

#[test]
fn zones_are_shown_only_if_some_replica_has_one() {
    let without = text_of(&zoned("--", 1), LinkDetail::Unsteady);
    assert!(without.contains("\nREPLICA     STATE\n"), "{without}");
    let snapshot = zoned("a-?", 1);
    let text = text_of(&snapshot, LinkDetail::Unsteady);
    let table = "REPLICA     STATE  ZONE\n10.0.0.1:1  up     a\n\
                 10.0.0.2:1  up     (none)\n10.0.0.3:1  up\n";
    assert!(text.ends_with(table), "{text}");
    let json = as_json(&snapshot, &Diagnosis::of(&snapshot));
    assert_eq!(json["replicas"][0]["zone"], "a");
    assert!(json["replicas"][1]["zone"].is_null());
}

#[test]
fn confined_shards_are_a_warning_with_the_command_that_spreads_them() {
    let next = "run causet reshard 2 while all replicas are up";
    let expected = [
        format!("no replica of s1 has a zone; {next}"),
        format!("all replicas of s0 are in zone a; {next}"),
    ];
    assert_eq!(warnings("a-a-", 2), expected);
}

#[test]
fn the_advice_says_when_a_reshard_alone_cannot_help() {
    let next = "then run causet reshard 3 while all replicas are up";
    let named =
        format!("all replicas of s0 and s1 are in zone a; add 2 nodes in another zone, {next}");
    assert_eq!(warnings("aaaaab", 3), [named]);
    let unnamed = format!("no replica of s0 and s1 has a zone; restart them with --zone, {next}");
    assert_eq!(warnings("-----b", 3), [unnamed]);
}

#[test]
fn there_is_no_warning_without_evidence_of_a_confined_shard_and_another_zone() {
    for zones in ["----", "aaaa", "aabb", "aa--", "ab??", "a?a?", "-?-?"] {
        assert_eq!(warnings(zones, 2), [""; 0], "{zones}");
    }
}

#[test]
fn zones_of_one_name_in_two_sites_confine_no_shard() {
    let mut snapshot = cluster_of(4, |n| {
        let site = ["east", "west"][n / 2];
        let zone = ["a", "b"][n % 2];
        format!("causet_zone{{zone=\"{zone}\"}} 1\ncauset_redis_site{{site=\"{site}\"}} 1\n")
    });
    snapshot.shard_count = 2;
    for (replica, shard) in snapshot.replicas.iter_mut().zip(["s0", "s1", "s0", "s1"]) {
        replica.shard = Some(shard.to_owned());
    }
    let warnings = Diagnosis::of(&snapshot).warnings;
    assert!(
        warnings.iter().all(|it| !it.what.contains("zone")),
        "{warnings:?}"
    );
}
