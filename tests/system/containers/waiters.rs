//! Thousands of clients each wait for four keys of their own while their site's home stops, in two
//! containers of 256 MiB. The clients of the home reconnect to the survivor.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use super::cluster::{A, B, ContainerCluster, await_check};
use super::docker;
use crate::support::metrics::Metrics;
use crate::support::redis::{self, Client, Reply, encode, incompressible};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{Endpoint, TIMEOUT};

const VARIABLES: &[(&str, &str)] = &[
    ("CAUSET_REDIS_PORT", "6379"),
    ("CAUSET_REDIS_SITE", "east"),
    ("CAUSET_REDIS_HOME", "east=redis/0/"),
];
const KEYS: usize = 4;
/// One node must have room for this many waiters.
const SERVED_MIN: usize = 3_000;
const REFUSALS: [&str; 2] = ["-ERR max number of clients reached", "-TRYAGAIN"];

#[test]
fn three_thousand_waiters_move_to_the_survivor_and_get_their_jobs() {
    stop_home_under_waiters("waiters", [SERVED_MIN, 0]);
}

#[test]
fn nine_thousand_waiters_are_served_or_refused_and_other_commands_go_on() {
    stop_home_under_waiters("excess-waiters", [4_500, 4_500]);
}

/// `counts` are the numbers of clients that first connect to the home and to the survivor.
fn stop_home_under_waiters(test: &str, counts: [usize; 2]) {
    let Some(_files) = redis::reserve_files_for_clients() else {
        return;
    };
    let Some(cluster) = &ContainerCluster::start_small(2, VARIABLES, test) else {
        return;
    };
    let home = await_home(cluster);
    let survivor = if home == A { B } else { A };
    let ports = [home, survivor].map(|it| cluster.redis_port(it));
    let [mut at_home, mut at_survivor] = ports.each_ref().map(connect);
    let mut user = connect(&ports[1]);
    let is_over = AtomicBool::new(false);
    let waiters = thread::scope(|scope| {
        let _guard = SetOnDrop(&is_over);
        scope.spawn(|| write_and_read(&mut user, &is_over));
        let mut waiters = Waiters::begin(counts, ports);
        waiters.await_blocked(&mut [&mut at_home, &mut at_survivor]);
        println!(
            "{} clients wait, and replica {home} stops",
            waiters.waiting.len()
        );
        cluster.print_peaks(&[home]);

        let stop = scope.spawn(|| cluster.stop(home));
        while !stop.is_finished() {
            waiters.poll();
            pause();
        }
        waiters.await_blocked(&mut [&mut at_survivor]);
        waiters.serve(&mut at_survivor);
        waiters
    });
    cluster.print_peaks(&[survivor]);
    cluster.assert_alive(&[survivor]);
    docker::check(&cluster.container(home), "{{.State.OOMKilled}}", "false").unwrap();
    at_survivor.expect("KEYS jobs:*", "[]");
    println!("{} served, refused: {:?}", waiters.served, waiters.refusals);
    assert!(waiters.served >= SERVED_MIN);
}

fn connect(to: &Endpoint) -> Client {
    Client::open(to, TIMEOUT).expect("the node is alive")
}

/// Waits until both nodes are healthy and agree on their home. Returns its index.
fn await_home(cluster: &ContainerCluster) -> usize {
    let home_seen_by = |node| {
        let metrics = Metrics::parse(cluster.fetch(node, "/metrics").text());
        let is_set = |words: &[&str]| metrics.sum(words) > 0.0;
        let is_home = |it: &usize| is_set(&["causet_redis_home", &cluster.address(*it)]);
        let home = cluster.all().find(is_home);
        home.filter(|_| is_set(&["causet_redis_healthy"]))
    };
    let mut home = A;
    await_check("the nodes agree on a home", || {
        match [A, B].map(home_seen_by) {
            [Some(one), Some(other)] if one == other => home = one,
            homes => return Err(format!("{homes:?}")),
        }
        Ok(())
    });
    home
}

/// Writes and reads small values and large ones. No command may fail.
fn write_and_read(user: &mut Client, is_over: &AtomicBool) {
    let large = incompressible(1 << 20);
    for round in (0..).take_while(|_| !is_over.load(Ordering::SeqCst)) {
        let (key, filler) = match round % 10 {
            0 => ("large", large.as_str()),
            _ => ("small", ""),
        };
        let value = format!("{round}{filler}");
        user.expect(&format!("SET {key} {value}"), "OK");
        user.expect(&format!("GET {key}"), &value);
        pause();
    }
}

fn key(waiter: usize, index: usize) -> String {
    format!("jobs:{waiter}:{}", index % KEYS)
}

/// A client in `BLPOP`. Its job is its number.
struct Waiter {
    number: usize,
    client: Client,
    is_at_home: bool,
}

impl Waiter {
    fn begin(number: usize, to: &Endpoint, is_at_home: bool) -> Self {
        let mut command = vec!["BLPOP".to_owned()];
        command.extend((0..KEYS).map(|it| key(number, it)));
        command.push("0".to_owned());
        let mut client = connect(to);
        client.send(encode(&command)).unwrap();
        Self {
            number,
            client,
            is_at_home,
        }
    }
}

struct Waiters {
    survivor: Endpoint,
    waiting: Vec<Waiter>,
    served: usize,
    /// The number of clients that each error has ended.
    refusals: BTreeMap<String, usize>,
}

impl Waiters {
    fn begin([at_home, at_survivor]: [usize; 2], [home, survivor]: [Endpoint; 2]) -> Self {
        let moving = (0..at_home).map(|it| Waiter::begin(it, &home, true));
        let staying = (0..at_survivor).map(|it| Waiter::begin(at_home + it, &survivor, false));
        Self {
            waiting: moving.chain(staying).collect(),
            survivor,
            served: 0,
            refusals: BTreeMap::new(),
        }
    }

    /// Takes the replies that have arrived, and reconnects the clients that the home has closed.
    fn poll(&mut self) {
        for mut waiter in std::mem::take(&mut self.waiting) {
            if !waiter.client.has_input() {
                self.waiting.push(waiter);
                continue;
            }
            match waiter.client.receive() {
                // A stopping node ends a wait as a timeout does, and then closes the connection.
                Ok(Reply::Null(_)) | Err(_) if waiter.is_at_home => {
                    let moved = Waiter::begin(waiter.number, &self.survivor, false);
                    self.waiting.push(moved);
                }
                Ok(reply) => self.record(waiter.number, &reply),
                Err(error) => panic!("the survivor has closed a waiter's connection: {error}"),
            }
        }
    }

    fn record(&mut self, number: usize, reply: &Reply) {
        let text = reply.to_string();
        if REFUSALS.iter().any(|it| text.starts_with(it)) {
            *self.refusals.entry(text).or_default() += 1;
        } else {
            assert_eq!(text, format!("[{} {number}]", key(number, number)));
            self.served += 1;
        }
    }

    /// Waits until each client is refused, or blocked at the node of one of these connections.
    fn await_blocked(&mut self, nodes: &mut [&mut Client]) {
        let blocked_at = |node: &mut Client| -> usize {
            let info = node.call("INFO clients").to_string();
            let mut lines = info.lines();
            let count = lines.find_map(|it| it.strip_prefix("blocked_clients:"));
            count.expect(&info).parse().unwrap()
        };
        await_check("each client is blocked or refused", || {
            self.poll();
            let blocked: usize = nodes.iter_mut().map(|it| blocked_at(it)).sum();
            let error = || format!("{blocked} of {} are blocked", self.waiting.len());
            (blocked == self.waiting.len()).ok_or_else(error)
        });
    }

    /// Pushes a job to one key of each waiting client, and waits for all replies.
    fn serve(&mut self, producer: &mut Client) {
        for batch in self.waiting.chunks(500) {
            let numbers = batch.iter().map(|it| it.number);
            producer.run_all(numbers.map(|it| format!("RPUSH {} {it}", key(it, it))));
        }
        await_check("each waiter gets its job", || {
            self.poll();
            let error = || format!("{} still wait", self.waiting.len());
            self.waiting.is_empty().ok_or_else(error)
        });
    }
}
