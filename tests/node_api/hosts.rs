//! Ours: replicas are known by host names, too.

use serde_json::json;

use super::shards::{members, shard_of_node};
use crate::support::{Metadata, Replica, ReplicaBuilder, Request, TIMEOUT, eventually};

/// What peers call a replica by that is to be started.
fn name(launch: &ReplicaBuilder) -> String {
    format!("localhost:{}", launch.address().port())
}

/// Has it go by that name.
fn named(launch: ReplicaBuilder) -> ReplicaBuilder {
    let name = name(&launch);
    launch.settings(&[("socket-address", &name)])
}

/// Replicas that know each other by name alone, and their names as views show them.
fn cluster(count: usize, settings: &[(&str, &str)]) -> (Vec<Replica>, Vec<String>) {
    let launches: Vec<ReplicaBuilder> = (0..count).map(|_| Replica::builder()).collect();
    let mut ports: Vec<u16> = launches.iter().map(|it| it.address().port()).collect();
    ports.sort_unstable();
    let names: Vec<String> = ports.iter().map(|it| format!("localhost:{it}")).collect();
    let start = |launch: ReplicaBuilder| named(launch).view(names.join(",")).settings(settings);
    let replicas: Vec<Replica> = launches.into_iter().map(|it| start(it).spawn()).collect();
    replicas.iter().for_each(Replica::await_ready);
    await_views(&replicas.iter().collect::<Vec<_>>(), &names);
    (replicas, names)
}

/// Waits until all see exactly these.
#[track_caller]
fn await_views(replicas: &[&Replica], names: &[String]) {
    eventually(TIMEOUT, &format!("all see exactly {names:?}"), || {
        let views: Vec<_> = replicas.iter().map(|replica| replica.view()).collect();
        let all = views.iter().all(|view| view == names);
        all.then_some(()).ok_or(views)
    });
}

#[test]
fn replicas_that_know_each_other_by_name_share_what_they_have() {
    let (replicas, _) = cluster(2, &[]);
    let mut v = Metadata::none();
    for n in 0..10 {
        let (one, other) = (&replicas[n % 2], &replicas[1 - n % 2]);
        let key = format!("k{n}");
        v = one
            .put(&key, "1", &v)
            .expect_result(201, "created")
            .metadata();
        v = other
            .get_waiting(&key, &v)
            .expect_result(200, "found")
            .metadata();
    }
    let deleted = replicas[0].delete("k0", &v).expect_status(200).metadata();
    replicas[1].get_waiting("k0", &deleted).expect_status(404);
}

#[test]
fn names_are_shown_as_they_were_given_but_in_lower_case() {
    let launches = [Replica::builder(), Replica::builder()];
    let ports = launches.each_ref().map(|it| it.address().port());
    let view = ports.map(|port| format!("LocalHost:{port}")).join(",");
    let replicas = launches.map(|launch| {
        let own = format!("LOCALHOST:{}", launch.address().port());
        let launch = launch.settings(&[("socket-address", &own)]);
        launch.view(view.clone()).start()
    });
    let mut ports = ports;
    ports.sort_unstable();
    await_views(
        &replicas.each_ref(),
        &ports.map(|port| format!("localhost:{port}")),
    );
}

#[test]
fn a_replica_is_added_deleted_and_added_again_by_its_name() {
    let launches = [Replica::builder(), Replica::builder()];
    let mut names = launches.each_ref().map(name);
    let second = names[1].clone();
    let replicas = launches.map(|launch| named(launch).start());
    // Ports have five digits here.
    names.sort_unstable();
    let v = replicas[1]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let ask = |method: &str, name: &str| replicas[0].change_view(method, name);
    ask("PUT", &second).expect_result(201, "added");
    let loud = second.to_uppercase();
    ask("PUT", &loud).expect_result(200, "already present");
    await_views(&replicas.each_ref(), &names);
    replicas[0].get_waiting("k", &v).expect_result(200, "found");
    ask("DELETE", &loud).expect_result(200, "deleted");
    assert!(!replicas[0].view().contains(&second));
    eventually(TIMEOUT, "it knows that it is out", || {
        replicas[1].get("k", &Metadata::none()).check_status(503)
    });
    ask("PUT", &second).expect_result(201, "added");
    await_views(&replicas.each_ref(), &names);
    replicas[1].await_ready();
}

#[test]
fn a_replica_with_a_name_and_one_with_an_ip_address_share_what_they_have() {
    let by_ip = Replica::start();
    let by_name = Replica::builder();
    let names = [by_ip.name(), name(&by_name)];
    let by_name = named(by_name).view(by_ip.name()).start();
    await_views(&[&by_ip, &by_name], &names);
    let v = by_ip
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let v = by_name.get_waiting("k", &v).expect_status(200).metadata();
    let v = by_name.put("k", "2", &v).expect_status(200).metadata();
    let found = by_ip.get_waiting("k", &v).expect_status(200);
    assert_eq!(found.member("value").unwrap(), "2");
}

#[test]
fn shards_have_members_with_names_and_take_another_one_by_its_name() {
    let (replicas, names) = cluster(4, &[("shard-count", "2")]);
    for (shard, place) in [("s0", 0), ("s1", 1)] {
        let dealt: Vec<&String> = names.iter().skip(place).step_by(2).collect();
        let told = members(&replicas[0], shard).expect_status(200).json();
        assert_eq!(told, json!({"shard-members": dealt}));
    }
    let mut v = Metadata::none();
    for n in 0..12 {
        let key = format!("k{n}");
        // Half of them are kept by others than the one that is asked.
        v = replicas[n % 4]
            .put(&key, "1", &v)
            .expect_status(201)
            .metadata();
        v = replicas[(n + 1) % 4]
            .get_waiting(&key, &v)
            .expect_status(200)
            .metadata();
    }
    let newcomer = Replica::builder();
    let added = name(&newcomer);
    let newcomer = named(newcomer).view(names.join(",")).start();
    let body = json!({ "socket-address": added }).to_string();
    let add = Request::new("PUT", "/shard/add-member/s1").body(body);
    eventually(TIMEOUT, "the newcomer is in the view", || {
        replicas[0].request(&add).check_status(200)
    })
    .expect_result(200, "node added to shard");
    assert_eq!(shard_of_node(&newcomer), "s1");
    newcomer.get_waiting("k0", &v).expect_result(200, "found");
}
