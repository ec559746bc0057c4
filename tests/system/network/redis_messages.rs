//! A message waits for the owner at which its subscriber reads, and not for just any owner.

use std::time::Duration;

use crate::rigs::wan::{Path, Wan};
use crate::support::redis::{Client, await_home_among};
use crate::support::waiting::{always, now};
use crate::support::{Cluster, TIMEOUT, timeouts, until};

#[test]
fn a_message_waits_for_a_near_owner_that_has_lost_its_link_to_the_writer() {
    let [far, near] = [80, 1].map(Path::round_trip_ms);
    let Some(wan) = Wan::new(&[(0, 1, far), (0, 2, far), (1, 2, near)]) else {
        return;
    };
    timeouts::detect_silence();
    let nodes = [(0, "east"), (0, "east"), (1, "west"), (2, "west")].map(|(region, site)| {
        let settings = [("zone", site), ("redis-site", site), ("shard-count", "2")];
        wan.redis_node(region).settings(&settings)
    });
    let cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    let [east, west] = [[0, 1], [2, 3]].map(|it| await_home_among(&cluster, &it, "site"));
    let [mut publisher, mut listener, mut reader] =
        [east, west, west].map(|it| Client::of(&cluster[it]));
    listener.run_all(["SUBSCRIBE news"]);
    wan.break_path(0, if west == 2 { 2 } else { 1 });
    until(TIMEOUT, "the link breaks", || {
        cluster[east].steady_links() == 2
    });
    let keys = ["a", "b", "c", "d", "e", "f", "g", "h"];
    publisher.run_all(keys.map(|it| format!("SET {it} 1")));
    publisher.run_all(["PUBLISH news written"]);
    always(now(), Duration::from_secs(2), || {
        assert!(!listener.has_input());
    });
    wan.heal();
    // After a long wait, the node closes the subscriber instead. Either follows the writes.
    drop(listener.receive());
    reader.expect(&format!("EXISTS {}", keys.join(" ")), "8");
}
