//! Sends the same seeded commands to a sharded cluster and to `redis-server`, and compares the
//! replies with their types.
//!
//! ```sh
//! CAUSET_REDIS_REPLIES=100000 CAUSET_REDIS_SEED=7 cargo test --test black_box redis::differential
//! ```

mod commands;

use std::collections::BTreeSet;

use self::commands::{Command, Generator};
use crate::support::files::temp_dir;
use crate::support::redis::{self, Client, Reply, encode};
use crate::support::waiting::now;
use crate::support::{Process, TIMEOUT, eventually, ports, slots, tools};

struct Pair {
    causet: Client,
    redis: Client,
    /// The commands since the last FLUSHALL, for a failure's message.
    history: Vec<String>,
    /// The names of the commands that have succeeded.
    covered: BTreeSet<String>,
    replies: u64,
    /// The longest time for which one server was ahead of the other.
    slack_ms: u64,
}

impl Pair {
    fn compare(&mut self, pipeline: &[Command]) {
        let started = now();
        let bytes: Vec<u8> = pipeline.iter().flat_map(|it| encode(it)).collect();
        let [own, reference] = [&mut self.causet, &mut self.redis].map(|client| {
            client.send(&bytes).unwrap();
            pipeline
                .iter()
                .map(|_| client.receive().unwrap())
                .collect::<Vec<_>>()
        });
        self.slack_ms = self
            .slack_ms
            .max(started.elapsed().as_millis().try_into().unwrap());
        let mut queued = Vec::new();
        for (command, (own, reference)) in pipeline.iter().zip(own.iter().zip(&reference)) {
            self.history
                .push(command.join(&b' ').escape_ascii().to_string());
            match (name(command).as_str(), reference) {
                (_, Reply::Scalar(b'+', text)) if text == b"QUEUED" => {
                    assert_eq!(own, reference, "{:?}", self.history.last());
                    queued.push(command);
                }
                ("exec", Reply::Aggregate(_, results)) => {
                    assert_eq!(own.items().len(), results.len());
                    self.covered.insert(name(command));
                    for (index, command) in queued.drain(..).enumerate() {
                        self.judge(command, &own.items()[index], &results[index]);
                    }
                }
                _ => self.judge(command, own, reference),
            }
        }
    }

    fn judge(&mut self, command: &Command, own: &Reply, reference: &Reply) {
        let name = name(command);
        let is_alike = match (name.as_str(), own.number().zip(reference.number())) {
            ("ttl" | "pttl", Some((own @ 0.., reference @ 0..))) => {
                let unit_ms = if name == "ttl" { 1_000 } else { 1 };
                own.abs_diff(reference) <= 1 + (100 + 4 * self.slack_ms) / unit_ms
            }
            _ => normalized(command, own) == normalized(command, reference),
        };
        assert!(
            is_alike,
            "{}\n{name}: causet {own:?}, Redis {reference:?}",
            self.history.join("\n")
        );
        self.replies += 1;
        // Only the errors of these can match: this Redis has neither a cluster nor a replica.
        let has_only_errors =
            ["cluster", "readonly", "readwrite", "asking", "wait"].contains(&name.as_str());
        if own.code().is_none() || has_only_errors {
            if name == "flushall" {
                self.history.clear();
            }
            self.covered.insert(name);
        }
    }

    /// Compares whole scans, because the pages are each server's own choice.
    fn compare_scan(&mut self, command: &Command) {
        let [own, reference] = [&mut self.causet, &mut self.redis].map(|client| {
            let mut command = command.clone();
            let mut keys = BTreeSet::new();
            loop {
                let page = client.try_call(&command).unwrap();
                keys.extend(page.items()[1].items().iter().cloned());
                command[1] = page.items()[0].bytes().to_vec();
                if command[1] == b"0" {
                    return Reply::Aggregate(b'*', keys.into_iter().collect());
                }
            }
        });
        self.history
            .push(command.join(&b' ').escape_ascii().to_string());
        self.judge(command, &own, &reference);
    }
}

fn name(command: &Command) -> String {
    String::from_utf8_lossy(&command[0]).to_lowercase()
}

/// Removes the order that Redis leaves open, and the contents in which a server describes itself.
fn normalized(command: &Command, reply: &Reply) -> Reply {
    match (name(command).as_str(), reply) {
        (_, Reply::Scalar(b'-', _)) => reply.clone(),
        ("keys" | "hkeys" | "hvals" | "smembers", _) => sorted(reply, 1),
        ("hgetall", _) => sorted(reply, 2),
        (name @ ("hscan" | "sscan"), Reply::Aggregate(kind, page)) => Reply::Aggregate(
            *kind,
            vec![
                page[0].clone(),
                sorted(&page[1], if name == "hscan" { 2 } else { 1 }),
            ],
        ),
        ("hello" | "time" | "info" | "command", _) | ("client", Reply::Scalar(b':', _)) => {
            types(reply)
        }
        _ => reply.clone(),
    }
}

fn sorted(reply: &Reply, width: usize) -> Reply {
    let Reply::Aggregate(kind, items) = reply else {
        return reply.clone();
    };
    let mut groups = items.chunks(width).collect::<Vec<_>>();
    groups.sort();
    Reply::Aggregate(*kind, groups.concat())
}

fn types(reply: &Reply) -> Reply {
    match reply {
        Reply::Aggregate(kind, items) => Reply::Aggregate(*kind, items.iter().map(types).collect()),
        Reply::Scalar(kind, _) => Reply::Scalar(*kind, Vec::new()),
        Reply::Null(_) => reply.clone(),
    }
}

pub(super) fn start_redis() -> Option<(Process, Client)> {
    let mut command = tools::require_program("redis-server", &["--version"])?;
    let port = ports::take();
    command.args([
        "--bind",
        "127.0.0.1",
        "--save",
        "",
        "--port",
        &port.to_string(),
    ]);
    let process = Process::spawn(command);
    let mut client = eventually(TIMEOUT, "Redis listens", || {
        Client::open(&ports::loopback(port).into(), TIMEOUT)
    });
    // Other versions word some errors differently.
    let is_reference = client
        .call("INFO server")
        .to_string()
        .contains("redis_version:7.0.");
    tools::require("Redis 7.0", is_reference.then_some((process, client)))
}

pub(super) fn number_from(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

fn compare_in(protocol: u64, level: u64) {
    slots::HEAVY.take_slot();
    let Some((_server, redis)) = start_redis() else {
        return;
    };
    let dir = temp_dir();
    let settings = [("redis-local", "redis/"), ("evict", "redis/1/")];
    let cluster = match level {
        3 => redis::sharded_at_level_3(&dir, &settings),
        _ => redis::sharded(&settings),
    };
    let mut generator = Generator::new(10 * number_from("CAUSET_REDIS_SEED", 0) + protocol);
    let mut pair = Pair {
        causet: Client::of(&cluster[0]),
        redis,
        history: Vec::new(),
        covered: BTreeSet::new(),
        replies: 0,
        slack_ms: 0,
    };
    pair.compare(&[generator.fill(&format!("HELLO {protocol}"))]);
    while pair.replies < number_from("CAUSET_REDIS_REPLIES", 6_000) {
        for _ in 0..40 {
            pair.compare(&generator.pipeline());
        }
        pair.compare_scan(&generator.fill("SCAN 0 MATCH $pattern COUNT 1|3|100"));
        pair.compare_scan(&generator.fill("SCAN 0 TYPE string|hash|SET|list"));
        pair.compare(
            &[
                "FLUSHDB",
                "DBSIZE",
                "SELECT 0|1",
                "KEYS *",
                "FLUSHALL ASYNC|SYNC",
            ]
            .map(|it| generator.fill(it)),
        );
    }

    let mut names = BTreeSet::new();
    for own in pair.causet.call("COMMAND").items().iter().map(Reply::items) {
        if !own[0].bytes().starts_with(b"causet.") {
            let reference = pair.redis.call(&format!("COMMAND INFO {}", own[0]));
            let reference = reference.items()[0].items();
            assert_eq!((&own[..2], &own[3..6]), (&reference[..2], &reference[3..6]));
            names.insert(own[0].to_string());
        }
    }
    let reset = "SELECT 1; SET k v; CLIENT SETNAME n; MULTI; RESET; GET k; CLIENT GETNAME; QUIT";
    for command in reset.split("; ") {
        pair.compare(&[generator.fill(command)]);
    }
    assert!(pair.causet.gets_closed());
    assert_eq!(pair.covered, names);
    assert!(cluster.iter().all(|node| node.level() == level));
    println!("{} replies match in RESP {protocol}", pair.replies);
}

#[test]
fn every_command_replies_like_redis_in_resp_2() {
    compare_in(2, 4);
}

#[test]
fn every_command_replies_like_redis_in_resp_3() {
    compare_in(3, 4);
}

#[test]
fn every_command_replies_like_redis_at_level_3_and_none_raises_the_level() {
    compare_in(2, 3);
}
