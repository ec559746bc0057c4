//! A region's rate limiters, whose keys age through many lives while other members are down.
//!
//! Like a site's lock, a limiter has new keys in each epoch, and must count exactly in an even one.

use std::time::Duration;

use causet_simulator::site::{Region, Situation, Timer};

use super::faults::Epoch;
use super::redis::Resp;
use crate::support::limiters;
use crate::support::waiting::sleep;

const WINDOW_MS: u64 = 200;
/// The clocks of the nodes and of the test may differ by this much over a window.
const CLOCK_ERROR_MS: u64 = 20;
const SLIDING_REQUESTS: i64 = 10;
const PAUSE: Duration = Duration::from_millis(50);

/// A fixed window and a sliding one, with one client.
#[derive(Default)]
struct Limiter {
    epoch: u64,
    requests: i64,
    /// The requests in the present fixed window, which has begun after `began_ms`.
    in_window: i64,
    began_ms: u64,
}

impl Limiter {
    fn count_in_fixed_window(&mut self, pool: &mut Resp, region: Region) -> Result<(), String> {
        let key = format!("fixed:{region:?}:{}", self.epoch);
        let sent_ms = pool.now_ms();
        let count = pool.transact(
            region,
            &[
                format!("INCR {key}"),
                format!("PEXPIRE {key} {WINDOW_MS} NX"),
            ],
        )?[0]
            .number();
        self.in_window += 1;
        if count == Some(1) && pool.now_ms() + CLOCK_ERROR_MS >= self.began_ms + WINDOW_MS {
            self.in_window = 1;
            self.began_ms = sent_ms;
        }
        check(&key, count, self.in_window)
    }

    fn count_in_sliding_window(&mut self, pool: &mut Resp, region: Region) -> Result<(), String> {
        let key = format!("sliding:{region:?}:{}", self.epoch);
        self.requests += 1;
        let request = self.requests;
        let replies = pool.transact(
            region,
            &[
                format!("ZREMRANGEBYSCORE {key} -inf {}", request - SLIDING_REQUESTS),
                format!("ZADD {key} {request} {request}"),
                format!("ZCARD {key}"),
                format!("EXPIRE {key} 900"),
            ],
        )?;
        check(&key, replies[2].number(), request.min(SLIDING_REQUESTS))
    }
}

fn check(key: &str, count: Option<i64>, expected: i64) -> Result<(), String> {
    if count == Some(expected) {
        Ok(())
    } else {
        Err(format!(
            "{key} has counted {count:?} of {expected} requests"
        ))
    }
}

/// Counts requests until the drill ends.
pub(super) fn work(mut pool: Resp, region: Region, faults: &Epoch, situation: &Situation) {
    let mut limiter = Limiter::default();
    let mut windows = 0;
    while !situation.is_over() {
        let epoch = faults.get();
        if epoch != limiter.epoch {
            limiter = Limiter {
                epoch,
                ..Limiter::default()
            };
        }
        let counted = limiter
            .count_in_fixed_window(&mut pool, region)
            .and_then(|()| limiter.count_in_sliding_window(&mut pool, region));
        match counted {
            Ok(()) => windows += u32::from(limiter.in_window == 1),
            Err(error) => assert!(
                !faults.is_calm_since(epoch),
                "at {} ms: {error}",
                pool.now_ms()
            ),
        }
        sleep(PAUSE);
    }
    println!("{region:?} has counted {windows} windows");
    assert!(windows > 10);
}

/// Creates counters with their TTLs until the drill ends. Each name is used again after a DEL, and
/// is left alone after a failure, so that the end of the drill finds any damage.
pub(super) fn create_counters(mut pool: Resp, region: Region, situation: &Situation) {
    let mut failures = 0;
    for number in (0_u64..).take_while(|_| !situation.is_over()) {
        let name = format!("{region:?}:{failures}:{}", number % 101);
        let mut commands = limiters::commands(&name, number.is_multiple_of(2));
        commands.insert(0, format!("DEL {}{name}", limiters::PREFIX));
        if pool.run(region, &commands).is_err() {
            failures += 1;
            sleep(PAUSE);
        }
        sleep(PAUSE / 10);
    }
}
