//! The homes of the Redis port, and their warnings.

use super::*;

/// Puts nodes 0 and 1 into site `east`, and the others into `west`. Each takes the given nodes for
/// its site's home and for the global home.
fn choose(reports: &mut Reports, homes: [usize; 4], global_homes: [usize; 4]) {
    for (n, site) in ["east", "east", "west", "west"].into_iter().enumerate() {
        reports.set(n, "redis_port", 6379);
        reports.set(n, &format!("redis_site{{site=\"{site}\"}}"), 1);
        reports.set(n, r#"redis_global_prefix{prefix="redis/2/"}"#, 1);
        for (scope, home) in [("site", homes[n]), ("global", global_homes[n])] {
            let series = format!("redis_home{{scope=\"{scope}\",home=\"n{home}:1\"}}");
            reports.set(n, &series, 1);
        }
    }
}

fn agree(reports: &mut Reports) {
    choose(reports, [1, 1, 2, 2], [2; 4]);
}

/// Sets the round trips that the two ends of a link have measured.
fn measure(reports: &mut Reports, ends: [usize; 2], ms: [u64; 2]) {
    for (from, to, ms) in [(ends[0], ends[1], ms[0]), (ends[1], ends[0], ms[1])] {
        let mut links = reports.node(from).gauges.links.iter_mut();
        let link = links.find(|it| it.peer == address(to)).unwrap();
        link.round_trip = Some(Duration::from_millis(ms));
    }
}

#[track_caller]
fn assert_warnings(expected: &[&str], change: impl Fn(&mut Reports)) {
    let status = status(change);
    assert_findings(&status["problems"], &[]);
    assert_findings(&status["warnings"], expected);
}

#[test]
fn each_home_is_shown_with_its_nodes() {
    assert_eq!(status(|_| {})["redis-homes"], json!([]));
    let status = status(agree);
    assert_findings(&status["warnings"], &[]);
    // These nodes report no roster, like those of 0.7.0.
    let entry = |site: Option<&str>, nodes: &[&str], home: &str| {
        json!({
            "site": site, "nodes": nodes, "homes": [home],
            "roster": [], "witness": null, "protected": null, "remedy": null, "absent": [],
        })
    };
    let expected = json!([
        entry(Some("east"), &["n0:1", "n1:1"], "n1:1"),
        entry(Some("west"), &["n2:1", "n3:1"], "n2:1"),
        entry(None, &["n0:1", "n1:1", "n2:1", "n3:1"], "n2:1"),
    ]);
    assert_eq!(status["redis-homes"], expected);
    assert_eq!(status["replicas"][3]["redis-site"], "west");
    assert_eq!(status["replicas"][3]["redis-global"], json!(["redis/2/"]));
}

#[test]
fn two_homes_get_a_warning_that_says_who_uses_each() {
    let expected = "2 Redis homes for site west (n2:1 for n2:1; n3:1 for n3:1)";
    assert_warnings(&[expected], |it| choose(it, [1, 1, 2, 3], [2, 2, 2, 3]));
}

#[test]
fn global_keys_that_two_sites_serve_get_a_warning() {
    let expected = "2 Redis homes for the global keys (n1:1 for n0:1 and n1:1; n2:1 for n2:1 and";
    assert_warnings(&[expected], |it| choose(it, [1, 1, 2, 2], [1, 1, 2, 2]));
}

#[test]
fn a_node_that_cannot_reach_the_global_home_does_not_disagree() {
    assert_warnings(&[], |it| {
        agree(it);
        it.node(0).gauges.redis_global_home = None;
    });
}

#[test]
fn a_handover_gets_no_warning() {
    assert_warnings(&[], |it| {
        let home = usize::from(it.elapsed_ms >= 500);
        choose(it, [home, 1, 2, 2], [2; 4]);
        it.node(3).gauges.redis_home = None;
    });
}

#[test]
fn the_words_for_global_keys_are_compared() {
    assert_warnings(&["different words for global keys"], |it| {
        agree(it);
        it.node(3).gauges.redis_global_word = Some("global".into());
    });
}

#[test]
fn global_prefixes_are_compared_among_the_nodes_with_a_redis_port() {
    let expected = "different global prefixes (none at n3:1; redis/2/ at n1:1 and n2:1)";
    assert_warnings(&[expected, "site east has no owner of s0"], |it| {
        agree(it);
        *it.node(0) = healthy_report(0);
        it.node(3).gauges.redis_global_prefixes.clear();
    });
}

#[test]
fn assignments_get_a_warning_if_they_differ_or_name_a_site_without_a_node() {
    let assign = |reports: &mut Reports, sites: [&str; 4]| {
        agree(reports);
        for (n, site) in sites.into_iter().enumerate() {
            let series = format!("redis_assigned_prefix{{assignment=\"{site}=redis/3/\"}}");
            reports.set(n, &series, 1);
        }
    };
    assert_warnings(&[], |it| assign(it, ["west"; 4]));
    assert_warnings(&["a site that no node has (wset)"], |it| {
        assign(it, ["wset"; 4]);
    });
    let disputed = status(|it| assign(it, ["east", "east", "west", "west"]));
    assert_findings(&disputed["problems"], &["disagree on the site of redis/3/"]);
    assert_findings(&disputed["warnings"], &["assign different prefixes"]);
}

#[test]
fn distance_gets_a_warning_only_within_a_site() {
    let expected = "site west spans distant nodes (80 ms between n2:1 and n3:1)";
    assert_warnings(&[expected], |it| {
        agree(it);
        measure(it, [0, 1], [2, 2]);
        measure(it, [1, 2], [150, 150]);
        measure(it, [2, 3], [83, 80]);
    });
}

#[test]
fn a_long_round_trip_is_no_distance_if_another_measurement_refutes_it() {
    assert_warnings(&[], |it| {
        agree(it);
        measure(it, [0, 1], [90, 3]);
        measure(it, [2, 3], [90, 90]);
        measure(it, [0, 2], [4, 4]);
        measure(it, [0, 3], [4, 60]);
    });
}

#[test]
fn a_link_that_is_still_settling_shows_no_distance() {
    assert_warnings(&[], |it| {
        agree(it);
        it.set(0, r#"link_state{peer="n1:1"}"#, 1);
        measure(it, [0, 1], [90, 90]);
    });
}

/// Puts all nodes into `site`, and gives the link between nodes 0 and 1 these round trips.
fn spread(reports: &mut Reports, site: &str, median_ms: u64, least_ms: u64) {
    for n in 0..4 {
        reports.set(n, &format!("redis_site{{site=\"{site}\"}}"), 1);
    }
    measure(reports, [0, 1], [median_ms; 2]);
    for n in [0, 1] {
        reports.node(n).gauges.links[0].least_round_trip = Some(Duration::from_millis(least_ms));
    }
}

#[test]
fn the_default_site_gets_a_warning_beyond_10_ms() {
    let expected =
        "site default spans distant nodes (11 ms between n0:1 and n1:1); name the regions";
    assert_warnings(&[expected], |it| spread(it, "default", 12, 11));
    assert_warnings(&[], |it| spread(it, "default", 12, 10));
    assert_warnings(&[], |it| spread(it, "east", 12, 11));
}

#[test]
fn one_short_round_trip_shows_that_nodes_are_busy_and_not_distant() {
    assert_warnings(&[], |it| spread(it, "default", 90, 1));
}
