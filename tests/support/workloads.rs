//! Ends `causet verify` and `causet bench` after a number of requests.
//!
//! Both commands run for a given time, in which a busy machine may send no request at all. A test
//! therefore gives them far more time than they need, and interrupts them once they have sent
//! enough.

use super::process::{COMMAND_TIMEOUT, Finished, Process, Signal};
use super::replica::Replica;
use super::waiting::until;

/// The flags of `causet verify` for such a run. Its requests fit in one history.
pub(crate) const VERIFY_FLAGS: [&str; 2] = ["--seconds=60", "--rate=300"];
/// The flag of `causet bench` for such a run.
pub(crate) const BENCH_FLAG: &str = "--duration=600";

/// The line that `causet verify` prints when its clients start.
pub(crate) const VERIFY_STARTED: &str = "the clients are at work";

/// Returns the number of requests for keys to which these replicas have responded.
pub(crate) fn key_requests<'a>(replicas: impl IntoIterator<Item = &'a Replica>) -> f64 {
    let count = |replica: &Replica| {
        let metrics = replica.metrics();
        let sum = |route| metrics.sum(&["causet_http_requests_total", route]);
        sum("/kvs") + sum("/batch")
    };
    replicas.into_iter().map(count).sum()
}

/// Waits until `requests`, a counter of the servers, has grown by `count`.
#[track_caller]
pub(crate) fn await_requests(count: u32, requests: impl Fn() -> f64) {
    let goal = requests() + f64::from(count);
    until(COMMAND_TIMEOUT, "enough requests have been sent", || {
        requests() >= goal
    });
}

/// Interrupts `causet verify` once its clients have sent `count` requests, and waits for its exit.
#[track_caller]
pub(crate) fn finish_verify(verify: Process, count: u32, requests: impl Fn() -> f64) -> Finished {
    verify.await_stderr_line(VERIFY_STARTED);
    await_requests(count, requests);
    verify.signal(Signal::INT);
    verify.finish()
}

/// Interrupts `causet bench` once it has measured `count` requests, and waits for its exit. Asserts
/// that the command reports no problem except the interruption.
#[track_caller]
pub(crate) fn finish_bench(bench: Process, count: u32, requests: impl Fn() -> f64) -> Finished {
    bench.await_stderr_line("measuring");
    await_requests(count, requests);
    bench.signal(Signal::INT);
    let output = bench.finish().expect_code(1);
    assert_eq!(output.last_stderr_line(), "causet: interrupted");
    output
}
