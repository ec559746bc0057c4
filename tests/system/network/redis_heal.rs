//! Redis clients are served at their own site while a heal crosses a slow link.

use crate::rigs::wan::{Path, Wan};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, TIMEOUT, until};

const PAGES: usize = 800;

#[test]
fn no_command_waits_for_the_backlog_of_a_heal() {
    let Some(wan) = Wan::two_regions(Path::round_trip_ms(60).megabits_per_second(10)) else {
        return;
    };
    let cluster = Cluster::spawn(redis::in_own_regions([
        wan.redis_node(0),
        wan.redis_node(1),
    ]));
    cluster.await_connected();
    wan.partition(0);
    cluster.await_separation();
    let counters = |verb: &'static str| (0..20).map(move |it| format!("{verb} shared{it}"));
    let [mut reader, _] = [0, 1].map(|site| {
        let mut client = Client::of(&cluster[site]);
        client.fill(&format!("page{site}:"), PAGES, 20_000);
        client.run_all(counters("INCR"));
        client
    });

    wan.heal();
    let mut user = Client::of(&cluster[0]).select(3);
    let mut views = 0;
    until(8 * TIMEOUT, "the repair has ended", || {
        for command in counters("GET") {
            assert!(reader.call(&command).number().is_some());
        }
        views += 1;
        user.expect("INCR views", &views.to_string());
        user.expect(&format!("MSET a {views} b {views}"), "OK");
        user.expect("MGET a b", &format!("[{views} {views}]"));
        reader.call("DBSIZE").to_string() == (2 * PAGES + 20).to_string()
    });
    let metrics = cluster[0].metrics();
    assert!(metrics.sum(&["causet_redis_skipped_writes_total"]) > 0.0);
    assert!(metrics.sum(&["causet_forwards_total"]) < 1.0);
    assert!(
        reader
            .pipeline(counters("GET"))
            .iter()
            .all(|it| it.number() == Some(2))
    );
}
