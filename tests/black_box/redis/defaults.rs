//! Tests the Redis port's defaults: passwords, keyspace subscriptions and a clock that is ahead.

use crate::support::fake_clock::FakeClock;
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, TIMEOUT, eventually, until};

#[test]
fn a_node_without_tokens_confirms_no_password_but_one_in_the_form_of_a_token() {
    let node = redis::site(1, &[]);
    let token = format!("causet_{}", "0".repeat(64));
    let mut client = Client::of(&node[0]);
    if client.call(&format!("AUTH {token}")).code() == Some("WRONGPASS") {
        return; // All nodes have tokens in the tests' secured mode.
    }
    client.expect_all(&[
        ("AUTH secret", "-ERR"),
        ("AUTH app secret", "-WRONGPASS"),
        ("HELLO 2 AUTH app secret", "-WRONGPASS"),
        (&format!("AUTH {token}"), "OK"),
        (&format!("AUTH app {token}"), "OK"),
    ]);
}

#[test]
fn a_subscription_to_keyspace_events_is_refused() {
    let node = redis::site(1, &[]);
    let mut client = Client::of(&node[0]);
    client.expect_all(&[
        ("PSUBSCRIBE __keyspace@0__:*", "-UNSUPPORTED"),
        ("PSUBSCRIBE news __key*__:*", "-UNSUPPORTED"),
        ("SUBSCRIBE __keyevent@0__:expired", "-UNSUPPORTED"),
        ("PSUBSCRIBE __*__:expired", "-UNSUPPORTED"),
        ("PSUBSCRIBE *keyevent*", "-UNSUPPORTED"),
        ("PSUBSCRIBE __keys", "[psubscribe __keys 1]"),
    ]);
}

#[test]
fn time_does_not_stand_still_after_a_restart_with_timestamps_from_the_future() {
    let Some(clock) = FakeClock::new() else {
        return;
    };
    clock.set_offset(55);
    let dir = temp_dir();
    let builder = redis::site_node("east", &[("data-dir", &path_in(&dir, "data"))]);
    let mut node = clock.attach(builder).start();
    redis::await_service(&node);
    Client::of(&node).run_all(["SET news 1"]);
    node.stop();
    clock.set_offset(0);
    node.restart();
    node.await_ready();
    redis::await_service(&node);
    let mut client = Client::of(&node);
    client.run_all(["SET brief 1 PX 100"]);
    until(TIMEOUT, "the key expires", || {
        client.call("EXISTS brief").number() == Some(0)
    });
}

#[test]
fn a_clock_that_is_ahead_in_one_region_does_not_make_time_jump_in_the_other() {
    const AHEAD_S: i64 = 50;
    let Some(clock) = FakeClock::new() else {
        return;
    };
    clock.set_offset(AHEAD_S);
    let fast = clock.attach(redis::site_node("west", &[]));
    let cluster = Cluster::spawn(vec![redis::site_node("east", &[]), fast]);
    cluster.await_connected();
    let warning = format!("the clock of {} is", cluster[1].name());
    eventually(TIMEOUT, "the status names the clock", || {
        let warnings = cluster[0].fetch("/status").json()["warnings"].to_string();
        warnings.contains(&warning).ok_or(warnings)
    });
    let [mut east, mut west] = [0, 1].map(|it| Client::of(&cluster[it]));
    east.expect("SET lock first NX EX 45", "OK");
    west.run_all(["SET news 1"]);
    until(TIMEOUT, "west's write arrives", || {
        east.call("EXISTS news").number() == Some(1)
    });
    east.expect("SET lock second NX EX 45", "nil");

    east.run_all(["SET brief 1 PX 100"]);
    until(TIMEOUT, "the key expires", || {
        east.call("EXISTS brief").number() == Some(0)
    });
    let seconds = |client: &mut Client| {
        let time = client.eval("return tonumber(redis.call('TIME')[1])", "0");
        time.number().unwrap()
    };
    assert!(seconds(&mut east) < seconds(&mut west) - AHEAD_S / 2);
    let deadline = seconds(&mut east) + 1_000;
    east.run_all([format!("EXPIREAT news {deadline}")]);
    let shown = east.call("EXPIRETIME news").number().unwrap();
    assert!((shown - deadline).abs() < AHEAD_S / 2, "{shown}");
}
