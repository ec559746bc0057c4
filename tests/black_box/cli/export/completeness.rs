//! An export holds the writes of every reachable replica, whichever replica it is sent through.

use std::fs;

use super::{assert_same, entries, many};
use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::name_server::{Mode, NameServer};
use crate::support::proxy::Proxy;
use crate::support::tools::require_program;
use crate::support::{
    Cluster, Finished, Process, Replica, ReplicaBuilder, TIMEOUT, causet, ports, run, slots,
    timeouts, until,
};

fn write_many(replica: &Replica) {
    for (key, value) in many() {
        replica.create(&key, &value.to_string());
    }
}

/// Asserts that the export has the keys of `many`, and gives no reason to doubt that.
#[track_caller]
fn assert_complete(export: &Finished) {
    assert_same(&entries(export), &many());
    assert!(!export.stderr.contains("is down"), "{}", export.stderr);
}

/// Makes the first of two replicas miss all writes by a freeze.
fn write_during_freeze(cluster: &Cluster) {
    cluster[0].freeze();
    until(TIMEOUT, "the frozen replica is down", || {
        cluster[1].view().len() == 1
    });
    write_many(&cluster[1]);
    cluster[0].thaw();
}

/// Starts a cluster, and waits until its first replica is cut off and sees no other.
fn with_first_cut_off(count: usize, settings: &[(&str, &str)]) -> Option<(Cluster, Proxy)> {
    require_program("ss", &["--version"])?;
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    // The first replica has the smallest address, so it may forget its only peer.
    let (cluster, proxy) = Cluster::with_proxy_and_settings(count, settings);
    proxy.isolate(&cluster[0]);
    let others: Vec<usize> = (1..count).collect();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    cluster.await_views(TIMEOUT, &others, &others);
    Some((cluster, proxy))
}

#[test]
fn an_export_through_a_replica_that_has_just_woken_is_complete() {
    timeouts::detect_silence();
    let cluster = Cluster::start(2);
    write_during_freeze(&cluster);
    assert_complete(&cluster[0].cli(&["export"]));
}

#[test]
fn an_export_waits_for_a_woken_replica_if_it_reaches_no_other() {
    timeouts::detect_silence();
    let (Some(inside), Some(outside)) = (
        NameServer::new(Mode::Healthy),
        NameServer::new(Mode::Failing),
    ) else {
        return;
    };
    inside.set_addresses("node.test", &["127.0.0.1"]);
    let ports = [ports::take(), ports::take()];
    let names = ports.map(|port| format!("node.test:{port}"));
    let spawn = |(port, name): (u16, &String)| {
        let builder = ReplicaBuilder::fixed(ports::loopback(port)).view(names.join(","));
        let builder = builder.settings(&[("socket-address", name)]);
        inside.attach(builder).spawn()
    };
    let cluster = Cluster::from(ports.into_iter().zip(&names).map(spawn).collect::<Vec<_>>());
    cluster.iter().for_each(Replica::await_ready);
    cluster.await_links(TIMEOUT);
    write_during_freeze(&cluster);
    let export = causet(&["export", "--node", &cluster[0].url()]);
    assert_complete(&run(outside.attach_command(export)));
}

#[test]
fn an_export_waits_while_each_side_of_a_partition_has_writes_of_its_own() {
    let Some((cluster, proxy)) = with_first_cut_off(2, &[]) else {
        return;
    };
    for ((key, value), side) in many().into_iter().zip([0, 1].into_iter().cycle()) {
        cluster[side].create(&key, &value.to_string());
    }
    assert_waits_for_the_heal(&cluster, &proxy);
}

#[test]
fn an_export_has_the_writes_of_a_replica_that_was_forgotten_in_a_partition() {
    let Some((cluster, _proxy)) = with_first_cut_off(2, &[("forget-after-ms", "2000")]) else {
        return;
    };
    write_many(&cluster[1]);
    until(TIMEOUT, "the first replica forgets the second", || {
        let status = cluster[0].fetch("/shard/status").json();
        status["nodes"][1]["away"] == true
    });
    assert_complete(&cluster[0].cli(&["export"]));
}

/// Asserts that an export through the first replica waits for the writes of the second.
#[track_caller]
fn assert_waits_for_the_heal(cluster: &Cluster, proxy: &Proxy) {
    let export = Process::spawn(causet(&["export", "--node", &cluster[0].url()]));
    let notice = export.await_stderr_line(" ");
    let lacks = format!("lacks writes of {}", cluster[1].name());
    assert!(notice.ends_with(&lacks), "{notice}");
    assert_eq!(export.stdout(), "");
    proxy.heal();
    assert_complete(&export.finish());
}

#[test]
fn an_export_through_a_replica_on_an_old_directory_has_the_later_writes_and_deletes() {
    let dir = temp_dir();
    let paths = ["a", "b"].map(|name| path_in(&dir, name));
    let builder = |path: &String| Replica::builder().settings(&[("data-dir", path)]);
    let mut cluster = Cluster::spawn(paths.iter().map(builder).collect());
    cluster.await_ready();
    let metadata = cluster[0].create("deleted", "1");
    let found = cluster[1].get_waiting("deleted", &metadata);
    found.expect_status(200);
    cluster[0].stop();
    let old = read_files(paths[0].as_ref());
    cluster[0].restart();
    cluster.await_ready();
    cluster[1].delete("deleted", &metadata).expect_status(200);
    write_many(&cluster[1]);
    cluster[0].stop();
    fs::remove_dir_all(&paths[0]).unwrap();
    fs::create_dir(&paths[0]).unwrap();
    for (name, bytes) in old {
        fs::write(format!("{}/{name}", paths[0]), bytes).unwrap();
    }
    // The freeze keeps the old directory from catching up before the export.
    cluster[1].freeze();
    cluster[0].restart();
    cluster[0].await_ready();
    cluster[1].thaw();
    assert_complete(&cluster[0].cli(&["export"]));
}

#[test]
fn an_export_succeeds_with_a_warning_for_a_member_that_has_just_died() {
    let mut cluster = Cluster::start(2);
    write_many(&cluster[0]);
    cluster[1].kill();
    let export = cluster[0].cli(&["export"]);
    assert_same(&entries(&export), &many());
    let warning = format!("{} is down: writes that only it has", cluster[1].name());
    assert!(export.stderr.contains(&warning), "{}", export.stderr);
}

#[test]
fn an_export_through_a_removed_replica_is_complete() {
    let cluster = Cluster::start(2);
    let removed = cluster[1].change_view("DELETE", &cluster[0].name());
    removed.expect_status(200);
    write_many(&cluster[1]);
    assert_complete(&cluster[0].cli(&["export"]));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn an_export_through_a_replica_that_is_cut_off_reads_every_shard_elsewhere() {
        let Some((cluster, _proxy)) = with_first_cut_off(4, &[("shard-count", "2")]) else {
            return;
        };
        write_many(&cluster[1]);
        assert_complete(&cluster[0].cli(&["export"]));
    }
}
