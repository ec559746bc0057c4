//! The port together with settings, the status, disks, full stores and reshards.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client, DATABASES};
use crate::support::waiting::SetOnDrop;
use crate::support::{
    Cluster, Process, Replica, Request, Signal, TIMEOUT, causet, ports, run, slots,
};

#[test]
fn a_refused_command_names_its_reason_and_shows_in_status_log_and_metrics() {
    let node = redis::node(&[("evict", "redis/0/k")]).start();
    let mut client = Client::of(&node);
    client.expect(
        "FCALL f 0",
        "-UNSUPPORTED FCALL: causet stores no functions",
    );
    for command in ["DUMP k", "LPOP k", "PFADD k a", "no\r\nsuch"] {
        client.expect("MULTI", "OK");
        client.expect("SET k v", "QUEUED");
        client.expect(command, "-UNSUPPORTED");
        client.expect("EXEC", "-EXECABORT");
    }
    client.expect("CONFIG SET save 1", "-UNSUPPORTED");
    client.expect("CLIENT SETINFO lib-name test", "OK");
    client.expect("DBSIZE", "0");

    let status = node.cli(&["status"]).expect_code(0).stdout;
    assert!(
        status.contains("(CONFIG SET, DUMP, FCALL, ") && status.contains("REDIS"),
        "{status}"
    );
    assert!(
        node.log()
            .contains("refused a Redis command (PFADD) from 127.0.0.1")
    );
    assert_eq!(
        node.metrics()
            .value(r#"causet_redis_errors_total{code="UNSUPPORTED"}"#),
        Some(6.0)
    );
    for unused in [
        r#"commands_total{command="TTL"}"#,
        r#"errors_total{code="OOM"}"#,
        r#"skipped_writes_total{cause="lost"}"#,
    ] {
        assert_eq!(
            node.metrics().value(&format!("causet_redis_{unused}")),
            Some(0.0),
            "{unused}"
        );
    }
    let info = client.call("INFO").to_string();
    assert!(
        info.contains("redis_version:7.0.0\r\n") && info.contains("causet"),
        "{info}"
    );
}

#[test]
fn bad_settings_name_their_cause_and_a_blank_port_is_off() {
    let address = ports::loopback(ports::take());
    for (flag, cause) in [
        ("--redis-port=localhost:6379", "is not a whole number"),
        (
            &format!("--redis-port={}", address.port()),
            "is the port for HTTP",
        ),
        ("--redis-global=cache:", "such as redis/1/"),
        ("--redis-global=redis/1/*", "has a wildcard"),
        ("--redis-global-word=global:", "without a colon"),
    ] {
        let mut command = causet(&["replica", "--socket-address", &address.to_string()]);
        command.arg(flag);
        let output = run(command).expect_code(2);
        assert!(output.stderr.contains(cause), "{output:?}");
    }
    for value in ["", "tcp://127.0.0.1:1"] {
        let node = Replica::builder()
            .variables(&[("CAUSET_REDIS_PORT", value)])
            .start();
        assert!(!node.fetch("/metrics").text().contains("causet_redis"));
    }
}

#[test]
fn a_prefix_without_a_port_gets_a_warning() {
    let mut node = Replica::builder()
        .settings(&[("redis-global", "redis/1/")])
        .start();
    node.stop();
    let log = node.log();
    assert!(!log.contains("--redis-global redis/1"), "{log}");
    assert!(
        log.contains("--redis-global has no effect without --redis-port"),
        "{log}"
    );
}

#[test]
fn a_local_cluster_has_consecutive_redis_ports() {
    let first = ports::take_range(4).start;
    let flags = format!(
        "cluster --nodes 2 --base-port {first} --redis-port {}",
        first + 2
    );
    let cluster = Process::spawn(causet(&flags.split(' ').collect::<Vec<_>>()));
    cluster.await_stdout_line(&format!("redis-cli -p {} GET", first + 3));
    for port in [first + 2, first + 3] {
        let mut client = Client::open(&ports::loopback(port).into(), TIMEOUT).unwrap();
        client.expect(&format!("SETNX k{port} 1"), "1");
        client.expect(&format!("EXPIRE k{port} 900"), "1");
    }
    cluster.signal(Signal::TERM);
    cluster.finish().expect_code(0);
}

#[test]
fn an_answered_pipeline_is_on_the_disks_of_the_requested_replicas() {
    let dir = temp_dir();
    let node = |name| {
        redis::node(&[
            ("data-dir", &path_in(&dir, name)),
            ("sync", "always"),
            ("replicas", "2"),
        ])
    };
    let mut cluster = Cluster::spawn(redis::in_own_regions([node("a"), node("b")]));
    cluster.await_connected();
    let mut client = Client::of(&cluster[0]);
    client
        .send("INCR n\nSETEX s 900 old\nSETEX s 900 new\n".repeat(100))
        .unwrap();
    assert!((0..300).all(|_| client.receive().unwrap().code().is_none()));
    cluster[0].kill();
    cluster[1].kill();
    for index in 0..2 {
        cluster[index].restart();
        cluster[index].await_ready();
        let mut client = Client::of(&cluster[index]);
        client.expect("MGET n s", "[100 new]");
        cluster[index].stop();
        assert!(client.gets_closed());
    }
}

#[test]
fn a_cache_evicts_and_a_full_store_refuses_writes_but_takes_logouts() {
    let limits = [("store-max-bytes", "400000"), ("body-max-bytes", "50000")];
    let node = redis::node(DATABASES).settings(&limits).start();
    let mut sessions = Client::of(&node);
    let mut cache = Client::of(&node).select(1);
    let page = redis::incompressible(5_000);
    sessions.expect("SETEX login 900 ada", "OK");
    sessions.expect("SETEX login 900 ada", "OK");
    for number in 0..300 {
        cache.expect(&format!("SETEX page{number} 900 {page}"), "OK");
    }
    assert!(cache.call("DBSIZE").number() < Some(100));

    assert!((0..100).any(|it| sessions.call(&format!("SET k{it} {page}")).code() == Some("OOM")));
    sessions.expect("SETEX login 900 ada", "OK");
    for command in [
        "MULTI",
        &format!("SET new {}", redis::incompressible(45_000)),
        "DEL login",
    ] {
        sessions.call(command);
    }
    sessions.expect("EXEC", "-OOM");
    sessions.expect("DEL login", "1");
    sessions.expect("FLUSHDB", "OK");
}

#[test]
fn commands_go_on_during_reshards() {
    slots::HEAVY.take_slot();
    let cluster = redis::sharded(&[]);
    let is_over = AtomicBool::new(false);
    let work = |database: u8| {
        let mut client = Client::of(&cluster[database.into()]).select(database);
        for round in (1..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
            client.expect("INCR n", &round.to_string());
            client.expect(&format!("SETEX s 900 v{round}"), "OK");
            client.expect("MSET a 1 b 2 c 3", "OK");
            client.expect("DEL a b c", "3");
            client.expect("MGET a s", &format!("[nil v{round}]"));
            client.expect("KEYS *", "[n s]");
        }
    };
    thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        scope.spawn(|| work(0));
        scope.spawn(|| work(1));
        for count in [1, 2] {
            let request = Request::new("PUT", "/shard/reshard");
            cluster[2]
                .request(&request.body(format!(r#"{{"shard-count":{count}}}"#)))
                .expect_status(200);
        }
    });
}
