//! A container of 256 MiB with a full cache survives Redis commands at the limits.
//!
//! ```sh
//! CAUSET_REDIS_SECONDS=600 cargo test --test system containers::redis_limits:: -- --nocapture
//! ```

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{io, thread};

use xxhash_rust::xxh3::xxh3_64;

use super::cluster::{A, ContainerCluster, await_check};
use super::memory::Loader;
use super::number_from;
use crate::support::metrics::Metrics;
use crate::support::redis::{Client, encode, incompressible};
use crate::support::waiting::{now, pause};
use crate::support::{Endpoint, TIMEOUT, timeouts};

/// The bytes that one kind of client sends on each of its connections, again and again.
struct Traffic {
    name: &'static str,
    connections: usize,
    bytes: Vec<u8>,
    /// With none, the client leaves its connections open until the node ends them.
    replies: usize,
}

impl Traffic {
    fn new(name: &'static str, connections: usize, commands: &[Vec<u8>]) -> Self {
        Self {
            name,
            connections,
            bytes: commands.concat(),
            replies: commands.len(),
        }
    }

    fn unread(self) -> Self {
        Self { replies: 0, ..self }
    }

    /// Returns the number of replies of each kind.
    fn run(&self, to: &Endpoint, end: Instant) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        while now() < end {
            if self.round(to, end, &mut counts).is_err() {
                *counts.entry("closed".to_owned()).or_default() += 1;
            }
            pause();
        }
        counts
    }

    fn round(
        &self,
        to: &Endpoint,
        end: Instant,
        counts: &mut BTreeMap<String, u64>,
    ) -> io::Result<()> {
        let mut clients = Vec::new();
        for _ in 0..self.connections {
            let mut client = Client::open(to, TIMEOUT)
                .expect("the node is alive")
                .select(1);
            client.send(&self.bytes)?;
            clients.push(client);
        }
        for client in &mut clients {
            for _ in 0..self.replies {
                *counts
                    .entry(client.receive()?.code().unwrap_or("served").to_owned())
                    .or_default() += 1;
            }
        }
        // Other clients get the budget between the node's timeout and the next round.
        let rest_end = end.min(now() + 2 * TIMEOUT);
        while self.replies == 0 && now() < rest_end {
            pause();
        }
        Ok(())
    }
}

fn words(command: &str) -> Vec<u8> {
    encode(&command.split(' ').collect::<Vec<_>>())
}

fn numbered(start: &str, numbers: std::ops::Range<usize>) -> Vec<u8> {
    words(&format!(
        "{start} {}",
        numbers
            .map(|it| format!("n{it}"))
            .collect::<Vec<_>>()
            .join(" ")
    ))
}

fn all_traffic() -> Vec<Traffic> {
    let set =
        |key: &str, byte: u8, size| encode(&[b"SETEX", key.as_bytes(), b"900", &vec![byte; size]]);
    let members = (0..20)
        .map(|it| numbered("SADD set", it * 10_000..(it + 1) * 10_000))
        .collect::<Vec<_>>();
    let transaction = [
        vec![words("MULTI")],
        vec![words("INCR n"); 40_000],
        vec![words("EXEC")],
    ];
    vec![
        Traffic::new(
            "large text",
            4,
            &[set("text", b'x', 8_300_000), words("GET text")],
        ),
        Traffic::new(
            "large bytes",
            4,
            &[set("bytes", 0, 6_200_000), words("RENAME bytes other")],
        ),
        Traffic::new(
            "large noise",
            2,
            &[
                words(&format!("SETEX noise 900 {}", incompressible(8_300_000))),
                words("GET noise"),
            ],
        ),
        Traffic::new("too large", 2, &[set("never", b'x', 30_000_000)]),
        Traffic::new(
            "readers",
            40,
            &[words("MGET text other"), words("SISMEMBER set n5")],
        ),
        Traffic::new(
            "members",
            1,
            &[members, vec![words("SMEMBERS set"), words("DEL set")]].concat(),
        ),
        Traffic::new(
            "many keys",
            2,
            &[numbered("MSET", 0..99_998), numbered("DEL", 0..99_998)],
        ),
        Traffic::new(
            "lists",
            3,
            &[
                words("KEYS *"),
                words("KEYS *?*?*?*[0-9]?????x"),
                words("DBSIZE"),
            ],
        ),
        Traffic::new("cursors", 4, &vec![words("SCAN 0 COUNT 1"); 500]),
        Traffic::new("endless MULTI", 2, &transaction.concat()),
        Traffic::new("unread replies", 30, &vec![words("GET text"); 500]).unread(),
        Traffic::new(
            "declared lengths",
            300,
            &[b"*1\r\n$8000000\r\n".to_vec(), vec![0; 30_000]],
        )
        .unread(),
    ]
}

#[test]
fn a_small_container_survives_commands_at_the_limits() {
    timeouts::use_defaults();
    let variables = [("CAUSET_REDIS_PORT", "6379"), ("CAUSET_EVICT", "redis/1/")];
    let Some(cluster) = ContainerCluster::start_small(1, &variables, "redis") else {
        return;
    };
    let to = cluster.redis_port(A);
    let mut user = Client::open(&to, TIMEOUT).unwrap();
    user.expect("SETEX login 9000 ada", "OK");
    let seconds = number_from("CAUSET_REDIS_SECONDS");
    let value_bytes = if seconds.is_some() { 20 } else { 20_000 };
    let keys = Loader::at(cluster.published(A)).fill("redis/1/page", value_bytes, 100);
    println!("{keys} keys");

    let traffic = all_traffic();
    let end = now() + Duration::from_secs(seconds.unwrap_or(5).into());
    thread::scope(|scope| {
        for kind in &traffic {
            scope.spawn(|| println!("{}: {:?}", kind.name, kind.run(&to, end)));
        }
        while now() < end {
            user.expect("GET login", "ada");
            pause();
        }
    });
    cluster.print_peaks(&[A]);
    cluster.assert_alive(&[A]);
    await_check("the budgets are free", || {
        let metrics = Metrics::parse(cluster.fetch(A, "/metrics").text());
        let held =
            metrics.sum(&["causet_request_body_bytes"]) + metrics.sum(&["causet_response_bytes"]);
        (held < 1.0).ok_or(held.to_string())
    });
    user.expect("INCR after", "1");
}

#[test]
fn a_cache_whose_values_shrink_gives_way_to_logins() {
    let variables = [
        ("CAUSET_REDIS_PORT", "6379"),
        ("CAUSET_EVICT", "redis/1/"),
        ("CAUSET_STORE_MAX_BYTES", "201326592"),
    ];
    let Some(cluster) = ContainerCluster::start_small(1, &variables, "shrinking") else {
        return;
    };
    let to = cluster.redis_port(A);
    let serve = |worker: usize| {
        let mut sessions = Client::open(&to, TIMEOUT).unwrap();
        let mut cache = Client::open(&to, TIMEOUT).unwrap().select(1);
        for bytes in [20_000, 10_000, 5_000] {
            let value = incompressible(bytes);
            for round in 0..120 {
                // Keys in no order scatter the victims over the allocator's pages.
                let name = format!(
                    "{:x}:",
                    xxh3_64(format!("{worker}:{bytes}:{round}").as_bytes())
                );
                cache.run_all(
                    (0..200_000 / bytes).map(|it| format!("SET {}{name}{it} {value}", it % 10)),
                );
                sessions.expect(&format!("SETEX {name} 900 ada"), "OK");
            }
        }
    };
    thread::scope(|scope| (0..8).for_each(|worker| drop(scope.spawn(move || serve(worker)))));
    cluster.print_peaks(&[A]);
    cluster.assert_alive(&[A]);
}
