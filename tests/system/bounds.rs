//! Each time bound of contract §3, once on a real clock and at default settings.
//!
//! `tests/simulation/bounds.rs` checks the same bounds exactly. These tests show that processes and
//! sockets add little to them, and fail on a machine that stalls.

mod waiting;

use std::time::{Duration, Instant};

use crate::support::waiting::{now, pause};
use crate::support::{Cluster, Replica, Request, TIMEOUT, ports, requests, slots, timeouts};

/// The time limit for a replica to appear in all views and to catch up after it starts.
const START_BOUND: Duration = Duration::from_secs(3);
/// The time limit for an unreachable replica to leave all views.
const DETECTION_BOUND: Duration = Duration::from_secs(5);
/// The time limit for replicas to converge after a partition heals.
const CONVERGENCE_BOUND: Duration = Duration::from_secs(5);
/// The time that a test allows beyond a fixed wait, to start a process and to poll it.
const SLACK: Duration = Duration::from_secs(1);

/// Polls until `check` succeeds, and returns the time since `start`. Panics if that time exceeds
/// `bound`. Unlike `eventually`, it does not accept a late success.
#[track_caller]
fn within(
    start: Instant,
    bound: Duration,
    mut check: impl FnMut() -> Result<(), String>,
) -> Duration {
    loop {
        let result = check();
        let elapsed = start.elapsed();
        match result {
            Ok(()) if elapsed <= bound => return elapsed,
            Ok(()) => panic!("took {elapsed:?}, but the bound is {bound:?}"),
            Err(error) => assert!(elapsed < bound, "not within {bound:?}: {error}"),
        }
        pause();
    }
}

/// Gives the calling test the default timeouts, and keeps all other tests waiting until it ends.
pub(crate) fn measure_alone() {
    slots::MACHINE.take_all_slots();
    timeouts::use_defaults();
}

/// Succeeds if the view of each of the `observers` is exactly `members`.
fn check_views(cluster: &Cluster, observers: &[usize], members: &[usize]) -> Result<(), String> {
    observers.iter().try_for_each(|&node| {
        let view = cluster[node].view();
        let is_expected = view == cluster.names_of(members);
        is_expected.ok_or(format!("node {node} sees {view:?}"))
    })
}

/// Succeeds if the replica listens and responds to `request` with 200.
fn check_serves(replica: &Replica, request: &Request) -> Result<(), String> {
    let response = replica.try_request(request).map_err(|it| it.to_string())?;
    let served = response.check_status(200);
    served.map(drop).map_err(|other| format!("{other:?}"))
}

#[test]
fn a_write_reaches_the_others_at_once_and_not_on_a_timer() {
    /// A fifth of the time between two heartbeats.
    const MEDIAN_BOUND: Duration = Duration::from_millis(50);
    measure_alone();
    let cluster = Cluster::start(2);
    let mut delays: Vec<Duration> = (0..21)
        .map(|round| {
            let key = format!("k{round}");
            let metadata = cluster[0].create(&key, "1");
            let written = now();
            cluster[1].get_waiting(&key, &metadata).expect_status(200);
            written.elapsed()
        })
        .collect();
    delays.sort_unstable();
    assert!(delays[10] < MEDIAN_BOUND, "{delays:?}");
}

#[test]
fn all_views_are_full_within_three_seconds_of_the_last_start() {
    measure_alone();
    let cluster = Cluster::spawn((0..3).map(|_| Replica::builder()).collect());
    within(now(), START_BOUND, || {
        for replica in cluster.iter() {
            check_serves(replica, &Request::new("GET", "/ready"))?;
            // A view is full before the first contact with the peers.
            if replica.steady_links() < 2 {
                return Err(format!("{} lacks a link", replica.name()));
            }
        }
        check_views(&cluster, &[0, 1, 2], &[0, 1, 2])
    });
}

#[test]
fn full_views_stay_full_and_drop_a_member_that_never_starts_after_ten_seconds() {
    const GRACE: Duration = Duration::from_secs(10);
    measure_alone();
    let absent = ports::unused_address();
    let builders = [Replica::builder(), Replica::builder()];
    let names = builders.each_ref().map(|it| it.address().to_string());
    let view = format!("{},{absent}", names.join(","));
    let started = now();
    let replicas = builders.map(|builder| builder.view(&view).spawn());
    replicas.iter().for_each(Replica::await_ready);
    within(started, GRACE + SLACK, || {
        let views = replicas.each_ref().map(Replica::view);
        let is_over = started.elapsed() >= GRACE;
        for view in &views {
            assert!(names.iter().all(|name| view.contains(name)), "{view:?}");
            assert!(view.contains(&absent) || is_over, "{:?}", started.elapsed());
        }
        let is_dropped = views.iter().all(|view| !view.contains(&absent));
        is_dropped.ok_or(format!("{views:?}"))
    });
}

#[test]
fn a_killed_or_partitioned_replica_is_gone_from_all_views_within_five_seconds() {
    measure_alone();
    let (mut cluster, proxy) = Cluster::with_proxy(3);
    cluster[2].kill();
    within(now(), DETECTION_BOUND, || {
        check_views(&cluster, &[0, 1], &[0, 1])
    });
    proxy.partition();
    within(now(), DETECTION_BOUND, || {
        check_views(&cluster, &[0], &[0])?;
        check_views(&cluster, &[1], &[1])
    });
}

#[test]
fn a_restarted_replica_is_in_all_views_and_caught_up_within_three_seconds() {
    measure_alone();
    let mut cluster = Cluster::start(3);
    cluster[2].kill();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    let get = requests::get("k", &cluster[0].create("k", "1"));
    cluster[2].restart();
    within(now(), START_BOUND, || {
        check_serves(&cluster[2], &get)?;
        check_views(&cluster, &[0, 1, 2], &[0, 1, 2])
    });
}

#[test]
fn after_a_partition_heals_no_data_flows_at_first_and_replicas_converge_in_five_seconds() {
    const SETTLING: Duration = Duration::from_millis(2_500);
    measure_alone();
    let (cluster, proxy) = Cluster::with_proxy(2);
    let old = cluster[0].create("k", "1");
    cluster[1].get_waiting("k", &old).expect_status(200);
    proxy.partition();
    // The views change after 1.5 s, so the partition counts as long.
    cluster.await_separation();
    let missed = cluster[0].put("k", "2", &old).expect_status(200).metadata();
    let healed = now();
    proxy.heal();
    let fresh = cluster[0].put("fresh", "1", &missed);
    let fresh = fresh.expect_status(201).metadata();

    within(healed, SETTLING, || check_views(&cluster, &[0, 1], &[0, 1]));
    within(healed, CONVERGENCE_BOUND, || {
        let statuses = [&missed, &fresh].map(|needed| cluster[1].get("k", needed).status);
        let found = cluster[1].get("k", &old).expect_result(200, "found");
        let value = found.member("value").unwrap();
        if healed.elapsed() < SETTLING {
            assert_eq!((statuses, value.as_str()), ([503; 2], "1"));
        }
        let has_arrived = statuses == [200; 2] && value == "2";
        let has_converged =
            has_arrived && cluster[0].digest()["hash"] == cluster[1].digest()["hash"];
        has_converged.ok_or(format!("{statuses:?}, {value}"))
    });
}

#[test]
fn an_empty_replica_waits_half_a_second_for_an_absent_peer_and_three_for_a_silent_one() {
    measure_alone();
    let silent = Replica::start();
    silent.freeze();
    for (peer, wait) in [
        (ports::unused_address(), Duration::from_millis(500)),
        (silent.name(), Duration::from_secs(3)),
    ] {
        let builder = Replica::builder().view(peer);
        let started = now();
        let replica = builder.spawn();
        let took = within(started, wait + SLACK, || {
            check_serves(&replica, &Request::new("GET", "/ready"))
        });
        assert!(took >= wait, "ready after {took:?}");
    }
}

#[test]
fn a_replica_stops_within_two_seconds_although_a_peer_is_silent() {
    const STOP_BOUND: Duration = Duration::from_secs(2);
    measure_alone();
    let mut cluster = Cluster::start(2);
    let mut idle = cluster[0].connect();
    idle.request(&Request::new("GET", "/view"))
        .unwrap()
        .expect_status(200);
    cluster[1].freeze();
    cluster[0].create("k", "1");
    let terminated = now();
    cluster[0].stop();
    assert!(
        terminated.elapsed() <= STOP_BOUND,
        "{:?}",
        terminated.elapsed()
    );
}
