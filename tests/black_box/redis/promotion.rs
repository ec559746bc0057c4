//! `causet promote`, and what the status says of a site's roster before and after it.

use serde_json::{Value, json};

use super::sites::home_first;
use crate::support::redis::{self, Client};
use crate::support::{Replica, TIMEOUT, eventually, timeouts};

/// Waits until the text of the status contains `part`, and returns that text.
#[track_caller]
fn await_status(node: &Replica, part: &str) -> String {
    eventually(TIMEOUT, part, || {
        let text = node.cli(&["status"]).stdout;
        text.contains(part).then(|| text.clone()).ok_or(text)
    })
}

fn site_entry(node: &Replica) -> Value {
    node.fetch("/status").json()["redis-homes"][0].take()
}

#[test]
fn a_promotion_is_refused_while_a_home_is_heard() {
    let cluster = redis::site(3, &[]);
    let [home, other] = home_first(&cluster);
    await_status(&cluster[other], "; protected\n");
    cluster[other].cli(&["promote"]).expect_code(2);
    let stderr = cluster[other]
        .cli(&["promote", "--yes"])
        .expect_code(1)
        .stderr;
    assert!(stderr.contains("has refused: "), "{stderr}");
    assert_eq!(redis::await_home(&cluster), home);
}

#[test]
fn a_node_without_a_redis_port_cannot_be_promoted() {
    let node = Replica::builder().start();
    let stderr = node.cli(&["promote", "--yes"]).expect_code(1).stderr;
    assert!(stderr.contains("Redis port"), "{stderr}");
}

#[test]
fn the_last_of_three_nodes_serves_after_a_promotion_and_reports_the_absent_ones() {
    timeouts::detect_silence();
    let mut cluster = redis::site(3, &[]);
    let [home, other, last] = home_first(&cluster);
    await_status(&cluster[last], "; protected\n");
    Client::of(&cluster[last]).expect("INCR visits", "1");
    // Both fail at once. One after the other, the roster could shrink to two, and then to one.
    for node in [home, other] {
        cluster[node].freeze();
    }
    for node in [home, other] {
        cluster[node].kill();
    }
    let text = await_status(&cluster[last], "site east has no home");
    assert!(text.contains("causet promote"), "{text}");

    let output = cluster[last].cli(&["promote", "--yes"]).expect_code(0);
    let name = cluster[last].name();
    assert_eq!(output.stdout, format!("{name} is the home of east\n"));
    Client::of(&cluster[last]).expect("INCR visits", "2");
    await_status(&cluster[last], "site east may lack acknowledged writes");
    let site = site_entry(&cluster[last]);
    assert_eq!(site["roster"], json!([name]));
    assert_eq!(site["protected"], false);
    assert_eq!(site["absent"].as_array().unwrap().len(), 2, "{site}");

    for node in [home, other] {
        cluster[node].rejoin();
    }
    let text = await_status(&cluster[last], "well: 3 of 3");
    assert!(text.contains("; protected\n"), "{text}");
    Client::of(&cluster[home]).expect("INCR visits", "3");
}

#[test]
fn a_site_of_one_node_is_well_and_says_what_would_protect_it() {
    let cluster = redis::site(1, &[]);
    let text = await_status(&cluster[0], "not protected: add 2 nodes to the site");
    assert!(text.starts_with("well: "), "{text}");
}
