//! A container of 256 MiB with a full cache serves its users beside bad scripts and slow subscribers.
//!
//! ```sh
//! CAUSET_REDIS_SECONDS=600 cargo test --test system containers::redis_scripts:: -- --nocapture
//! ```

use std::thread;
use std::time::{Duration, Instant};

use super::cluster::{A, ContainerCluster, await_check};
use super::memory::Loader;
use super::number_from;
use crate::support::metrics::Metrics;
use crate::support::redis::{Client, encode, incompressible};
use crate::support::waiting::{now, pause};
use crate::support::{Endpoint, TIMEOUT, bad_scripts, timeouts, until};

const SLOW_SUBSCRIBERS: usize = 20;

/// Only SCRIPT KILL ends these soon. Database 1 is a cache, so none of them fills the store.
const ENDLESS_WRITERS: &[&str] = &[
    "while true do redis.call('INCR', KEYS[1]) end",
    "local text = string.rep('x', 100000) while true do redis.call('SET', KEYS[1], text) end",
    "redis.call('SELECT', 1) for at = 1, 1e12 do redis.call('SET', at, string.rep(at, 20)) end",
    "for at = 1, 1e12 do redis.call('SET', 'k' .. at, at) redis.call('DEL', 'k' .. at) end",
];

/// The clients of one node. Each method returns the number of its scripts, subscribers or pages.
struct Clients {
    to: Endpoint,
    end: Instant,
}

impl Clients {
    fn connect(&self) -> Client {
        Client::open(&self.to, TIMEOUT).expect("the node is alive")
    }

    fn repeat(&self, mut round: impl FnMut(&mut Client, usize)) -> usize {
        let mut client = self.connect();
        let mut rounds = 0;
        while rounds == 0 || now() < self.end {
            round(&mut client, rounds);
            rounds += 1;
            pause();
        }
        rounds
    }

    fn run_bad_scripts(&self, sources: &[&str], key: &str, first: usize) -> usize {
        self.repeat(|client, round| {
            bad_scripts::expect_failure(client, sources[(first + round) % sources.len()], key);
        })
    }

    /// Runs one writer after the other, and kills each once it has outlasted its span.
    fn run_endless_writers(&self, first: usize) -> usize {
        let mut operator = Client::open(&self.to, 8 * TIMEOUT).unwrap();
        let key = format!("endless{first}");
        self.repeat(|client, round| {
            let source = ENDLESS_WRITERS[(first + round) % ENDLESS_WRITERS.len()];
            client.send(encode(&["EVAL", source, "1", &key])).unwrap();
            until(8 * TIMEOUT, "the writer ends", || {
                operator.call("SCRIPT KILL");
                client.has_input()
            });
            let reply = client.receive().unwrap();
            assert!(
                matches!(reply.code(), Some("INDOUBT" | "TRYAGAIN")),
                "{source}: {reply}"
            );
            client.expect(&format!("SET {key} 0"), "OK");
        })
    }

    fn generate_scripts(&self, depth: usize, padding: &str) -> usize {
        let command = |number| match number % 2 {
            0 => format!("EVAL return({number}),'{padding}' 0"),
            _ => format!("SCRIPT LOAD return({number}),'{padding}'"),
        };
        depth
            * self
                .repeat(|client, round| client.run_all((round * depth..).take(depth).map(command)))
    }

    /// Publishes to subscribers that never read, and replaces them once the node has closed them.
    fn flood_subscribers(&self, channel: &str, bytes: usize) -> usize {
        let publish = format!("PUBLISH {channel} {}", incompressible(bytes));
        let rounds = self.repeat(|publisher, _| {
            let mut subscribers = [(); SLOW_SUBSCRIBERS].map(|()| self.connect());
            for (client, verb) in subscribers
                .iter_mut()
                .zip(["SUBSCRIBE", "PSUBSCRIBE"].iter().cycle())
            {
                client.run_all([format!("{verb} {channel}")]);
            }
            while publisher.call(&publish).bytes() != b"0" {}
        });
        rounds * SLOW_SUBSCRIBERS
    }

    fn serve_pages(&self, hash: &str) -> usize {
        let mut listener = self.connect();
        listener.run_all(["SUBSCRIBE views"]);
        self.repeat(|client, round| {
            client.expect("GET login", "ada");
            client.expect(&format!("SETEX session 900 page{round}"), "OK");
            client.expect(&format!("EVALSHA {hash} 1 views"), &(round + 1).to_string());
            client.expect(&format!("PUBLISH views {round}"), "1");
            listener.expect_next(&format!("[message views {round}]"));
        })
    }
}

#[test]
fn a_small_container_serves_its_users_beside_bad_scripts_and_slow_subscribers() {
    timeouts::use_defaults();
    let variables = [
        ("CAUSET_REDIS_PORT", "6379"),
        ("CAUSET_REDIS_SITE", "east"),
        ("CAUSET_EVICT", "page,redis/1/"),
    ];
    let Some(cluster) = ContainerCluster::start_small(1, &variables, "scripts") else {
        return;
    };
    let to = cluster.redis_port(A);
    let mut user = Client::open(&to, TIMEOUT).unwrap();
    let hash = user
        .call("SCRIPT LOAD return(redis.call('INCR',KEYS[1]))")
        .to_string();
    user.run_all(["SETEX login 9000 ada", &format!("EVALSHA {hash} 1 n")]);
    let seconds = number_from("CAUSET_REDIS_SECONDS");
    let value_bytes = if seconds.is_some() { 20 } else { 20_000 };
    Loader::at(cluster.published(A)).fill("page", value_bytes, 140);
    let metrics = || Metrics::parse(cluster.fetch(A, "/metrics").text());
    until(TIMEOUT, "the cache is full", || {
        metrics().sum(&["causet_evictions_total"]) > 0.0
    });

    let end = now() + Duration::from_secs(seconds.unwrap_or(6).into());
    let clients = &Clients { to, end };
    thread::scope(|scope| {
        for (kind, sources) in [("slow", bad_scripts::SLOW), ("large", bad_scripts::LARGE)] {
            for first in [0, 3] {
                let key = format!("{kind}{first}");
                scope.spawn(move || {
                    println!(
                        "{} {kind} scripts",
                        clients.run_bad_scripts(sources, &key, first)
                    );
                });
            }
        }
        for first in [0, 2] {
            scope.spawn(move || println!("{} endless writers", clients.run_endless_writers(first)));
        }
        for (depth, bytes) in [(1_000, 0), (10, 20_000)] {
            scope.spawn(move || {
                println!(
                    "{} different scripts",
                    clients.generate_scripts(depth, &"x".repeat(bytes))
                );
            });
        }
        for (channel, bytes) in [("small", 4_000), ("large", 1_000_000)] {
            scope.spawn(move || {
                println!(
                    "{} slow subscribers",
                    clients.flood_subscribers(channel, bytes)
                );
            });
        }
        println!("{} pages", clients.serve_pages(&hash));
    });
    cluster.print_peaks(&[A]);
    cluster.assert_alive(&[A]);
    await_check("no script or message is left", || {
        let metrics = metrics();
        let held = [
            "causet_redis_scripts_running",
            "causet_redis_subscribers",
            r#"causet_redis_site_bytes{use="deliveries"}"#,
        ]
        .map(|it| metrics.value(it));
        (held == [Some(0.0); 3]).ok_or(format!("{held:?}"))
    });
    user.expect(&format!("EVALSHA {hash} 1 n"), "2");
}
