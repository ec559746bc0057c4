//! The cluster and causality views, while nodes fail and return.

use super::{node, six_nodes};
use crate::rigs::browser::Browser;
use crate::support::{Cluster, Request, redis, secured_mode};

#[test]
fn the_views_follow_a_frozen_node_a_killed_node_and_a_reshard() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let mut cluster = six_nodes(&[]);
    browser.open(&cluster[0].url());
    shows_a_healthy_cluster(&browser, &cluster);
    a_frozen_replica_falls_behind_and_catches_up(&browser, &cluster);
    a_killed_node_shows_as_down_and_returns(&browser, &mut cluster);

    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":3}"#);
    cluster[0].request(&reshard).expect_status(200);
    browser.await_texts(".shard h2", &["Shard s0", "Shard s1", "Shard s2"]);
    browser.expect_no_errors(&[]);
}

fn shard_of(cluster: &Cluster, index: usize) -> String {
    let response = cluster[index].fetch("/shard/node-shard-id").json();
    response["node-shard-id"].as_str().unwrap().to_owned()
}

fn shows_a_healthy_cluster(browser: &Browser, cluster: &Cluster) {
    browser.await_text("#verdict", "6 of 6 replicas are up");
    for (index, replica) in cluster.iter().enumerate() {
        let shard = shard_of(cluster, index);
        let node = node(&replica.name());
        browser.await_text(&node, concat!("version ", env!("CARGO_PKG_VERSION")));
        let links = format!("[data-shard={shard}] {node} .state");
        browser.await_texts(&links, &["steady"; 5]);
    }
    browser.await_page("the chart shows requests", || {
        cluster[1].fetch("/kvs").expect_status(200);
        let rate = browser.texts("#rate").concat().replace(',', "");
        rate.parse::<u32>().is_ok_and(|rate| rate > 0)
    });
}

#[test]
fn the_cluster_view_shows_the_redis_homes() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let cluster = Cluster::spawn(vec![
        redis::node(&[("redis-site", "east")]),
        redis::node(&[
            ("redis-site", "west"),
            ("redis-global", "redis/2/"),
            ("redis-global-site", "east"),
        ]),
    ]);
    cluster.await_connected();
    let [east, west] = [0, 1].map(|index| cluster[index].name());
    browser.open(&cluster[0].url());
    browser.await_texts("#homes dt", &["Site east", "Site west", "Global keys"]);
    browser.await_texts("#homes dd", &[&east, &west, &east]);
    browser.await_text(&node(&west), "site west");
    browser.await_text(".findings", "different global prefixes");
    browser.expect_no_errors(&[]);
}

fn a_frozen_replica_falls_behind_and_catches_up(browser: &Browser, cluster: &Cluster) {
    // The serving node forwards no write to a replica of its own shard.
    let is_fellow = |&index: &usize| shard_of(cluster, index) == shard_of(cluster, 0);
    let frozen = &cluster[(1..6).find(is_fellow).unwrap()];
    let row = node(&frozen.name());
    browser.click("nav a[href='#/causality']");
    browser.await_texts(".clocks .badge", &["up to date"; 6]);

    frozen.freeze();
    browser.await_text(&row, "last report");
    browser.click("#demo-write");
    browser.await_text(&row, "Lacks a write that this browser has seen");
    browser.await_texts(&format!("{row} .badge"), &["behind"]);
    browser.await_texts(".clocks .badge.good", &["up to date"; 5]);
    browser.await_texts(".clocks:has(.observed) .browser th", &["This browser"; 2]);

    frozen.thaw();
    browser.await_texts(".clocks .badge", &["up to date"; 6]);
}

fn a_killed_node_shows_as_down_and_returns(browser: &Browser, cluster: &mut Cluster) {
    let name = cluster[4].name();
    let badge = format!("{} .badge", node(&name));
    browser.click("nav a[href='#/cluster']");

    cluster[4].kill();
    browser.await_texts(&badge, &["down"]);
    browser.await_texts("#health", &["Not well"]);
    browser.await_text(".findings", &name);
    browser.await_texts(".state.bad", &["broken"; 5]);

    cluster[4].restart();
    browser.await_texts(&badge, &["up"]);
    browser.await_texts("#health", &["Well"]);
}
