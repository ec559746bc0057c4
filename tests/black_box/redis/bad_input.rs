//! Malformed, oversized and unread traffic gets an error, loses nothing, and frees its memory.

use crate::support::redis::{self, Client, encode};
use crate::support::{Replica, TIMEOUT, slots, until};

const SMALL: &[(&str, &str)] = &[("body-max-bytes", "100000"), ("bodies-max-bytes", "400000")];

#[track_caller]
fn await_empty_budgets(node: &Replica) {
    node.await_gauge("causet_request_body_bytes", 0);
    node.await_gauge("causet_response_bytes", 0);
}

#[test]
fn a_malformed_request_ends_its_connection_after_the_earlier_replies() {
    let node = redis::node(&[]).start();
    let long_line = "x".repeat(70_000);
    for bytes in [
        "*1\r\n$99999999999\r\n",
        "*99999999999\r\n",
        "*1\r\n$-1\r\n",
        "*1\r\n*1\r\n",
        "*x\r\n",
        "*1\r\n$1\r\nabc\r\n",
        "GET \"k\n",
        &long_line,
    ] {
        let mut client = Client::of(&node);
        client
            .send(format!("SET k \"a b\\x21\"\r\n{bytes}\r\nDEL k\r\n"))
            .unwrap();
        assert_eq!(client.receive().unwrap().to_string(), "OK");
        assert!(
            client
                .receive()
                .unwrap()
                .to_string()
                .starts_with("-ERR Protocol error"),
            "{bytes:.20}"
        );
        assert!(client.gets_closed());
        Client::of(&node).expect("GET k", "a b!");
    }
}

#[test]
fn an_http_request_runs_no_command() {
    let node = redis::node(&[]).start();
    for method in ["POST", "GET", "SET", "OPTIONS"] {
        let mut client = Client::of(&node);
        client
            .send(format!(
                "{method} / HTTP/1.1\r\nHost: localhost\r\n\r\nSET k v\r\n"
            ))
            .unwrap();
        assert!(client.gets_closed());
    }
    Client::of(&node).expect("DBSIZE", "0");
}

#[test]
fn a_command_beyond_a_limit_is_refused_and_its_connection_goes_on() {
    let node = redis::node(SMALL).start();
    let mut client = Client::of(&node);
    client.expect("SET k kept", "OK");
    client
        .send("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$700000\r\n")
        .unwrap();
    assert_eq!(client.receive().unwrap().code(), Some("UNSUPPORTED"));
    client.send("DEL k\r\n".repeat(100_000) + "\r\n").unwrap();

    let binary = client
        .try_call(&[&b"SET"[..], b"k", &vec![0xff; 90_000]])
        .unwrap();
    assert_eq!(binary.code(), Some("UNSUPPORTED"));
    client.expect(&format!("SADD set {}", "a".repeat(90_000)), "1");
    client.expect(&format!("SET large {}", "a".repeat(90_000)), "OK");
    for command in [
        format!("DEL{}", " k".repeat(100_000)),
        format!("KEYS {}", "?".repeat(5_000)),
        format!("MGET{}", " large".repeat(10)),
    ] {
        client.expect(&command, "-UNSUPPORTED");
    }
    Client::of(&node).expect(
        &format!("SSCAN set 0 MATCH *{}b", "a".repeat(1_000)),
        "-UNSUPPORTED",
    );
    assert_eq!(
        client.call("MGET large large").items()[1].bytes().len(),
        90_000
    );
    client.expect(
        &format!("SSCAN set 0 MATCH {}b", "*a".repeat(100)),
        "[0 []]",
    );
    client.expect(&format!("SET {} v", "x".repeat(1_016)), "OK");
    client.expect("GET k", "kept");
    await_empty_budgets(&node);
}

#[test]
fn an_endless_transaction_is_discarded_as_a_whole() {
    let node = redis::node(SMALL).start();
    let mut client = Client::of(&node);
    client.expect("MULTI", "OK");
    assert!((0..1_000).any(|_| client.call("INCR n").code() == Some("UNSUPPORTED")));
    client.expect("INCR n", "QUEUED");
    await_empty_budgets(&node);
    client.expect("EXEC", "-EXECABORT");
    client.expect("GET n", "nil");
}

#[test]
fn a_client_may_send_a_long_pipeline_before_it_reads() {
    slots::HEAVY.take_slot();
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    let text = |number: usize| format!("{number:01000}");
    client
        .send(
            (0..14_000)
                .map(|it| encode(&["ECHO", &text(it)]))
                .collect::<Vec<_>>()
                .concat(),
        )
        .unwrap();
    for number in 0..14_000 {
        assert_eq!(client.receive().unwrap().bytes(), text(number).as_bytes());
    }
    await_empty_budgets(&node);
}

#[test]
fn clients_that_hold_memory_without_progress_are_closed_and_an_idle_one_is_not() {
    let node = redis::node(SMALL)
        .settings(&[("client-timeout-ms", "2000")])
        .start();
    let mut idle = Client::of(&node);
    idle.expect(&format!("SET large {}", "a".repeat(90_000)), "OK");
    let stalls = [
        "GET large\n".repeat(2_000),
        format!("*2\r\n$4\r\nECHO\r\n$90000\r\n{}", "a".repeat(80_000)),
        format!("MULTI\n{}", "DEL large\n".repeat(300)),
    ];
    let _stalled = stalls.map(|bytes| {
        let mut client = Client::of(&node).select(0);
        client.send(bytes).unwrap();
        client
    });
    until(TIMEOUT, "only the idle client is left", || {
        assert!(node.gauge("causet_response_bytes") < 600_000.0);
        node.gauge("causet_redis_connections") < 1.5
    });
    await_empty_budgets(&node);
    idle.expect("STRLEN large", "90000");
}

#[test]
fn redis_clients_leave_connection_slots_to_http() {
    let node = redis::node(&[("connections-max", "32")]).start();
    // The launcher's own connection may still hold a slot, and free it at any time.
    let mut clients = Vec::new();
    let refusal = loop {
        let mut client = Client::of(&node);
        let reply = client.call("PING").to_string();
        if reply != "PONG" || clients.len() == 32 {
            break reply;
        }
        clients.push(client);
    };
    assert!(refusal.contains("ERR max number of clients"), "{refusal}");
    assert!((25..32).contains(&clients.len()), "{}", clients.len());
    node.fetch("/health").expect_status(200);
}

#[test]
fn any_connection_continues_a_scan_and_an_unknown_cursor_restarts_it() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    client.expect("MSET a 1 b 2 c 3", "OK");
    let cursor = client.call("SCAN 0 COUNT 2").items()[0].number().unwrap();
    Client::of(&node).expect(&format!("SCAN {cursor}"), "[0 [c]]");
    client.expect(&format!("SCAN {cursor}"), "[0 [c]]");
    client.expect(&format!("SCAN {}", cursor + 1), "[0 [a b c]]");
    client.select(1).expect(&format!("SCAN {cursor}"), "[0 []]");
}
