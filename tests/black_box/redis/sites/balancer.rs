//! Connection pools behind a round-robin balancer, through a rolling restart.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::{io, thread};

use super::{GLOBAL, restart_home};
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client, Reply};
use crate::support::waiting::{SetOnDrop, pause};
use crate::support::{Endpoint, TIMEOUT, eventually, slots, until};

const WORKERS: usize = 3;
const LOCKS: [&str; 2] = ["lock", "global:lock"];

/// Connections to all nodes, which take the commands in turn.
struct Pool(VecDeque<(Endpoint, Option<Client>)>);

impl Pool {
    fn new(endpoints: &[Endpoint]) -> Self {
        Self(endpoints.iter().map(|it| (it.clone(), None)).collect())
    }

    /// Runs a command, which must not fail. If a stopping node gives no reply, it has not run.
    #[track_caller]
    fn call(&mut self, command: &str) -> Reply {
        let arguments: Vec<_> = command.split(' ').collect();
        let reply = eventually(TIMEOUT, "a node replies", || {
            self.0.rotate_left(1);
            let (endpoint, idle) = &mut self.0[0];
            let mut client = idle
                .take()
                .map_or_else(|| Client::open(endpoint, TIMEOUT), Ok)?;
            let reply = client.try_call(&arguments)?;
            *idle = Some(client);
            io::Result::Ok(reply)
        });
        assert_eq!(reply.code(), None, "{command}: {reply}");
        reply
    }

    #[track_caller]
    fn expect(&mut self, command: &str, expected: &str) {
        assert_eq!(self.call(command).to_string(), expected, "{command}");
    }

    fn read_own_writes(&mut self, key: &str, value: &str) {
        self.expect(&format!("SETEX {key} 900 {value}"), "OK");
        self.expect(&format!("GET {key}"), value);
        self.expect(&format!("DEL {key}"), "1");
        self.expect(&format!("INCR {key}"), "1");
        self.expect(&format!("EXPIRE {key} 900"), "1");
    }

    /// Counts by GET and SET if it gets the lock. `grants` has the true count.
    fn count_under(&mut self, lock: &str, holder: &str, grants: &AtomicUsize) {
        if self
            .call(&format!("SET {lock} {holder} NX EX 900"))
            .to_string()
            == "OK"
        {
            let count = grants.fetch_add(1, SeqCst);
            self.expect(&format!("GET under:{lock}"), &count.to_string());
            self.expect(&format!("SET under:{lock} {}", count + 1), "OK");
            self.expect(&format!("GET {lock}"), holder);
            self.expect(&format!("DEL {lock}"), "1");
        }
    }
}

fn work_through_a_rolling_restart(count: usize, settings: &[(&str, &str)], on_disk: bool) {
    slots::HEAVY.take_slot();
    let dir = temp_dir();
    let mut cluster = redis::site_of((0..count).map(|node| {
        let data = path_in(&dir, &node.to_string());
        let disk = on_disk.then_some(("data-dir", data.as_str()));
        redis::site_node("east", &[GLOBAL, settings, disk.as_slice()].concat())
    }));
    let endpoints: Vec<_> = cluster.iter().map(redis::endpoint).collect();
    Client::of(&cluster[0]).run_all(LOCKS.map(|it| format!("SET under:{it} 0")));
    let grants = LOCKS.map(|_| AtomicUsize::new(0));
    let is_over = AtomicBool::new(false);
    let work = |worker: usize| {
        let mut pool = Pool::new(&endpoints);
        let mut numbers = Vec::new();
        while !is_over.load(SeqCst) {
            let number = pool.call("INCR numbers").number().unwrap();
            numbers.push(number);
            let value = format!("v{number}");
            pool.read_own_writes(&format!("own{worker}"), &value);
            for (lock, grants) in LOCKS.iter().zip(&grants) {
                pool.count_under(lock, &value, grants);
            }
            pause();
        }
        numbers
    };
    let mut numbers = thread::scope(|scope| {
        let guard = SetOnDrop(&is_over);
        let workers: [_; WORKERS] = std::array::from_fn(|it| scope.spawn(move || work(it)));
        let await_grants = || {
            for count in &grants {
                let goal = count.load(SeqCst) + 5;
                until(2 * TIMEOUT, "the lock is granted again", || {
                    assert!(
                        workers.iter().all(|it| !it.is_finished()),
                        "a worker has failed"
                    );
                    count.load(SeqCst) >= goal
                });
            }
        };
        await_grants();
        restart_home(&mut cluster);
        await_grants();
        for node in 0..count {
            cluster[node].stop();
            cluster[node].rejoin();
            cluster.await_connected();
            redis::await_home(&cluster);
            await_grants();
        }
        drop(guard);
        workers.map(|it| it.join().unwrap()).concat()
    });
    numbers.sort_unstable();
    assert_eq!(
        (1..)
            .zip(numbers)
            .find(|(expected, drawn)| expected != drawn),
        None
    );
}

#[test]
fn pools_read_their_writes_draw_distinct_numbers_and_hold_locks_alone() {
    work_through_a_rolling_restart(3, &[], false);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn pools_see_one_redis_in_shards_with_disks() {
        work_through_a_rolling_restart(4, &[("shard-count", "2")], true);
    }

    #[test]
    #[ignore = "second tier"]
    fn pools_see_one_redis_in_two_nodes_with_disks() {
        work_through_a_rolling_restart(2, &[], true);
    }
}
