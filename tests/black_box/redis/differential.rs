//! Sends the same seeded commands to a sharded cluster and to `redis-server`, and compares the
//! replies with their types.
//!
//! ```sh
//! CAUSET_REDIS_REPLIES=100000 CAUSET_REDIS_SEED=7 cargo test --test black_box \
//!   redis::differential -- --include-ignored
//! ```

mod commands;
mod publishing;
mod scripts;
mod templates;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use self::commands::{Command, Generator, name};
use super::reference::RedisServer;
use super::sites::{home_first, restart_home};
use crate::support::redis::{self, Client, Reply, encode};
use crate::support::waiting::{SetOnDrop, now};
use crate::support::{Cluster, Replica, slots, tools};

/// The commands that are compared only where all keys have one home, and none is evictable.
const QUEUE_COMMANDS: &str = "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin lmove \
    lmpop lpop rpop rpoplpush xadd xdel xlen xrange xread xrevrange xtrim";

/// Only [`scripts`] and [`publishing`] compare these.
const STATEFUL_COMMANDS: [&str; 7] = [
    "evalsha",
    "evalsha_ro",
    "script",
    "subscribe",
    "unsubscribe",
    "psubscribe",
    "punsubscribe",
];

/// The settings of the nodes under comparison.
pub(crate) const SETTINGS: &[(&str, &str)] = &[("evict", "redis/1/")];

struct Pair {
    _server: RedisServer,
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
    /// Returns `None` if Redis is not installed.
    fn start(node: &Replica) -> Option<Self> {
        let (server, redis) = start_redis()?;
        Some(Self {
            _server: server,
            causet: Client::of(node),
            redis,
            history: Vec::new(),
            covered: BTreeSet::new(),
            replies: 0,
            slack_ms: 0,
        })
    }

    /// Compares rounds while `goes_on` accepts the number of replies. Each ends with empty
    /// databases.
    fn compare_rounds(&mut self, generator: &mut Generator, goes_on: impl Fn(u64) -> bool) {
        while goes_on(self.replies) {
            for command in generator.begin_round() {
                // These are slow and set no TTL, so they must not add to the slack.
                let [own, reference] =
                    [&mut self.causet, &mut self.redis].map(|it| it.try_call(&command).unwrap());
                self.record(&command);
                self.judge(&command, &own, &reference);
            }
            for _ in 0..40 {
                self.compare(&generator.pipeline());
            }
            for template in [
                "SCAN 0 MATCH $pattern COUNT 1|3|100",
                "SCAN 0 TYPE string|hash|SET|zset|list",
                "HSCAN $h 0 MATCH *|*|p1*|*7 COUNT 30|700",
                "SSCAN $m 0 MATCH *|*|p1*|*7 COUNT 30|700",
                "ZSCAN $z 0 MATCH *|*|p1*|*7 COUNT 30|700",
            ] {
                let command = generator.fill(template);
                if generator.allows(&command) {
                    self.compare_scan(&command);
                }
            }
            let end = [
                "FLUSHDB",
                "DBSIZE",
                "SELECT 0|1",
                "KEYS *",
                "FLUSHALL ASYNC|SYNC",
            ];
            self.compare(&end.map(|it| generator.fill(it)));
            // No deadline is left that an earlier delay could have shifted.
            self.slack_ms = 0;
        }
    }

    fn allow_for(&mut self, delay: Duration) {
        self.slack_ms = self.slack_ms.max(delay.as_millis().try_into().unwrap());
    }

    fn record(&mut self, command: &Command) {
        let text = command.join(&b' ').escape_ascii().to_string();
        self.history.push(format!("{text:.200}"));
    }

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
        self.allow_for(started.elapsed());
        let mut queued = Vec::new();
        for (command, (own, reference)) in pipeline.iter().zip(own.iter().zip(&reference)) {
            self.record(command);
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
            ("ttl" | "pttl" | "expiretime" | "pexpiretime", Some((own @ 0.., reference @ 0..))) => {
                let unit_ms = if name.starts_with('p') { 1 } else { 1_000 };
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
        let name = name(command);
        let cursor = if name == "scan" { 1 } else { 2 };
        let [own, reference] = [&mut self.causet, &mut self.redis].map(|client| {
            let mut command = command.clone();
            let mut found = BTreeSet::new();
            loop {
                let reply = client.try_call(&command).unwrap();
                let Reply::Aggregate(kind, page) = &reply else {
                    return reply;
                };
                found.extend(page[1].items().chunks(scan_width(&name)).map(<[_]>::to_vec));
                command[cursor] = page[0].bytes().to_vec();
                if command[cursor] == b"0" {
                    let all = Reply::Aggregate(b'*', found.into_iter().flatten().collect());
                    return Reply::Aggregate(*kind, vec![page[0].clone(), all]);
                }
            }
        });
        self.record(command);
        self.judge(command, &own, &reference);
    }
}

/// Returns the number of items that a scan gives for each key or part.
fn scan_width(name: &str) -> usize {
    if matches!(name, "hscan" | "zscan") {
        2
    } else {
        1
    }
}

/// Removes the order that Redis leaves open, and the contents in which a server describes itself.
fn normalized(command: &Command, reply: &Reply) -> Reply {
    match (name(command).as_str(), reply) {
        (_, Reply::Scalar(b'-', _)) => reply.clone(),
        ("keys" | "hkeys" | "hvals" | "smembers" | "sunion" | "sinter" | "sdiff" | "spop", _) => {
            sorted(reply, 1)
        }
        // This count exceeds every set. `collections.rs` checks the members that others draw.
        ("srandmember", _) if command.last().unwrap() == b"100000" => sorted(reply, 1),
        ("pubsub", _) if command.iter().any(|it| it == b"CHANNELS") => sorted(reply, 1),
        ("srandmember" | "hrandfield" | "zrandmember" | "randomkey" | "memory", _) => types(reply),
        ("hgetall", _) => sorted(reply, 2),
        (name @ ("hscan" | "sscan" | "zscan"), Reply::Aggregate(kind, page)) => Reply::Aggregate(
            *kind,
            vec![page[0].clone(), sorted(&page[1], scan_width(name))],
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

pub(super) fn start_redis() -> Option<(RedisServer, Client)> {
    // Redis notices the timeout of a blocked command only so often.
    let server = RedisServer::start(&["--hz", "500"])?;
    let mut client = server.client();
    // Other versions word some errors differently.
    let is_reference = client
        .call("INFO server")
        .to_string()
        .contains("redis_version:7.0.");
    tools::require("Redis 7.0", is_reference.then_some((server, client)))
}

pub(super) fn number_from(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// Returns the names of the commands of Redis that `node` serves, and the generator can draw.
pub(crate) fn commands_of(node: &Replica) -> BTreeSet<String> {
    let list = Client::of(node).call("COMMAND LIST");
    list.items()
        .iter()
        .map(Reply::to_string)
        .filter(|it| is_in_redis(it) && !STATEFUL_COMMANDS.contains(&it.as_str()))
        .filter(|name| !QUEUE_COMMANDS.split(' ').any(|it| it == name))
        .collect()
}

fn commands_with_queues(node: &Replica) -> BTreeSet<String> {
    let mut names = commands_of(node);
    names.extend(QUEUE_COMMANDS.split(' ').map(String::from));
    names
}

/// A `redis-server` that holds data does not know SENTINEL.
fn is_in_redis(name: &str) -> bool {
    !name.starts_with("causet.") && name != "sentinel"
}

fn generator_for(node: &Replica, protocol: u64, names: &BTreeSet<String>) -> Generator {
    let mut generator = Generator::new(
        10 * number_from("CAUSET_REDIS_SEED", 0) + protocol,
        names.clone(),
    );
    generator.is_for_site = commands_of(node).contains("role");
    generator
}

/// Compares the commands with these `names` at a node with [`SETTINGS`]. Each must succeed once.
pub(crate) fn compare_at(node: &Replica, protocol: u64, names: &BTreeSet<String>) {
    let Some(mut pair) = Pair::start(node) else {
        return;
    };
    let mut generator = generator_for(node, protocol, names);
    pair.compare(&[generator.fill(&format!("HELLO {protocol}"))]);
    compare_to_the_end(pair, generator, names);
}

fn compare_to_the_end(mut pair: Pair, mut generator: Generator, names: &BTreeSet<String>) {
    pair.compare_rounds(&mut generator, |it| {
        it < number_from("CAUSET_REDIS_REPLIES", 10_000)
    });
    // A rare command may need further rounds to succeed once.
    for _ in 0..100 {
        let start = pair.replies;
        let has_gap = names
            .difference(&pair.covered)
            .any(|it| !["reset", "quit", "slowlog"].contains(&it.as_str()));
        pair.compare_rounds(&mut generator, |it| has_gap && it == start);
    }

    for own in pair.causet.call("COMMAND").items().iter().map(Reply::items) {
        if is_in_redis(&own[0].to_string()) {
            let reference = pair.redis.call(&format!("COMMAND INFO {}", own[0]));
            let reference = reference.items()[0].items();
            assert_eq!((&own[..2], &own[3..6]), (&reference[..2], &reference[3..6]));
        }
    }
    // In a site, a transaction cannot hold these, and the rounds would put them into one.
    if names.contains("slowlog") {
        for command in [
            "SLOWLOG RESET",
            "SLOWLOG GET 0",
            "SLOWLOG GET -2",
            "SLOWLOG LEN 1",
        ] {
            pair.compare(&[generator.fill(command)]);
        }
    }
    let reset = "SELECT 1; SET k v; CLIENT SETNAME n; MULTI; RESET; GET k; CLIENT GETNAME; QUIT";
    let end = if names.contains("reset") {
        reset
    } else {
        "QUIT"
    };
    for command in end.split("; ") {
        pair.compare(&[generator.fill(command)]);
    }
    assert!(pair.causet.gets_closed());
    assert_eq!(pair.covered, *names);
    println!("{} replies match", pair.replies);
}

fn compare_in(protocol: u64) {
    slots::HEAVY.take_slot();
    let cluster = redis::sharded(SETTINGS);
    compare_at(
        &cluster[0],
        protocol,
        &commands_of_several_regions(&cluster[0]),
    );
}

/// Leaves out the commands that several regions refuse. The tests of one site compare those.
pub(crate) fn commands_of_several_regions(node: &Replica) -> BTreeSet<String> {
    let mut names = commands_of(node);
    names.retain(|it| !["zpopmin", "zpopmax", "zmpop", "ltrim"].contains(&it.as_str()));
    names
}

/// Restarts each node of a site while it is the home, and compares at another node meanwhile.
fn compare_in_site(protocol: u64, nodes: usize, settings: &[(&str, &str)]) {
    slots::HEAVY.take_slot();
    let mut cluster = redis::site(nodes, &[settings, &[("evict", "redis/1/")]].concat());
    let Some(mut pair) = Pair::start(&cluster[0]) else {
        return;
    };
    let names = commands_of(&cluster[0]);
    // A change of the home fails the next EXEC after a WATCH, which Redis would run.
    let mut without_watch = names.clone();
    without_watch.remove("watch");
    let mut generator = generator_for(&cluster[0], protocol, &without_watch);
    for restarts in 0..=nodes {
        let [_, relaying] = home_first(&cluster);
        pair.causet = Client::of(&cluster[relaying]);
        pair.redis.expect("RESET", "RESET");
        pair.compare(&[generator.fill(&format!("HELLO {protocol}"))]);
        if restarts < nodes {
            let is_over = AtomicBool::new(false);
            thread::scope(|scope| {
                let _guard = SetOnDrop(&is_over);
                scope.spawn(|| {
                    pair.compare_rounds(&mut generator, |_| !is_over.load(Ordering::SeqCst));
                });
                restart_home(&mut cluster);
            });
        }
    }
    compare_to_the_end(pair, generator_for(&cluster[0], protocol, &names), &names);
}

/// Compares commands and scripts at the node after the home, and messages at the first two nodes.
pub(crate) fn compare_relayed(cluster: &Cluster, protocol: u64) {
    let [_, node] = home_first(cluster).map(|it| &cluster[it]);
    let names = commands_of(node);
    let clear = || Client::of(node).run_all(["FLUSHALL", "SCRIPT FLUSH"]);
    clear();
    compare_at(node, protocol, &names);
    clear();
    scripts::compare_at(cluster, protocol);
    clear();
    publishing::compare_at(cluster, protocol);
}

fn compare_queues(protocol: u64, nodes: usize, settings: &[(&str, &str)]) {
    slots::HEAVY.take_slot();
    let cluster = redis::site(nodes, settings);
    let [_, node] = home_first(&cluster).map(|it| &cluster[it]);
    compare_at(node, protocol, &commands_with_queues(node));
}

#[test]
fn global_queues_reply_like_redis() {
    compare_queues(3, 2, &[("redis-global", "redis/")]);
}

/// Redis rounds after each addition, and causet rounds each amount to 17 decimals.
#[test]
fn fractional_sums_agree_with_redis_in_twelve_digits() {
    let node = redis::node(&[]).start();
    let Some(mut pair) = Pair::start(&node) else {
        return;
    };
    let mut generator = generator_for(&node, 2, &commands_of(&node));
    for amounts in [
        "0.1|0.7|3.14159|1.2345678901234567e-3",
        "1e15|0.1",
        "3e18|1e25|7",
    ] {
        for template in ["INCRBYFLOAT s #", "HINCRBYFLOAT h f #", "ZINCRBY z # m"].repeat(200) {
            let command = generator.fill(&template.replace('#', amounts));
            let [own, reference] = [&mut pair.causet, &mut pair.redis].map(|it| {
                it.try_call(&command)
                    .unwrap()
                    .to_string()
                    .parse::<f64>()
                    .unwrap()
            });
            assert!(
                (own / reference - 1.0).abs() < 1e-12,
                "{template}: {own} and {reference}"
            );
        }
    }
}

/// The comparisons in a site require that each served command succeeds once.
#[test]
fn each_command_of_redis_is_compared_or_refused_with_a_reason() {
    let cluster = redis::site(1, &[]);
    let Some(mut pair) = Pair::start(&cluster[0]) else {
        return;
    };
    let compared = commands_with_queues(&cluster[0]);
    for command in pair.redis.call("COMMAND").items() {
        let name = command.items()[0].to_string();
        if compared.contains(&name) || STATEFUL_COMMANDS.contains(&name.as_str()) {
            continue;
        }
        let reply = pair.causet.call(&name).to_string();
        assert!(
            reply.starts_with("-UNSUPPORTED") && reply.split(' ').count() > 5,
            "{name}: {reply}"
        );
        let categories = command.items()[6].to_string();
        let is_data = ["@string", "@hash", "@set", "@sortedset", "@bitmap", "@list"]
            .iter()
            .any(|it| categories.contains(it));
        assert!(
            !is_data || ["lcs", "sort", "sort_ro"].contains(&name.as_str()),
            "{name}"
        );
    }
}

#[test]
fn every_command_replies_like_redis_in_resp_2() {
    compare_in(2);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_site_with_shards_and_global_keys_replies_like_redis_through_a_rolling_restart() {
        let settings = [("shard-count", "2"), ("redis-global", "redis/")];
        compare_in_site(2, 4, &settings);
    }

    #[test]
    #[ignore = "second tier"]
    fn assigned_queues_reply_like_redis_from_two_shards() {
        compare_queues(2, 4, &[("shard-count", "2"), ("redis-home", "east=redis/")]);
    }

    #[test]
    #[ignore = "second tier"]
    fn a_site_replies_like_redis_from_its_worker_threads() {
        slots::HEAVY.take_slot();
        compare_relayed(&redis::site(2, &[("inline-connections", "0")]), 3);
    }

    #[test]
    #[ignore = "second tier"]
    fn every_command_replies_like_redis_in_resp_3() {
        compare_in(3);
    }

    #[test]
    #[ignore = "second tier"]
    fn a_site_replies_like_redis_through_a_rolling_restart() {
        compare_in_site(3, 3, &[]);
    }
}
