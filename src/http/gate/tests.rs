//! The tests stand in for actix-web: they read from a gate, and write the responses.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt;
use rand::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

use super::*;
use crate::http::connection::{Channel, Timeouts};

const PUT: &str = "PUT /kvs/a HTTP/1.1\r\nContent-Length: 11\r\n\r\n{\"value\":1}";
const GET: &str = "GET /kvs/a HTTP/1.1\r\nConnection: Keep-Alive\r\n\r\n";
const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";

const TIMEOUTS: Timeouts = Timeouts {
    request: Duration::from_secs(10),
    idle: Duration::from_secs(75),
};

/// The bytes that fit between the gate and its client, in each direction.
const CAPACITY: usize = 400;

struct Rig {
    client: DuplexStream,
    gate: Gate<DuplexStream, Box<dyn Fn(&'static str) -> bool>>,
    is_overloaded: Rc<Cell<bool>>,
}

impl Rig {
    fn new(is_overloaded: bool) -> Self {
        let (client, server) = duplex(CAPACITY);
        let is_overloaded = Rc::new(Cell::new(is_overloaded));
        let flag = is_overloaded.clone();
        let connection = Connection::new(server, Channel::Plain, TIMEOUTS);
        Self {
            client,
            gate: Gate::new(connection, Box::new(move |_| flag.get())),
            is_overloaded,
        }
    }

    /// Sends `bytes` in one piece, and returns what the gate passes on.
    async fn send(&mut self, bytes: &str) -> String {
        self.client.write_all(bytes.as_bytes()).await.unwrap();
        available(&mut self.gate).await
    }

    /// Responds as a handler does, and lets the client read the response.
    async fn respond(&mut self) {
        self.gate.state().begin_request();
        self.gate.state().end_request();
        self.gate.write_all(RESPONSE).await.unwrap();
        assert_eq!(available(&mut self.client).await.as_bytes(), RESPONSE);
    }

    /// Sends a plain request during an overload. Returns true if the gate refuses it.
    async fn refuses(&mut self) -> bool {
        self.is_overloaded.set(true);
        let (passed, response) = (self.send(PUT).await, available(&mut self.client).await);
        let outcome = (passed.as_str(), response.as_bytes());
        assert!(
            [("", REQUEST_REFUSED), (PUT, b"")].contains(&outcome),
            "{outcome:?}"
        );
        passed.is_empty()
    }
}

/// Returns the bytes that can be read without waiting.
async fn available(reader: &mut (impl AsyncRead + Unpin)) -> String {
    // The runtime would make a read wait once the test has used up its budget.
    tokio::task::yield_now().await;
    let mut bytes = [0; CAPACITY];
    let read = reader.read(&mut bytes).now_or_never();
    String::from_utf8(bytes[..read.map_or(0, Result::unwrap)].to_vec()).unwrap()
}

#[tokio::test]
async fn refusals_and_responses_alternate_on_one_connection() {
    let mut rig = Rig::new(false);
    for request in [PUT, GET, "DELETE /kvs/a?b HTTP/1.1\r\n\r\n"] {
        rig.is_overloaded.set(false);
        assert_eq!(rig.send(request).await, request);
        rig.respond().await;
        rig.is_overloaded.set(true);
        assert_eq!(rig.send(request).await, "");
        assert_eq!(available(&mut rig.client).await.as_bytes(), REQUEST_REFUSED);
    }
}

#[tokio::test]
async fn any_other_request_passes_and_so_do_all_later_ones() {
    let with = |header| format!("PUT /kvs/a HTTP/1.1\r\n{header}\r\n\r\n");
    let headers = [
        "Transfer-Encoding: chunked",
        "EXPECT: 100-continue",
        "Upgrade: h2c",
        "Origin: http://a",
        "Connection: close",
        "Content-Length: 0\r\nContent-Length: 0",
        "Content-Length: +0",
        "Content-Length: 18446744073709551615",
    ];
    let lines = [
        "GET /watch HTTP/1.1",
        "GET /kvs HTTP/1.1",
        "HEAD /kvs/a HTTP/1.1",
        "GET /kvs/a HTTP/1.0",
    ];
    let lines = lines.map(|line| format!("{line}\r\n\r\n"));
    for request in headers.map(with).into_iter().chain(lines) {
        let mut rig = Rig::new(true);
        assert_eq!(rig.send(&request).await, request);
        rig.respond().await;
        assert!(!rig.refuses().await, "{request}");
    }
}

#[tokio::test]
async fn a_request_in_two_pieces_passes_unchanged_wherever_it_is_cut() {
    for cut in 1..PUT.len() {
        let (mut rig, (start, end)) = (Rig::new(true), PUT.split_at(cut));
        assert_eq!(rig.send(start).await + &rig.send(end).await, PUT);
        rig.respond().await;
        assert_eq!(rig.refuses().await, start.contains("\r\n\r\n"), "{cut}");
    }
}

#[tokio::test]
async fn a_body_that_looks_like_a_request_passes() {
    let mut rig = Rig::new(true);
    let head = format!(
        "PUT /kvs/a HTTP/1.1\r\ncontent-length: {}\r\n\r\n",
        PUT.len()
    );
    assert_eq!(rig.send(&head).await, head);
    assert!(!rig.refuses().await);
}

#[tokio::test]
async fn no_refusal_overtakes_the_response_to_an_earlier_request() {
    // The second request arrives with the first, in part or whole, or before its response.
    for pieces in [
        &[PUT, GET][..],
        &[&format!("{PUT}{GET}")],
        &[&format!("{PUT}G")],
    ] {
        let mut rig = Rig::new(false);
        for piece in pieces {
            assert_eq!(rig.send(piece).await, *piece);
            rig.is_overloaded.set(true);
        }
        rig.respond().await;
        assert!(!rig.refuses().await);
    }
}

#[tokio::test]
async fn no_refusal_interrupts_a_response_that_is_partly_written() {
    let mut rig = Rig::new(false);
    rig.send(GET).await;
    rig.gate.state().end_request();
    let written = rig.gate.write(&[b'x'; 2 * CAPACITY]).await.unwrap();
    assert_eq!(available(&mut rig.client).await.len(), written);
    assert!(!rig.refuses().await);
}

#[tokio::test]
async fn a_client_that_reads_late_gets_whole_refusals_before_its_next_request_passes() {
    let mut rig = Rig::new(true);
    let count = CAPACITY / REQUEST_REFUSED.len() + 1;
    for _ in 0..count {
        assert_eq!(rig.send(PUT).await, "");
    }
    rig.is_overloaded.set(false);
    assert_eq!(rig.send(GET).await, "");
    let start = available(&mut rig.client).await;
    assert_eq!(available(&mut rig.gate).await, GET);
    let responses = start + &available(&mut rig.client).await;
    assert_eq!(responses.as_bytes(), REQUEST_REFUSED.repeat(count));
}

#[tokio::test(start_paused = true)]
async fn a_refusal_restarts_the_idle_timeout() {
    let mut rig = Rig::new(true);
    tokio::time::sleep(TIMEOUTS.idle / 2).await;
    assert!(rig.refuses().await);
    let start = tokio::time::Instant::now();
    assert_eq!(rig.gate.read(&mut [0; 1]).await.unwrap(), 0);
    assert_eq!(start.elapsed(), TIMEOUTS.idle);
    assert_eq!(available(&mut rig.client).await, "");
}

#[tokio::test]
async fn any_traffic_is_passed_or_refused_in_whole_requests_and_answered_in_order() {
    const CHUNKED: &str = "PUT /kvs/a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    let nested = format!(
        "PUT /kvs/a HTTP/1.1\r\ncontent-length: {}\r\n\r\n{GET}",
        GET.len()
    );
    let requests = [PUT, PUT, PUT, GET, GET, &nested, &nested, CHUNKED];
    let mut refusals = 0;
    for seed in 0..300 {
        let (mut rig, mut random) = (Rig::new(false), StdRng::seed_from_u64(seed));
        let mut unanswered = 0;
        for _ in 0..10 {
            let request = *requests.choose(&mut random).unwrap();
            let head = request.find("\r\n\r\n").unwrap() + 4;
            let cuts = [0, 0, head, random.random_range(0..request.len())];
            let (start, end) = request.split_at(*cuts.choose(&mut random).unwrap());
            let mut passed = String::new();
            for piece in [start, end] {
                rig.is_overloaded.set(random.random());
                passed += &rig.send(piece).await;
            }
            let response = available(&mut rig.client).await;
            if passed.is_empty() {
                let outcome = (unanswered, response.as_bytes());
                assert_eq!(outcome, (0, REQUEST_REFUSED), "seed {seed}");
                refusals += 1;
            } else {
                assert_eq!((&*passed, &*response), (request, ""), "seed {seed}");
                unanswered += 1;
            }
            while unanswered > 0 && random.random_bool(0.9) {
                rig.respond().await;
                unanswered -= 1;
            }
        }
    }
    assert!(refusals > 100, "{refusals}");
}
