//! A region is cut off for so long that the others forget it.

use crate::rigs::wan::{Path, Wan};
use crate::support::contents::{Contents, assert_absent, await_settled};
use crate::support::outages::{
    await_cut, await_well, forget_decisions, put_session, start, stored, until_slowly,
};
use crate::support::{Metadata, TIMEOUT, run, timeouts};

const MAJORITY: [usize; 4] = [0, 1, 2, 3];

#[test]
fn deletes_outlive_the_expiries_that_make_the_majority_forget_a_region() {
    let pairs = [(0, 1), (0, 2), (1, 2)].map(|(a, b)| (a, b, Path::round_trip_ms(0)));
    let Some(wan) = Wan::new(&pairs) else {
        return;
    };
    timeouts::detect_silence();
    let nodes = (0..6).map(|node| wan.replica(node / 2).settings(&[("tombstones-max", "100")]));
    let cluster = start(nodes, &["east", "east", "west", "west", "south", "south"]);
    let node = &cluster[0];
    let fresh = Metadata::none();
    let keys: Vec<String> = (0..20).map(|n| format!("key{n}")).collect();
    for key in &keys {
        node.create(key, "1");
    }
    cluster.await_convergence(TIMEOUT);

    wan.partition(2);
    await_cut(&cluster, &MAJORITY);
    cluster.await_views(TIMEOUT, &[4, 5], &[4, 5]);
    for key in &keys {
        cluster[4].put(key, "2", &fresh).expect_status(200);
    }
    let delete_then_expire = |keys: &[String], sessions: std::ops::Range<u64>| {
        for key in keys {
            node.delete(key, &fresh).expect_status(200);
        }
        for session in sessions {
            node.request(&put_session(session, 1)).expect_status(201);
        }
    };
    delete_then_expire(&keys[..10], 0..400);
    until_slowly("the region is forgotten", || {
        forget_decisions(&cluster, &MAJORITY) >= 2.0
    });
    delete_then_expire(&keys[10..], 400..480);
    until_slowly("the expiries after the last delete are collected", || {
        let mut majority = cluster.iter().take(MAJORITY.len());
        majority.all(|node| stored(node, "keys") == 0 && stored(node, "tombstones") <= 20)
    });
    // Unlike this test, the operator's machine cannot reach the region.
    let status = run(wan.launch(0, node.cli_command(&["status"])));

    wan.heal();
    await_settled(&cluster, &Contents::new());
    assert_absent(&cluster[4], &keys, &fresh);
    await_well(node);
    let status = status.expect_code(1).stdout;
    assert!(
        status.lines().next().unwrap().contains("zone south"),
        "{status}"
    );
    until_slowly("the deletes are collected after the return", || {
        cluster.iter().all(|node| stored(node, "tombstones") == 0)
    });
}
