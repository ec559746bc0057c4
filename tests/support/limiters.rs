//! Rate limiters that create a counter and set its TTL in one transaction or script.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::{io, thread};

use super::endpoint::Endpoint;
use super::redis::{Client, Reply, encode};
use super::waiting::{SetOnDrop, pause};
use super::{TIMEOUT, until};

pub(crate) const PREFIX: &str = "limiter:";
const CLIENTS: usize = 8;

/// The reads between the two writes make it likely that a fault falls between them.
const READS: usize = 10;

/// Returns the commands that create the counter `name`, with blanks only between their arguments.
pub(crate) fn commands(name: &str, is_script: bool) -> Vec<String> {
    let key = format!("{PREFIX}{name}");
    if is_script {
        let reads = "redis.call('GET',KEYS[1])".repeat(READS);
        return vec![format!(
            "EVAL redis.call('INCR',KEYS[1]){reads}redis.call('EXPIRE',KEYS[1],9000) 1 {key}"
        )];
    }
    let reads = format!("GET {key};").repeat(READS);
    format!("MULTI;INCR {key};{reads}EXPIRE {key} 9000;EXEC")
        .split(';')
        .map(str::to_owned)
        .collect()
}

fn count(client: &mut Client, name: &str, is_script: bool) -> io::Result<Vec<Reply>> {
    let commands = commands(name, is_script);
    let requests = commands
        .iter()
        .flat_map(|it| encode(&it.split(' ').collect::<Vec<_>>()));
    client.send(requests.collect::<Vec<_>>())?;
    commands.iter().map(|_| client.receive()).collect()
}

/// Runs `action` while clients create counters at `endpoints`. Returns the errors that they got.
pub(crate) fn during(endpoints: &[Endpoint], round: usize, action: impl FnOnce()) -> Vec<Reply> {
    let counters = AtomicUsize::new(0);
    let is_over = AtomicBool::new(false);
    let work = |endpoint: &Endpoint| {
        let mut errors = Vec::new();
        let mut client = Client::open(endpoint, TIMEOUT).ok();
        while !is_over.load(SeqCst) {
            let number = counters.fetch_add(1, SeqCst);
            if let Some(replies) = client.as_mut().and_then(|it| {
                count(it, &format!("{round}:{number}"), number.is_multiple_of(2)).ok()
            }) {
                errors.extend(
                    replies
                        .into_iter()
                        .filter(|it| it.to_string().contains('-')),
                );
            } else {
                pause();
                client = Client::open(endpoint, TIMEOUT).ok();
            }
        }
        errors
    };
    thread::scope(|scope| {
        let guard = SetOnDrop(&is_over);
        let workers: Vec<_> = endpoints
            .iter()
            .cycle()
            .take(CLIENTS)
            .map(|it| scope.spawn(|| work(it)))
            .collect();
        until(TIMEOUT, "the limiters count", || {
            counters.load(SeqCst) > 10 * CLIENTS
        });
        action();
        drop(guard);
        workers
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    })
}

/// Asserts that there are counters, and that each has its TTL. Returns their number.
#[track_caller]
pub(crate) fn assert_ttls(client: &mut Client) -> usize {
    let keys = client.call(&format!("KEYS {PREFIX}*"));
    let ttls = client.pipeline(keys.items().iter().map(|it| format!("TTL {it}")));
    let lasting: Vec<_> = keys
        .items()
        .iter()
        .zip(&ttls)
        .filter(|(_, ttl)| ttl.number() <= Some(0))
        .collect();
    assert!(
        !ttls.is_empty() && lasting.is_empty(),
        "of {} counters: {lasting:?}",
        ttls.len()
    );
    ttls.len()
}
