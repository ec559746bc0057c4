//! Host names as replica addresses (contract §1 and §3).

use serde_json::json;

use super::removal::await_removed;
use crate::support::shards::{members, shard_of_node};
use crate::support::{Metadata, Replica, ReplicaBuilder, Request, TIMEOUT, eventually, until};

/// Returns the replica's address as `localhost:PORT`.
fn name(builder: &ReplicaBuilder) -> String {
    format!("localhost:{}", builder.address().port())
}

/// Makes the replica advertise the address `localhost:PORT` in place of its IP address.
fn named(builder: ReplicaBuilder) -> ReplicaBuilder {
    let name = name(&builder);
    builder.settings(&[("socket-address", &name)])
}

/// Starts replicas that know each other only by host name. Returns the replicas and their
/// addresses. The addresses are sorted as in a view.
fn cluster(count: usize, settings: &[(&str, &str)]) -> (Vec<Replica>, Vec<String>) {
    let builders: Vec<ReplicaBuilder> = (0..count).map(|_| Replica::builder()).collect();
    let mut ports: Vec<u16> = builders.iter().map(|it| it.address().port()).collect();
    ports.sort_unstable();
    let names: Vec<String> = ports.iter().map(|it| format!("localhost:{it}")).collect();
    let start = |builder: ReplicaBuilder| named(builder).view(names.join(",")).settings(settings);
    let replicas: Vec<Replica> = builders.into_iter().map(|it| start(it).spawn()).collect();
    replicas.iter().for_each(Replica::await_ready);
    await_views(&replicas.iter().collect::<Vec<_>>(), &names);

    for replica in &replicas {
        await_links(replica, count - 1);
    }
    (replicas, names)
}

#[track_caller]
fn await_links(replica: &Replica, count: usize) {
    until(TIMEOUT, "the links are steady", || {
        replica.steady_links() == count
    });
}

/// Waits until the view of each replica is exactly `names`.
#[track_caller]
fn await_views(replicas: &[&Replica], names: &[String]) {
    eventually(TIMEOUT, &format!("all views are {names:?}"), || {
        let views: Vec<_> = replicas.iter().map(|replica| replica.view()).collect();
        let all = views.iter().all(|view| view == names);
        all.ok_or(views)
    });
}

#[test]
fn replicas_that_know_each_other_by_name_replicate() {
    let (replicas, _) = cluster(2, &[]);
    let mut metadata = Metadata::none();
    for n in 0..10 {
        let one = &replicas[n % 2];
        let other = &replicas[1 - n % 2];
        let key = format!("k{n}");
        metadata = one
            .put(&key, "1", &metadata)
            .expect_result(201, "created")
            .metadata();
        metadata = other
            .get_waiting(&key, &metadata)
            .expect_result(200, "found")
            .metadata();
    }
    let deleted = replicas[0]
        .delete("k0", &metadata)
        .expect_status(200)
        .metadata();
    replicas[1].get_waiting("k0", &deleted).expect_status(404);
}

#[test]
fn views_show_names_in_lower_case() {
    let builders = [Replica::builder(), Replica::builder()];
    let ports = builders.each_ref().map(|it| it.address().port());
    let view = ports.map(|port| format!("LocalHost:{port}")).join(",");
    let replicas = builders.map(|builder| {
        let own = format!("LOCALHOST:{}", builder.address().port());
        let builder = builder.settings(&[("socket-address", &own)]);
        builder.view(view.clone()).start()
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
    let builders = [Replica::builder(), Replica::builder()];
    let mut names = builders.each_ref().map(name);
    let second = names[1].clone();
    let replicas = builders.map(|builder| named(builder).start());
    // All test ports have five digits, so sorting as text gives the order of the view.
    names.sort_unstable();
    let metadata = replicas[1].create("k", "1");
    let send = |method: &str, name: &str| replicas[0].change_view(method, name);
    send("PUT", &second).expect_result(201, "added");
    let upper_case = second.to_uppercase();
    send("PUT", &upper_case).expect_result(200, "already present");
    await_views(&replicas.each_ref(), &names);
    replicas[0]
        .get_waiting("k", &metadata)
        .expect_result(200, "found");
    send("DELETE", &upper_case).expect_result(200, "deleted");
    assert!(!replicas[0].view().contains(&second));
    await_removed(&replicas[1]);
    send("PUT", &second).expect_result(201, "added");
    await_views(&replicas.each_ref(), &names);
    replicas[1].await_ready();
}

#[test]
fn a_replica_with_a_name_and_one_with_an_ip_address_replicate() {
    let by_ip = Replica::start();
    let by_name = Replica::builder();
    let names = [by_ip.name(), name(&by_name)];
    let by_name = named(by_name).view(by_ip.name()).joining().start();
    await_views(&[&by_ip, &by_name], &names);
    let metadata = by_ip.create("k", "1");
    let metadata = by_name
        .get_waiting("k", &metadata)
        .expect_status(200)
        .metadata();
    let metadata = by_name
        .put("k", "2", &metadata)
        .expect_status(200)
        .metadata();
    let found = by_ip.get_waiting("k", &metadata).expect_status(200);
    assert_eq!(found.member("value").unwrap(), "2");
}

#[test]
fn shards_list_and_add_members_by_name() {
    let (replicas, names) = cluster(4, &[("shard-count", "2")]);
    for (shard, first) in [("s0", 0), ("s1", 1)] {
        let expected: Vec<&String> = names.iter().skip(first).step_by(2).collect();
        let reported = members(&replicas[0], shard).expect_status(200).json();
        assert_eq!(reported, json!({"shard-members": expected}));
    }
    let mut metadata = Metadata::none();
    for n in 0..12 {
        let key = format!("k{n}");
        // About half of these requests are forwarded to the other shard.
        metadata = replicas[n % 4]
            .put_waiting(&key, "1", &metadata)
            .expect_status(201)
            .metadata();
        metadata = replicas[(n + 1) % 4]
            .get_waiting(&key, &metadata)
            .expect_status(200)
            .metadata();
    }
    let newcomer = Replica::builder();
    let added = name(&newcomer);
    let newcomer = named(newcomer).view(names.join(",")).joining().start();
    await_links(&newcomer, 4);
    let body = json!({ "socket-address": added }).to_string();
    let add = Request::new("PUT", "/shard/add-member/s1").body(body);
    eventually(TIMEOUT, "the newcomer is in the view", || {
        replicas[0].request(&add).check_status(200)
    })
    .expect_result(200, "node added to shard");
    assert_eq!(shard_of_node(&newcomer), "s1");
    newcomer
        .get_waiting("k0", &metadata)
        .expect_result(200, "found");
}
