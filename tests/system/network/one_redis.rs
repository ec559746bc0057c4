//! A protected region is linearizable through each kind of single failure.

use std::fs;
use std::time::Duration;

use crate::rigs::wan::{Path, Wan};
use crate::support::faulty_disk::{Fault, FaultyDisk};
use crate::support::histories::{QUEUES, assert_linearizable};
use crate::support::waiting::sleep;
use crate::support::{Cluster, slots};

const EAST: [&str; 3] = ["east"; 3];

/// Three nodes, each with a namespace and a disk of its own.
struct Machines {
    cluster: Cluster,
    disks: Vec<FaultyDisk>,
    wan: Wan,
}

impl Machines {
    /// Starts a node in each of `sites`, which are 70 ms apart.
    fn start(sites: [&str; 3]) -> Option<Self> {
        // A starved machine would be a second failure.
        slots::MACHINE.take_all_slots();
        let disks: Vec<_> = (0..3).map(|_| FaultyDisk::new()).collect::<Option<_>>()?;
        let paths = [(0, 1), (0, 2), (1, 2)].map(|(one, other)| {
            let round_trip_ms = if sites[one] == sites[other] { 0 } else { 70 };
            (one, other, Path::round_trip_ms(round_trip_ms))
        });
        let wan = Wan::new(&paths)?;
        let node = |it: usize| {
            let builder = disks[it].holding(wan.redis_node(it)).settings(QUEUES);
            builder.settings(&[("redis-site", sites[it])])
        };
        let cluster = Cluster::spawn((0..3).map(node).collect());
        Some(Self {
            cluster,
            disks,
            wan,
        })
    }
}

/// Lets a failure last until another node can have become the home.
fn outlast_a_lease() {
    sleep(Duration::from_secs(3));
}

#[test]
fn a_region_of_three_is_one_redis_through_the_crash_of_a_node() {
    let Some(mut machines) = Machines::start(EAST) else {
        return;
    };
    assert_linearizable(&mut machines.cluster, 3, |cluster, recorder| {
        for (failure, offset) in [("crash", 0), ("crash of a peer", 1), ("lost disk", 0)] {
            let node = (recorder.prepare(cluster, failure) + offset) % 3;
            cluster[node].kill();
            if failure == "lost disk" {
                fs::remove_dir_all(machines.disks[node].data_dir()).unwrap();
            }
            outlast_a_lease();
            cluster[node].rejoin();
        }
    });
}

#[test]
fn a_region_of_three_is_one_redis_through_a_freeze_and_a_planned_stop() {
    let Some(mut machines) = Machines::start(EAST) else {
        return;
    };
    assert_linearizable(&mut machines.cluster, 3, |cluster, recorder| {
        let home = recorder.prepare(cluster, "freeze");
        cluster[home].freeze();
        outlast_a_lease();
        cluster[home].thaw();

        let home = recorder.prepare(cluster, "planned stop");
        cluster[home].stop();
        cluster[home].rejoin();
    });
}

#[test]
fn a_region_of_three_is_one_redis_through_the_failure_of_a_disk() {
    let Some(mut machines) = Machines::start(EAST) else {
        return;
    };
    assert_linearizable(&mut machines.cluster, 3, |cluster, recorder| {
        for fault in [Fault::SyncIsSlow, Fault::SyncHangs, Fault::QuotaExceeded] {
            let disk = &machines.disks[recorder.prepare(cluster, &format!("{fault:?}"))];
            disk.begin(fault);
            outlast_a_lease();
            disk.end(fault);
        }
    });
}

#[test]
fn a_region_of_three_is_one_redis_through_the_failure_of_a_link() {
    let Some(mut machines) = Machines::start(EAST) else {
        return;
    };
    // Each direction counts its nodes from the home.
    let failures = [
        ("broken link", &[[0, 1], [1, 0]][..]),
        ("one-way link from the home", &[[0, 1]]),
        ("one-way link to the home", &[[1, 0]]),
    ];
    assert_survives_cuts(&mut machines, &failures);
}

#[test]
fn a_region_of_three_is_one_redis_through_a_slow_link() {
    let Some(mut machines) = Machines::start(EAST) else {
        return;
    };
    assert_linearizable(&mut machines.cluster, 3, |cluster, recorder| {
        // These round trips are below a voter's allowed lag, above it, and above the lease.
        for one_way in [150, 400, 900].map(Duration::from_millis) {
            let home = recorder.prepare(cluster, &format!("link with a delay of {one_way:?}"));
            machines.wan.delay_path(home, (home + 1) % 3, one_way);
            outlast_a_lease();
            machines.wan.heal();
        }
    });
}

#[test]
fn a_region_of_three_is_one_redis_through_the_isolation_of_a_node() {
    let Some(mut machines) = Machines::start(EAST) else {
        return;
    };
    let failures = [
        ("isolated home", &[[0, 1], [1, 0], [0, 2], [2, 0]][..]),
        ("isolated peer", &[[1, 0], [0, 1], [1, 2], [2, 1]]),
        ("deaf home", &[[1, 0], [2, 0]]),
        ("mute home", &[[0, 1], [0, 2]]),
    ];
    assert_survives_cuts(&mut machines, &failures);
}

#[track_caller]
fn assert_survives_cuts(machines: &mut Machines, failures: &[(&str, &[[usize; 2]])]) {
    assert_linearizable(&mut machines.cluster, 3, |cluster, recorder| {
        for (failure, directions) in failures {
            let home = recorder.prepare(cluster, failure);
            let directions = directions.iter().map(|it| it.map(|end| (home + end) % 3));
            machines.wan.break_directions(directions);
            outlast_a_lease();
            machines.wan.heal();
        }
    });
}

#[test]
fn a_home_that_is_isolated_shortly_before_it_dies_loses_no_acknowledged_write() {
    let Some(mut machines) = Machines::start(EAST) else {
        return;
    };
    assert_linearizable(&mut machines.cluster, 3, |cluster, recorder| {
        let home = recorder.prepare(cluster, "isolation and crash");
        machines.wan.partition(home);
        sleep(Duration::from_millis(500));
        cluster[home].kill();
        outlast_a_lease();
        machines.wan.heal();
        cluster[home].rejoin();
    });
}

#[test]
fn a_region_of_two_with_a_witness_is_one_redis_through_each_lost_contact() {
    let Some(mut machines) = Machines::start(["east", "east", "west"]) else {
        return;
    };
    let wan = &machines.wan;
    assert_linearizable(&mut machines.cluster, 2, |cluster, recorder| {
        recorder.prepare(cluster, "cut between the regions");
        wan.partition(2);
        outlast_a_lease();
        wan.heal();

        recorder.prepare(cluster, "loss of the other region");
        cluster[2].kill();
        outlast_a_lease();
        cluster[2].rejoin();

        wan.partition(recorder.prepare(cluster, "isolated home"));
        outlast_a_lease();
        wan.heal();
    });
}
