//! A site outlasts each single fault, and only its home runs commands meanwhile.

use std::time::Duration;

use super::{GLOBAL, counted, home_first, move_home_to};
use crate::support::faulty_disk::{Fault, FaultyDisk};
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client, await_home, await_home_among, await_voters};
use crate::support::waiting::sleep;
use crate::support::{Cluster, TIMEOUT, eventually, ports, timeouts, until};

/// A node notices a pause of this length when it wakes.
const PAUSE: Duration = Duration::from_secs(2);

#[track_caller]
fn expect_service(client: &mut Client, key: &str) {
    client.expect(&format!("GET {key}"), "nil");
    client.expect(&format!("INCR {key}"), "1");
    client.expect(&format!("GET {key}"), "1");
}

/// Asserts the first reply to a decision that does not ask for another try.
#[track_caller]
fn expect_decision(client: &mut Client, command: &str, expected: &str) {
    let reply = eventually(2 * TIMEOUT, "a home decides", || {
        match client.call(command) {
            reply if reply.code() == Some("TRYAGAIN") => Err(reply),
            reply => Ok(reply),
        }
    });
    assert_eq!(reply.to_string(), expected, "{command}");
}

#[test]
fn a_site_outlasts_the_crashes_of_its_homes_and_repeats_only_reads() {
    timeouts::detect_silence();
    let mut cluster = redis::site(3, &[]);
    let [home, second, third] = home_first(&cluster);
    let [mut reader, mut writer] = [second, third].map(|it| Client::of(&cluster[it]));
    writer.expect("SETNX lock a", "1");
    cluster[home].freeze();
    reader.send("GET lock\r\n").unwrap();
    writer.send("INCR n\r\n").unwrap();
    cluster[home].kill();
    assert_eq!(reader.receive().unwrap().to_string(), "a");
    // The node may have noticed the crash before it read the command.
    match writer.receive().unwrap().code() {
        Some("INDOUBT") => writer.expect("GET n", "nil"),
        _ => writer.expect("GET n", "1"),
    }
    expect_service(&mut writer, "after-one");

    let home = await_home_among(&cluster, &[second, third], "site");
    await_voters(&cluster[home], 2);
    cluster[home].kill();
    let mut last = if home == second { writer } else { reader };
    expect_service(&mut last, "after-two");
    expect_decision(&mut last, "SETNX lock b", "0");
}

#[test]
fn a_frozen_home_is_replaced_discards_its_relayed_commands_and_can_then_stutter_harmlessly() {
    timeouts::detect_silence();
    let cluster = redis::site(3, timeouts::QUICK_RECOVERY);
    let [home, second, third] = home_first(&cluster);
    let [mut reader, mut writer] = [second, third].map(|it| Client::of(&cluster[it]));
    writer.expect("SETNX k old", "1");
    cluster[home].freeze();
    writer.send("INCR unanswered\r\n").unwrap();
    reader.expect("GET k", "old");
    assert_eq!(writer.receive().unwrap().code(), Some("INDOUBT"));
    expect_decision(&mut writer, "SETNX lock a", "1");

    for round in 0..3 {
        cluster[home].thaw();
        expect_service(&mut reader, &format!("awake{round}"));
        Client::of(&cluster[home]).expect("PING", "PONG");
        cluster[home].freeze();
        expect_service(&mut writer, &format!("asleep{round}"));
    }
    cluster[home].thaw();
    assert_ne!(await_home(&cluster), home);
    let mut woken = Client::of(&cluster[home]);
    expect_decision(&mut woken, "SETNX lock b", "0");
    cluster.await_convergence(TIMEOUT);
    woken.expect("GET unanswered", "nil");
}

#[test]
fn a_woken_node_relays_only_the_writes_of_clients_that_still_wait() {
    let cluster = redis::site(2, &[]);
    let [_, node] = home_first(&cluster).map(|it| &cluster[it]);
    let [mut patient, mut gone] = [(); 2].map(|()| Client::of(node));
    gone.expect("SET abandoned old", "OK");
    node.freeze();
    patient.send("SET awaited new\r\n").unwrap();
    gone.send("SET abandoned new\r\n").unwrap();
    drop(gone);
    sleep(PAUSE);
    node.thaw();
    assert_eq!(patient.receive().unwrap().to_string(), "OK");
    node.await_gauge("causet_redis_connections", 1);
    patient.expect("MGET abandoned awaited", "[old new]");
}

#[test]
fn the_refusal_of_a_full_home_goes_to_the_client_of_a_node_that_has_room() {
    let nodes = ["400000", "40000000"].map(|bytes| {
        redis::site_node(
            "east",
            &[("store-max-bytes", bytes), ("body-max-bytes", "50000")],
        )
    });
    let mut cluster = redis::site_of(nodes);
    move_home_to(&mut cluster, 0);
    let mut client = Client::of(&cluster[1]);
    let page = redis::incompressible(20_000);
    let mut pages = 0;
    until(TIMEOUT, "the home is full", || {
        let reply = client.call(&format!("SET page{pages} {page}"));
        assert!(matches!(reply.code(), None | Some("OOM")), "{reply}");
        pages += usize::from(reply.code().is_none());
        reply.code().is_some()
    });
    assert!(pages < 30, "{pages} pages exceed the home's store");
    client.expect("DBSIZE", &pages.to_string());
    assert_eq!(cluster[1].digest()["keys"], pages);
    assert_eq!(counted(&cluster[1], &["commands_total", "\"SET\""]), 0);
}

#[test]
fn a_home_whose_disk_hangs_gives_way() {
    let Some(disk) = FaultyDisk::new() else {
        return;
    };
    let faulty = disk.replica().settings(&[
        ("redis-port", &ports::take().to_string()),
        ("redis-site", "east"),
        ("sync", "always"),
    ]);
    let mut cluster = redis::site_of([faulty, redis::site_node("east", &[])]);
    move_home_to(&mut cluster, 0);
    let mut client = Client::of(&cluster[1]);
    expect_service(&mut client, "before");

    disk.begin(Fault::SyncHangs);
    let caught = client.call("SET caught v");
    assert!(matches!(caught.code(), None | Some("INDOUBT")), "{caught}");
    expect_service(&mut client, "during");

    disk.end(Fault::SyncHangs);
    assert_eq!(await_home(&cluster), 1);
    expect_decision(&mut client, "SETNX during 2", "0");
}

#[test]
fn only_global_keys_wait_for_another_site() {
    let cluster = Cluster::spawn(
        ["east", "west"]
            .map(|it| redis::site_node(it, GLOBAL))
            .into(),
    );
    cluster.await_connected();
    let home = await_home_among(&cluster, &[0, 1], "global");
    let [mut local, mut global] = [(); 2].map(|()| Client::of(&cluster[1 - home]));
    global.expect_all(&[("SETNX global:lock a", "1"), ("WAIT 1 0", "1")]);
    // With the tests' long timeouts, the frozen node stays within reach.
    cluster[home].freeze();
    global.send("GET global:lock\r\n").unwrap();
    expect_service(&mut local, "k");
    local.expect("SETNX lock a", "1");
    cluster[home].thaw();
    assert_eq!(global.receive().unwrap().to_string(), "a");
}

#[test]
fn a_stopping_node_replies_to_the_writes_that_their_home_may_still_run() {
    let cluster = redis::site(2, &[]);
    let [home, node] = home_first(&cluster).map(|it| &cluster[it]);
    let [mut pipeline, mut transaction] = [(); 2].map(|()| Client::of(node));
    pipeline.expect("GET n", "nil");
    transaction.expect_all(&[("MULTI", "OK"), ("INCR n", "QUEUED")]);
    home.freeze();
    pipeline.send("INCR n\r\nGET n\r\nINCR n\r\n").unwrap();
    transaction.send("EXEC\r\n").unwrap();
    node.terminate();
    for code in ["INDOUBT", "TRYAGAIN", "INDOUBT"] {
        assert_eq!(pipeline.receive().unwrap().code(), Some(code));
    }
    assert_eq!(transaction.receive().unwrap().code(), Some("INDOUBT"));
    home.thaw();
}

#[test]
fn a_site_that_starts_before_its_link_hands_out_no_global_item_again() {
    timeouts::detect_silence();
    let dir = temp_dir();
    let nodes = ["east1", "east2", "west1"].map(|name| {
        redis::site_node(&name[..4], GLOBAL).settings(&[("data-dir", &path_in(&dir, name))])
    });
    let mut cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    await_home_among(&cluster, &[0, 1, 2], "global");
    let mut west = Client::of(&cluster[2]);
    west.expect_all(&[("SET global:item a", "OK"), ("WAIT 2 0", "2")]);
    (0..2).for_each(|it| cluster[it].stop());
    eventually(TIMEOUT, "west takes over", || {
        let output = cluster[2].cli(&["take-over", "east", "--yes"]);
        (output.code == Some(0)).ok_or(output)
    });
    expect_decision(&mut west, "GETDEL global:item", "a");
    cluster[2].freeze();
    (0..2).for_each(|it| cluster[it].restart());
    cluster[0].await_ready();
    let [mut local, mut global] = [(); 2].map(|()| Client::of(&cluster[0]));
    expect_decision(&mut local, "SETNX lock a", "1");
    global.send("GETDEL global:item\r\n").unwrap();
    expect_service(&mut local, "k");
    cluster[2].thaw();
    assert_ne!(global.receive().unwrap().to_string(), "a");
    expect_decision(&mut global, "GETDEL global:item", "nil");
}
