//! Commands that wait for an element.

use std::thread;

use super::HOMES;
use crate::redis::sites::{home_first, restart_home};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Replica, TIMEOUT, timeouts, until};

pub(super) fn await_blocked(node: &Replica, count: usize) {
    let mut client = Client::of(node);
    until(TIMEOUT, "the node has so many blocked clients", || {
        let info = client.call("INFO clients").to_string();
        info.contains(&format!("blocked_clients:{count}\r"))
    });
}

/// Sends inline commands in database 2, without reading a reply.
pub(super) fn begin(node: &Replica, commands: &str) -> Client {
    let mut client = Client::of(node).select(2);
    client.send(format!("{commands}\n")).unwrap();
    client
}

#[test]
fn waiters_are_served_in_order_and_one_that_has_gone_takes_nothing() {
    let cluster = redis::site(1, HOMES);
    let node = &cluster[0];
    let commands = [
        "BLPOP other jobs 0",
        "BLPOP jobs 0",
        "BLMOVE jobs active LEFT LEFT 0",
        "BLPOP jobs 0\nLLEN jobs",
    ];
    let mut count = 0;
    let [mut first, gone, mut third, mut last] = commands.map(|it| {
        let client = begin(node, it);
        count += 1;
        await_blocked(node, count);
        client
    });
    drop(gone);
    await_blocked(node, 3);
    let mut producer = Client::of(node).select(2);
    for (job, waiter, reply) in [
        ("a", &mut first, "[jobs a]"),
        ("b", &mut third, "b"),
        ("c", &mut last, "[jobs c]"),
    ] {
        producer.run_all([format!("RPUSH jobs {job}")]);
        waiter.expect_next(reply);
    }
    last.expect_next("0");
    producer.expect("LRANGE active 0 -1", "[b]");
}

#[test]
fn any_write_of_a_key_wakes_its_waiters_in_any_shard() {
    let cluster = redis::site(4, &[HOMES, &[("shard-count", "2")]].concat());
    let [_, waiting, source] = home_first(&cluster).map(|it| &cluster[it]);
    let mut producer = Client::of(source).select(2);
    for round in 0..4 {
        for (command, cause, reply) in [
            ("BRPOP #1 0", "RPUSH #0 a;RENAME #0 #1", "[#1 a]"),
            (
                "BLPOP #2 0",
                "EVAL return(redis.call('LPUSH',KEYS[1],'b')) 1 #2",
                "[#2 b]",
            ),
            (
                "BZPOPMIN #3 0",
                "MULTI;ZADD #3 2 late 1 early;EXEC",
                "[#3 early 1]",
            ),
            (
                "XREAD BLOCK 0 STREAMS #4 $",
                "XADD #4 5-0 f v",
                "[[#4 [[5-0 [f v]]]]]",
            ),
            (
                "XREAD BLOCK 0 STREAMS #4 $",
                "XADD #4 6-0 f w",
                "[[#4 [[6-0 [f w]]]]]",
            ),
        ] {
            let fill = |text: &str| text.replace('#', &format!("key{round}:"));
            let mut waiter = begin(waiting, &fill(command));
            await_blocked(waiting, 1);
            producer.run_all(fill(cause).split(';'));
            waiter.expect_next(&fill(reply));
            await_blocked(waiting, 0);
        }
    }
}

#[test]
fn a_timeout_below_a_nanosecond_still_ends_the_wait() {
    let cluster = redis::site(1, HOMES);
    let mut client = Client::of(&cluster[0]).select(2);
    client.expect_all(&[("BLPOP q 1e-12", "nil"), ("BLMPOP 1e-300 1 q LEFT", "nil")]);
}

#[test]
fn no_command_blocks_in_a_transaction_or_a_script() {
    let cluster = redis::site(1, HOMES);
    let mut client = Client::of(&cluster[0]).select(2);
    let replies = client.pipeline([
        "MULTI",
        "BLPOP jobs 0",
        "XREAD BLOCK 0 STREAMS log $",
        "EXEC",
    ]);
    assert_eq!(replies[3].to_string(), "[nil nil]");
    let reply = client.eval(
        "return redis.call('BRPOPLPUSH', KEYS[1], KEYS[2], 0)",
        "2 jobs active",
    );
    assert_eq!(reply.to_string(), "nil");
}

#[test]
fn a_waiter_outlasts_its_home_and_gets_nil_from_its_own_stopping_node() {
    let mut cluster = redis::site(2, HOMES);
    let [home, other] = home_first(&cluster);
    let [mut stopped, mut surviving] = [home, other].map(|node| {
        let client = begin(&cluster[node], "BLPOP jobs 0");
        await_blocked(&cluster[node], 1);
        client
    });
    restart_home(&mut cluster);
    stopped.expect_next("nil");
    assert!(stopped.gets_closed());
    Client::of(&cluster[home])
        .select(2)
        .run_all(["RPUSH jobs a"]);
    surviving.expect_next("[jobs a]");
}

/// The home may have popped an element for each of them, which a second attempt would hide.
#[test]
fn blocking_pops_that_a_frozen_home_has_not_answered_are_in_doubt() {
    timeouts::detect_silence();
    let cluster = redis::site(2, &[HOMES, &[("redis-db", "4=queue:east")]].concat());
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    let mut waiting = begin(other, "BRPOP early 0");
    await_blocked(other, 1);
    let [mut worker, mut producer] = [4, 2].map(|it| Client::of(other).select(it));
    let mut clients = [(); 3].map(|()| Client::of(other).select(2));
    home.freeze();
    let pops = ["BRPOP a 0", "BLMOVE b active LEFT LEFT 0", "BZPOPMIN c 0"];
    for (client, pop) in clients.iter_mut().zip(pops) {
        client.send(format!("{pop}\n")).unwrap();
    }
    worker.send("BRPOP jobs 0\n").unwrap();
    for client in &mut clients {
        assert_eq!(client.receive().unwrap().code(), Some("INDOUBT"));
    }
    assert!(worker.gets_closed());
    let unanswered = other.metrics().sum(&["causet_redis_unanswered_pops_total"]);
    assert!((unanswered - 4.0).abs() < 0.5, "{unanswered}");

    // A command that only waits has nothing in doubt.
    producer.run_all(["RPUSH early job"]);
    waiting.expect_next("[early job]");
}

#[test]
fn a_pop_over_many_queues_takes_from_the_first_that_has_a_job() {
    for shards in ["1", "2"] {
        let cluster = redis::site(4, &[HOMES, &[("shard-count", shards)]].concat());
        let [_, node] = home_first(&cluster).map(|it| &cluster[it]);
        // The keys need several frames.
        let keys: Vec<_> = (0..1_500).map(|it| format!("queue:{it}")).collect();
        let pop = format!("BRPOP {} 0", keys.join(" "));
        let mut producer = Client::of(node).select(2);
        let mut worker = begin(node, &pop);
        await_blocked(node, 1);
        producer.run_all(["RPUSH queue:1499 last"]);
        worker.expect_next("[queue:1499 last]");
        producer.run_all([
            "RPUSH queue:1200 b",
            "RPUSH queue:7 a",
            "SET queue:1300 text",
        ]);
        worker.expect_all(&[
            (&pop, "[queue:7 a]"),
            (&pop, "[queue:1200 b]"),
            (&pop, "-WRONGTYPE"),
        ]);
    }
}

#[test]
fn waiters_beyond_their_memory_are_refused_and_those_without_a_place_at_the_owner_are_served() {
    let small = [
        ("bodies-max-bytes", "4000000"),
        ("body-max-bytes", "500000"),
        ("batch-max-bytes", "500000"),
    ];
    let cluster = redis::site(1, &[HOMES, &small].concat());
    let node = &cluster[0];
    let pop = |name: &str, count| {
        let keys: Vec<_> = (0..count).map(|it| format!("{name}{it}")).collect();
        redis::encode(&[&["BLPOP".to_owned()], &keys[..], &["0".to_owned()]].concat())
    };
    let [mut first, mut second, mut refused] = [(); 3].map(|()| Client::of(node).select(2));
    for (count, (client, name)) in (1..).zip([(&mut first, "a"), (&mut second, "b")]) {
        client.send(pop(name, 3_500)).unwrap();
        await_blocked(node, count);
    }
    refused.send(pop("c", 3_500)).unwrap();
    let reply = refused.receive().unwrap().to_string();
    assert!(
        reply.starts_with("-TRYAGAIN") && reply.contains("--bodies-max-bytes"),
        "{reply}"
    );
    let large = redis::incompressible(200_000);
    refused.run_all([
        format!("SET large {large}"),
        "RPUSH a9 x".into(),
        "RPUSH b9 y".into(),
    ]);
    first.expect_next("[a9 x]");
    second.expect_next("[b9 y]");
}

#[test]
fn a_reader_of_an_emptied_stream_gets_an_entry_with_a_lower_id_after_its_deletion() {
    let cluster = redis::site(1, HOMES);
    let node = &cluster[0];
    let mut producer = Client::of(node).select(2);
    for (id, rest) in [("0", "XDEL log 1-0"), ("2", "PING")] {
        producer.run_all([
            "DEL log",
            "XADD log 1-0 f a",
            "XADD log 9-0 f b",
            "XDEL log 9-0",
            rest,
        ]);
        let mut reader = begin(node, &format!("XREAD BLOCK 0 STREAMS log {id}"));
        await_blocked(node, 1);
        producer.run_all(["DEL log", "XADD log 3-0 f c"]);
        reader.expect_next("[[log [[3-0 [f c]]]]]");
    }
}

#[test]
fn clients_of_a_cache_wait_for_a_signal_by_a_move_from_a_list_to_itself() {
    let cluster = redis::site(2, &[("evict", "redis/2/")]);
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    let mut waiters = ["BRPOPLPUSH k k 0", "BLMOVE k k LEFT RIGHT 0"].map(|it| begin(other, it));
    await_blocked(other, 2);
    let mut filler = Client::of(home).select(2);
    filler.run_all(["MULTI", "LPUSH k 1", "EXPIRE k 900", "EXEC"]);
    for waiter in &mut waiters {
        waiter.expect_next("1");
    }
    filler.expect_ttl("k", 900);
    filler.expect_all(&[
        ("RPOPLPUSH k k", "1"),
        ("LLEN k", "1"),
        ("RPOPLPUSH k other", "-UNSUPPORTED"),
    ]);
}

#[test]
fn the_stop_of_a_node_with_a_subscriber_holds_the_blocking_pops_of_its_site_for_a_while() {
    let mut cluster = redis::site(2, HOMES);
    let [home, other] = home_first(&cluster);
    let mut subscriber = Client::of(&cluster[other]);
    subscriber.run_all(["PSUBSCRIBE control.*"]);
    let worker = Client::of(&cluster[home]).select(2);
    assert_pops_are_held(worker, subscriber, || {
        cluster[other].stop();
    });
}

#[test]
fn a_crash_in_another_site_closes_subscribers_only_while_the_blocking_pops_are_held() {
    timeouts::detect_silence();
    let nodes = ["east", "west", "west"].map(|it| redis::site_node(it, HOMES));
    let mut cluster = Cluster::spawn(nodes.into());
    cluster.await_connected();
    redis::await_home_among(&cluster, &[0], "site");
    let publisher = redis::await_home_among(&cluster, &[1, 2], "site");
    let mut subscriber = Client::of(&cluster[0]);
    subscriber.run_all(["SUBSCRIBE control"]);
    Client::of(&cluster[publisher]).run_all(["PUBLISH control last"]);
    subscriber.expect_next("[message control last]");
    let worker = Client::of(&cluster[0]).select(2);
    assert_pops_are_held(worker, subscriber, || {
        cluster[publisher].kill();
    });
}

/// Checks that `event` closes the subscriber, and holds the worker's pops for a while.
fn assert_pops_are_held(mut worker: Client, mut subscriber: Client, event: impl FnOnce()) {
    worker.run_all(["RPUSH jobs a"]);
    thread::scope(|scope| {
        scope.spawn(|| {
            until(TIMEOUT, "the pops are held", || {
                worker.call("BLMOVE jobs jobs LEFT LEFT 0.01").to_string() == "nil"
            });
        });
        event();
    });
    assert!(subscriber.gets_closed());
    worker.expect("BLPOP jobs 0", "[jobs a]");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn ten_thousand_relayed_waiters_hold_up_no_command_and_each_gets_one_job() {
        const WAITERS: usize = 10_000;
        let Some(_files) = redis::reserve_files_for_clients() else {
            return;
        };
        let cluster = redis::site(2, HOMES);
        let [_, node] = home_first(&cluster).map(|it| &cluster[it]);
        let waiters: Vec<_> = (0..WAITERS).map(|_| begin(node, "BLPOP jobs 0")).collect();
        await_blocked(node, WAITERS);
        let mut producer = Client::of(node).select(2);
        producer.run_all((0..WAITERS).map(|it| format!("RPUSH jobs {it}")));
        let job_of = |mut waiter: Client| {
            waiter.receive().unwrap().items()[1]
                .to_string()
                .parse()
                .unwrap()
        };
        let mut jobs: Vec<usize> = waiters.into_iter().map(job_of).collect();
        jobs.sort_unstable();
        assert!(jobs.into_iter().eq(0..WAITERS));
    }
}
