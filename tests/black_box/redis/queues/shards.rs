//! Two sites that each have one owner of each shard, while one of east's owners goes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::HOMES;
use crate::support::proxy::Proxy;
use crate::support::redis::{self, Client};
use crate::support::{Cluster, TIMEOUT, timeouts, until};

const KEYS: usize = 12;

/// Returns the cluster, its proxy, and east's nodes beginning with its home.
fn two_sharded_sites() -> (Cluster, Proxy, [usize; 2]) {
    timeouts::detect_silence();
    // The default wait of a stop for its peers, and a link that withholds writes for longer.
    let settings = [
        ("shard-count", "2"),
        ("flush-ms", "1000"),
        ("settle-ms", "5000"),
    ];
    let nodes = ["east", "east", "west", "west"];
    let (cluster, proxy) = Cluster::behind_proxy(nodes.map(|it| {
        redis::site_node(it, HOMES)
            .settings(&settings)
            .settings(&[("zone", it)])
    }));
    redis::await_home_among(&cluster, &[2, 3], "site");
    let home = redis::await_home_among(&cluster, &[0, 1], "site");
    (cluster, proxy, [home, 1 - home])
}

fn count_and_pop(client: &mut Client, round: usize) {
    for key in 0..KEYS {
        client.expect(&format!("INCR count{key}"), &round.to_string());
        client.expect(
            &format!("BLPOP jobs{key} 0"),
            &format!("[jobs{key} {round}]"),
        );
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_stop_of_a_sites_only_owner_just_after_a_heal_repeats_no_count_and_no_job() {
    let (mut cluster, proxy, [home, owner]) = two_sharded_sites();
    let mut client = Client::of(&cluster[home]).select(2);
    client.run_all((0..KEYS).map(|it| format!("RPUSH jobs{it} 1 2 3")));
    count_and_pop(&mut client, 1);
    cluster.await_convergence(TIMEOUT);
    proxy.cut_off(&[&cluster[0], &cluster[1]]);
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    count_and_pop(&mut client, 2);
    proxy.heal();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1, 2, 3]);
    cluster[owner].terminate();
    assert!(cluster[owner].await_exit(4 * TIMEOUT).success());
    count_and_pop(&mut client, 3);
}

#[test]
fn reads_at_another_sites_owner_see_no_half_of_its_scripts() {
    const SCRIPT: &str = "redis.call('DEL', KEYS[1]) redis.call('HSET', KEYS[1], 'a', 1) \
                          redis.call('HSET', KEYS[1], 'b', 1)";
    let (mut cluster, _proxy, [home, owner]) = two_sharded_sites();
    let mut writer = Client::of(&cluster[2]);
    let mut write_all = move || {
        for key in 0..KEYS {
            assert_eq!(
                writer.eval(SCRIPT, &format!("1 hash{key}")).to_string(),
                "nil"
            );
        }
    };
    write_all();
    cluster.await_convergence(TIMEOUT);
    cluster[owner].stop();
    let mut reader = Client::of(&cluster[home]);
    until(TIMEOUT, "east reads all keys", || {
        (0..KEYS).all(|it| reader.call(&format!("HLEN hash{it}")).number() == Some(2))
    });
    let is_over = AtomicBool::new(false);
    let replies = thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                write_all();
            }
        });
        let mut replies = Vec::new();
        for key in (0..KEYS).cycle().take(30 * KEYS) {
            let count = format!("HLEN hash{key}");
            replies.push(reader.call(&count).number());
            replies.push(
                reader
                    .call(&format!("HGETALL hash{key}"))
                    .items()
                    .len()
                    .try_into()
                    .ok()
                    .map(|it: i64| it / 2),
            );
            replies.extend(
                reader
                    .pipeline([&count; 3])
                    .iter()
                    .map(redis::Reply::number),
            );
        }
        is_over.store(true, Ordering::Relaxed);
        replies
    });
    assert_eq!(replies.iter().filter(|it| **it != Some(2)).count(), 0);
}
