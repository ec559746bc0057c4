//! Opens TCP connections to a `HOST:PORT`, in a way that the caller can abandon at any time.
//!
//! The system's name lookup blocks and cannot be cancelled. It therefore runs on a detached thread:
//! on tokio's blocking pool, it would hold up the shutdown of the runtime until the name server
//! answers. Attempts share the pending lookup, so a silent name server costs one thread for each
//! name, and a lookup that outlasts one attempt serves the next.
//!
//! The addresses of a name are tried in overlapping attempts, as in RFC 8305, section 5.

use std::future::poll_fn;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Mutex, MutexGuard};
use std::task::Poll;
use std::time::Duration;
use std::{io, thread};

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;

/// If an address has not answered within this time, the next one is tried alongside it.
const HEAD_START: Duration = Duration::from_millis(250);

/// The result of a lookup, or `None` while it is running.
type Lookup = watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>;

/// Opens connections to one `HOST:PORT`.
#[derive(Debug)]
pub(crate) struct Dialer {
    target: String,
    /// The lookup whose result no attempt has used yet.
    pending: Mutex<Option<Lookup>>,
}

impl Dialer {
    /// Returns a dialer for `target`, which is `HOST:PORT` or `IP:PORT`.
    pub(crate) fn new(target: &str) -> Self {
        Self {
            target: target.to_owned(),
            pending: Mutex::default(),
        }
    }

    /// Returns a connection to the first address that accepts one. The caller sets the time limit.
    ///
    /// # Errors
    /// If the lookup fails, or the attempts at all addresses do.
    pub(crate) async fn connect(&self) -> io::Result<TcpStream> {
        let addresses = match self.target.parse() {
            Ok(address) => vec![address],
            Err(_) => self.resolve().await?,
        };
        first_success(addresses.into_iter().map(TcpStream::connect)).await
    }

    async fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let mut lookup = self.join_or_start_lookup()?;
        let result = lookup.wait_for(Option::is_some).await;
        let result = result.ok().and_then(|result| result.clone());
        self.pending().take_if(|it| it.same_channel(&lookup));
        let result = result.unwrap_or_else(|| Err("the name lookup panicked".to_owned()));
        result.map_err(io::Error::other)
    }

    fn join_or_start_lookup(&self) -> io::Result<Lookup> {
        let mut pending = self.pending();
        if let Some(lookup) = &*pending {
            return Ok(lookup.clone());
        }
        let (sender, lookup) = watch::channel(None);
        let target = self.target.clone();
        let thread = thread::Builder::new().name("causet-lookup".to_owned());
        thread.spawn(move || {
            let found = target.to_socket_addrs().map(Iterator::collect);
            sender.send_replace(Some(found.map_err(|error| error.to_string())));
        })?;
        Ok(pending.insert(lookup).clone())
    }

    fn pending(&self) -> MutexGuard<'_, Option<Lookup>> {
        let pending = self.pending.lock();
        pending.expect("no code panics while holding the lock")
    }
}

/// Starts the attempts in order, each after a failure or after [`HEAD_START`]. Returns the first
/// success, or the last error.
async fn first_success<T, F>(mut attempts: impl Iterator<Item = F>) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let mut running = Vec::new();
    let mut last_error = io::Error::other("the name has no address");
    loop {
        running.extend(attempts.next().map(Box::pin));
        if running.is_empty() {
            return Err(last_error);
        }
        let next_result = poll_fn(|context| {
            for index in 0..running.len() {
                if let Poll::Ready(result) = running[index].as_mut().poll(context) {
                    drop(running.remove(index));
                    return Poll::Ready(result);
                }
            }
            Poll::Pending
        });
        match timeout(HEAD_START, next_result).await {
            Ok(Ok(success)) => return Ok(success),
            Ok(Err(error)) => last_error = error,
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Races attempts that each end after some milliseconds with a result. Returns the winner and
    /// the milliseconds that the race took.
    async fn race(attempts: &[(u64, Result<char, &str>)]) -> (Result<char, String>, u128) {
        let start = Instant::now();
        let attempts = attempts.iter().map(|&(ms, result)| async move {
            sleep(Duration::from_millis(ms)).await;
            result.map_err(io::Error::other)
        });
        let result = first_success(attempts).await;
        let result = result.map_err(|error| error.to_string());
        (result, start.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_starts_the_next_attempt_at_once() {
        assert_eq!(race(&[(1, Err("a")), (1, Ok('b'))]).await, (Ok('b'), 2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_address_delays_the_next_only_by_its_head_start() {
        let attempts = [(60_000, Err("a")), (1, Ok('b'))];
        assert_eq!(race(&attempts).await, (Ok('b'), 251));
    }

    #[tokio::test(start_paused = true)]
    async fn a_distant_address_still_wins_after_later_ones_have_failed() {
        assert_eq!(race(&[(600, Ok('a')), (1, Err("b"))]).await, (Ok('a'), 600));
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_error_is_returned_if_all_attempts_fail() {
        let attempts = [(1, Err("a")), (1, Err("b"))];
        assert_eq!(race(&attempts).await, (Err("b".to_owned()), 2));
    }
}
