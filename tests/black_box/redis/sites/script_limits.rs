//! A script that has written has the memory and the time to finish.

use crate::support::redis::{self, Client};
use crate::support::{TIMEOUT, slots};

/// The budget of a node with 1 GiB.
const SMALL_NODE: &[(&str, &str)] = &[("bodies-max-bytes", "67108864")];

/// Fills the sorted set `due` with `count` jobs of `bytes` each.
fn schedule(client: &mut Client, count: usize, bytes: usize) {
    for first in (0..count).step_by(100) {
        let jobs: Vec<_> = (first..first + 100)
            .map(|it| format!("{it} {it:0bytes$}"))
            .collect();
        client.expect(&format!("ZADD due {}", jobs.join(" ")), "100");
    }
}

/// This is how huey takes its scheduled tasks. They are nearly the most that the script can read.
#[test]
fn a_script_returns_the_megabytes_that_it_has_removed() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(1, SMALL_NODE);
    let mut client = Client::of(&cluster[0]);
    schedule(&mut client, 6_000, 2_160);
    let take = "local tasks = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', '+inf')
        if redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', '+inf') == #tasks then return tasks end";
    let reply = client.eval(take, "1 due");
    assert_eq!(reply.code(), None, "{reply}");
    assert_eq!(reply.items().len(), 6_000);
    client.expect("EXISTS due", "0");
}

#[test]
fn the_error_at_the_memory_limit_names_the_setting() {
    let cluster = redis::site(1, SMALL_NODE);
    let reply = Client::of(&cluster[0]).eval("return #string.rep('x', 3e7)", "0");
    assert!(reply.to_string().contains("--bodies-max-bytes"), "{reply}");
}

mod long {
    use super::*;

    /// The script goes by its node's CPU time, so it passes the limit of 5 s on any machine.
    #[test]
    #[ignore = "second tier"]
    fn a_script_that_has_written_and_keeps_calling_outlasts_the_time_limit() {
        slots::HEAVY.take_slot();
        let cluster = redis::site(1, &[]);
        let mut client = Client::open(&redis::endpoint(&cluster[0]), 10 * TIMEOUT).unwrap();
        let drain = "local function cpu()
          return tonumber(redis.call('INFO', 'cpu'):match('used_cpu_user:([%d.]+)'))
        end
        local start = cpu()
        repeat
          redis.call('INCR', KEYS[1])
          for _ = 1, 1e6 do end
        until cpu() > start + 7
        return 'drained'";
        assert_eq!(client.eval(drain, "1 jobs").to_string(), "drained");
    }
}
