//! Caches the IP addresses of host names, so that DNS is off the data path.
//!
//! - Only a name that has never resolved makes its caller wait. Otherwise the caller gets the last
//!   good addresses at once, and a lookup refreshes them in the background.
//! - A failed lookup changes nothing. Addresses do not expire.
//! - Each name has at most one lookup in flight, which continues if its caller gives up.
//!
//! The system's resolver blocks and cannot be cancelled. Each lookup therefore runs on a detached
//! thread. Tokio's blocking pool is not used, because a runtime waits for that pool when it ends.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use tokio::sync::watch;
use tokio::time::Instant;

use crate::core::id::Address;

/// The shortest time between the starts of two lookups of one name.
const REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// Beyond this many names, the cache drops the name with the oldest lookup.
const NAMES_MAX: usize = 4_096;

/// While this many lookups are in flight, no other lookup starts. Callers retry.
const LOOKUPS_MAX: usize = 256;

/// The most addresses that are kept for one name. Further ones are ignored.
const ADDRESSES_MAX: usize = 16;

/// A blocking function that resolves a host name. The ports in its result are ignored.
type Lookup = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// A cache of DNS lookups. Clones share the cache, and any thread may use them.
#[derive(Clone)]
pub(super) struct Resolver {
    lookup: Arc<Lookup>,
    names: Arc<Mutex<BTreeMap<String, CachedName>>>,
}

struct CachedName {
    state: watch::Sender<NameState>,
    lookup_started: Instant,
}

#[derive(Default)]
struct NameState {
    /// The result of the last successful lookup. Empty if there was none.
    addresses: Vec<SocketAddr>,
    /// The reason why the last lookup failed, if it did.
    failure: Option<String>,
    is_in_flight: bool,
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").finish_non_exhaustive()
    }
}

impl Default for Resolver {
    /// Returns an empty cache in front of the system's resolver.
    fn default() -> Self {
        Self::new(|name| Ok((name, 0).to_socket_addrs()?.collect()))
    }
}

impl Resolver {
    pub(super) fn new(
        lookup: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        Self {
            lookup: Arc::new(lookup),
            names: Arc::default(),
        }
    }

    /// Returns at least one socket address for `address`, and starts a refresh if one is due.
    pub(super) async fn resolve(&self, address: Address) -> io::Result<Vec<SocketAddr>> {
        if let Some(socket) = address.socket() {
            return Ok(vec![socket]);
        }
        let text = address.to_string();
        let name = text.rsplit_once(':').map_or(&*text, |(name, _)| name);
        let mut state = self.refresh(name)?;
        let state = state.wait_for(|state| !state.addresses.is_empty() || !state.is_in_flight);
        let state = state.await.map_err(io::Error::other)?;
        if state.addresses.is_empty() {
            let reason = state.failure.as_deref().unwrap_or("no address");
            return Err(io::Error::other(format!("cannot resolve {name}: {reason}")));
        }
        let mut sockets = state.addresses.clone();
        for socket in &mut sockets {
            socket.set_port(address.port());
        }
        Ok(sockets)
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<String, CachedName>> {
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a lookup of `name` if one is due and allowed, and returns the name's state.
    fn refresh(&self, name: &str) -> io::Result<watch::Receiver<NameState>> {
        let mut names = self.names();
        let known = names.get(name);
        let is_due = known.is_none_or(CachedName::is_due);
        if !is_due || names.values().filter(|it| it.is_in_flight()).count() >= LOOKUPS_MAX {
            let state = known.map(|entry| entry.state.subscribe());
            return state.ok_or_else(|| io::Error::other("too many lookups are in flight"));
        }
        let state = known.map_or_else(watch::Sender::default, |entry| entry.state.clone());
        let receiver = state.subscribe();
        self.start_lookup(name, &state);
        let entry = CachedName {
            state,
            lookup_started: Instant::now(),
        };
        names.insert(name.to_owned(), entry);
        if names.len() > NAMES_MAX {
            evict_oldest(&mut names);
        }
        Ok(receiver)
    }

    fn start_lookup(&self, name: &str, state: &watch::Sender<NameState>) {
        state.send_modify(|state| state.is_in_flight = true);
        let lookup = self.lookup.clone();
        let name = name.to_owned();
        let results = state.clone();
        let thread = std::thread::Builder::new().name("lookup".to_owned());
        let started = thread.spawn(move || {
            let result = lookup(&name);
            if let Err(error) = &result {
                log::debug!("cannot resolve {name}: {error}");
            }
            results.send_modify(|state| state.finish_lookup(result));
        });
        if let Err(error) = started {
            state.send_modify(|state| state.finish_lookup(Err(error)));
        }
    }
}

impl CachedName {
    fn is_in_flight(&self) -> bool {
        self.state.borrow().is_in_flight
    }

    fn is_due(&self) -> bool {
        !self.is_in_flight() && self.lookup_started.elapsed() >= REFRESH_INTERVAL
    }
}

impl NameState {
    fn finish_lookup(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.is_in_flight = false;
        self.failure = result.as_ref().err().map(ToString::to_string);
        if let Ok(mut addresses) = result
            && !addresses.is_empty()
        {
            addresses.truncate(ADDRESSES_MAX);
            self.addresses = addresses;
        }
    }
}

fn evict_oldest(names: &mut BTreeMap<String, CachedName>) {
    let idle = names.iter().filter(|(_, entry)| !entry.is_in_flight());
    let oldest = idle.min_by_key(|(_, entry)| entry.lookup_started);
    if let Some(name) = oldest.map(|(name, _)| name.clone()) {
        names.remove(&name);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use futures::FutureExt;
    use futures::future::join_all;

    use super::*;

    type Answer = io::Result<Vec<SocketAddr>>;

    /// Returns a resolver whose lookups each block until the test sends an answer.
    fn scripted() -> (Resolver, mpsc::Sender<Answer>) {
        let (answers, receiver) = mpsc::channel();
        let receiver = Mutex::new(receiver);
        let lookup = move |_: &str| receiver.lock().unwrap().recv().map_err(io::Error::other)?;
        (Resolver::new(lookup), answers)
    }

    fn sockets(text: &str) -> Vec<SocketAddr> {
        vec![text.parse().unwrap()]
    }

    fn address(text: &str) -> Address {
        text.parse().unwrap()
    }

    async fn await_lookup(resolver: &Resolver, name: &str) {
        let mut state = resolver.names()[name].state.subscribe();
        state.wait_for(|it| !it.is_in_flight).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn one_lookup_serves_all_callers_and_outlives_those_that_give_up() {
        let (resolver, answers) = scripted();
        for _ in 0..3 {
            assert!(resolver.resolve(address("db:1")).now_or_never().is_none());
            tokio::time::advance(REFRESH_INTERVAL).await;
        }
        assert_eq!(Arc::strong_count(&resolver.lookup), 2, "one thread runs");
        answers.send(Ok(sockets("127.0.0.2:0"))).unwrap();
        let found = resolver.resolve(address("db:2")).await.unwrap();
        assert_eq!(found, sockets("127.0.0.2:2"));
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_good_address_is_used_until_a_lookup_finds_another() {
        let (resolver, answers) = scripted();
        let cached = || resolver.resolve(address("db:1")).now_or_never().unwrap();
        answers.send(Ok(sockets("127.0.0.2:0"))).unwrap();
        resolver.resolve(address("db:1")).await.unwrap();
        let failure = Err(io::Error::other("no name server"));
        for answer in [failure, Ok(Vec::new()), Ok(sockets("127.0.0.3:0"))] {
            tokio::time::advance(REFRESH_INTERVAL).await;
            assert_eq!(cached().unwrap(), sockets("127.0.0.2:1"));
            answers.send(answer).unwrap();
            await_lookup(&resolver, "db").await;
        }
        assert_eq!(cached().unwrap(), sockets("127.0.0.3:1"));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_name_fails_with_the_reason_and_is_looked_up_again_later() {
        let (resolver, answers) = scripted();
        answers.send(Err(io::Error::other("unknown"))).unwrap();
        answers.send(Ok(sockets("127.0.0.2:0"))).unwrap();
        for _ in 0..2 {
            let error = resolver.resolve(address("db:1")).await.unwrap_err();
            assert_eq!(error.to_string(), "cannot resolve db: unknown");
        }
        tokio::time::advance(REFRESH_INTERVAL).await;
        resolver.resolve(address("db:1")).await.unwrap();
    }

    #[tokio::test]
    async fn the_names_of_a_large_cluster_are_looked_up_concurrently() {
        let all_started = Barrier::new(96);
        let resolver = Resolver::new(move |_| {
            all_started.wait();
            Ok(sockets("127.0.0.2:0"))
        });
        let lookups = (0..96).map(|i| resolver.resolve(address(&format!("db{i}:1"))));
        assert!(join_all(lookups).await.iter().all(Result::is_ok));
    }

    #[tokio::test]
    async fn a_silent_name_server_blocks_a_bounded_number_of_threads() {
        let (resolver, _answers) = scripted();
        let started = (0..LOOKUPS_MAX + 5).filter(|i| resolver.refresh(&format!("db{i}")).is_ok());
        assert_eq!(started.count(), LOOKUPS_MAX);
    }
}
