//! Expiry after an isolated node with a wrong clock has taken a write (protocol §15).

use crate::support::fake_clock::FakeClock;
use crate::support::metadata::timestamp_in;
use crate::support::outages::await_problem;
use crate::support::proxy::Proxy;
use crate::support::requests::batch_get;
use crate::support::timeouts::detect_silence;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, until};

/// Cuts off the last replica, and has it take a write while its clock is `seconds` ahead. Then
/// corrects the clock, and lets the write spread.
fn write_from_the_future(cluster: &Cluster, proxy: &Proxy, clock: &FakeClock, seconds: u32) {
    proxy.isolate(&cluster[2]);
    cluster.await_views(TIMEOUT, &[2], &[2]);
    clock.set_offset(seconds.into());
    until(TIMEOUT, "a write is dated ahead", || {
        let response = cluster[2].put("far", "0", &Metadata::none());
        let ahead = timestamp_in(u64::from(seconds) * 900);
        response.status < 300 && response.metadata().timestamp() > ahead
    });
    clock.set_offset(0);
    proxy.heal();
    until(TIMEOUT, "the write has spread", || {
        cluster[0].get("far", &Metadata::none()).status == 200
    });
}

#[test]
fn a_snapshot_shows_no_value_beside_the_effect_of_its_expiry() {
    let Some((skewed, wrong)) = FakeClock::new().zip(FakeClock::new()) else {
        return;
    };
    detect_silence();
    let nodes = [
        Replica::builder(),
        skewed.attach(Replica::builder()),
        wrong.attach(Replica::builder()),
    ];
    let (cluster, proxy) = Cluster::behind_proxy(nodes);
    let none = Metadata::none();
    let written = cluster[0].put("lock", r#"1,"ttl":44"#, &none).metadata();
    skewed.set_offset(45);
    until(
        TIMEOUT,
        "the value has expired at the skewed replica",
        || cluster[1].get_waiting("lock", &written).status == 404,
    );
    let expired = cluster[1].get("lock", &written).metadata();
    let effect = cluster[1].put("effect", "2", &expired).metadata();
    cluster[0].get_waiting("effect", &effect).expect_status(200);
    write_from_the_future(&cluster, &proxy, &wrong, 86_400);

    let snapshot = cluster[0]
        .request(&batch_get(&["effect", "lock"], &none))
        .json();
    let results = [0, 1].map(|index| &snapshot["results"][index]["result"]);
    assert_eq!(results, ["found", "absent"]);
}

#[test]
fn the_status_says_that_timestamps_are_ahead_while_values_may_expire_early() {
    let Some(clock) = FakeClock::new() else {
        return;
    };
    detect_silence();
    let nodes = [
        Replica::builder(),
        Replica::builder(),
        clock.attach(Replica::builder()),
    ];
    let (cluster, proxy) = Cluster::behind_proxy(nodes);
    write_from_the_future(&cluster, &proxy, &clock, 130);
    await_problem(&cluster[0], &["timestamps are", "expire early"]);
}
