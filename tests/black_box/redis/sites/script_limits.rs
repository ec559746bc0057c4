//! A script that has written has the memory to finish.

use crate::support::redis::{self, Client};
use crate::support::slots;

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
