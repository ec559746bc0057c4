//! Clients of the Rust library that read and write without a pause, and fail at the first error.

use std::array;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use causet_client::{Error, Session, Version};
use futures::future::try_join_all;
use tokio::runtime::{Builder, Runtime};

use super::rust_library::patient;
use super::{Cluster, Credentials, TIMEOUT, until};

/// One client for each node. A client prefers its own node, which forwards half of its requests.
pub(crate) const CLIENTS: usize = 4;

/// The number of counters of each client. With several, both shards get its conditional writes.
const COUNTERS: u64 = 4;

/// The clients, which run on a thread of their own until [`Load::finish`] or a drop.
pub(crate) struct Load {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Result<Vec<Client>, String>>>,
}

#[derive(Default)]
struct Shared {
    /// The session that each client takes over at its next round.
    next_sessions: [Mutex<Option<Session>>; CLIENTS],
    rounds: [AtomicU64; CLIENTS],
    skips_conditional_writes: AtomicBool,
    stops: AtomicBool,
}

struct Client {
    index: usize,
    session: Session,
    /// The number of keys that this client has written, each once.
    keys: u64,
    /// The number of acknowledged conditional writes to all of its counters.
    increments: u64,
}

/// Returns one session for each node, which tries that node first. Where the nodes have TLS, the
/// sessions follow the clients' CA file and token file.
pub(crate) fn sessions(cluster: &Cluster, credentials: &Credentials) -> [Session; CLIENTS] {
    array::from_fn(|first| {
        let urls = (0..CLIENTS).map(|offset| cluster[(first + offset) % CLIENTS].url());
        let mut builder = patient(Session::builder(urls));
        if cluster[first].url().starts_with("https:") {
            builder = builder.ca_file(&credentials.ca_file);
            builder = builder.token_file(credentials.token_file());
        }
        builder.build().unwrap().with_deadline(2 * TIMEOUT)
    })
}

impl Load {
    pub(crate) fn start(sessions: [Session; CLIENTS]) -> Self {
        let shared = Arc::new(Shared::default());
        let for_clients = shared.clone();
        let thread = thread::spawn(move || {
            let clients = sessions.into_iter().enumerate();
            let clients = clients.map(|(index, session)| Client::new(index, session));
            runtime().block_on(try_join_all(clients.map(|it| it.run(&for_clients))))
        });
        let thread = Some(thread);
        Self { shared, thread }
    }

    /// Waits until every client has started and finished a round of calls. Panics with the error
    /// and the name of the step if any call so far has failed.
    #[track_caller]
    pub(crate) fn check(&mut self, step: &str) {
        let rounds = || {
            self.shared
                .rounds
                .each_ref()
                .map(|it| it.load(Ordering::SeqCst))
        };
        let earlier = rounds();
        let has_failed = || self.thread.iter().all(JoinHandle::is_finished);
        until(4 * TIMEOUT, &format!("{step}: the clients proceed"), || {
            let mut pairs = rounds().into_iter().zip(earlier);
            has_failed() || pairs.all(|(now, earlier)| now >= earlier + 2)
        });
        if has_failed() {
            let error = self.join().err().unwrap_or_default();
            panic!("{step}: {error}");
        }
    }

    /// Gives the clients new sessions, to which they carry over their causal metadata.
    #[track_caller]
    pub(crate) fn reconfigure(&mut self, sessions: [Session; CLIENTS]) {
        for (slot, session) in self.shared.next_sessions.iter().zip(sessions) {
            *slot.lock().unwrap() = Some(session);
        }
        self.check("new sessions");
    }

    #[track_caller]
    pub(crate) fn set_conditional_writes(&mut self, are_on: bool) {
        let skips = &self.shared.skips_conditional_writes;
        skips.store(!are_on, Ordering::SeqCst);
        self.check("a change of the load");
    }

    /// Stops the clients, and asserts that each of `readers` sees every acknowledged write.
    pub(crate) fn finish(mut self, readers: &[Session]) {
        let clients = self.join().unwrap();
        runtime().block_on(async {
            for reader in readers {
                for client in &clients {
                    client.assert_nothing_lost(reader).await.unwrap();
                }
            }
        });
    }

    fn join(&mut self) -> Result<Vec<Client>, String> {
        self.shared.stops.store(true, Ordering::SeqCst);
        let thread = self.thread.take().expect("the clients run");
        thread.join().expect("no client has read a wrong value")
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stops.store(true, Ordering::SeqCst);
    }
}

impl Client {
    fn new(index: usize, session: Session) -> Self {
        Self {
            index,
            session,
            keys: 0,
            increments: 0,
        }
    }

    async fn run(mut self, shared: &Shared) -> Result<Self, String> {
        while !shared.stops.load(Ordering::SeqCst) {
            if let Some(next) = shared.next_sessions[self.index].lock().unwrap().take() {
                next.merge(&self.session);
                self.session = next;
            }
            let written = self.write_and_read().await;
            written.map_err(|error| format!("a write or read has failed: {error}"))?;
            if !shared.skips_conditional_writes.load(Ordering::SeqCst) {
                let incremented = self.increment().await;
                incremented.map_err(|error| format!("an increment has failed: {error}"))?;
            }
            shared.rounds[self.index].fetch_add(1, Ordering::SeqCst);
        }
        Ok(self)
    }

    fn key(&self, number: u64) -> String {
        format!("keys/{}/{number}", self.index)
    }

    fn counter(&self, number: u64) -> String {
        format!("counters/{}/{}", self.index, number % COUNTERS)
    }

    /// Writes a new key, and reads an earlier one.
    async fn write_and_read(&mut self) -> Result<(), Error> {
        self.session.put(&self.key(self.keys), &self.keys).await?;
        let earlier = self.keys / 2;
        let entry = self.session.get::<u64>(&self.key(earlier)).await?;
        assert_eq!(entry.map(|it| it.value), Some(earlier));
        self.keys += 1;
        Ok(())
    }

    /// No other client writes these counters, so a conflict is an error too.
    async fn increment(&mut self) -> Result<(), Error> {
        let key = self.counter(self.increments);
        let entry = self.session.get::<u64>(&key).await?;
        let (count, version) = entry.map_or((0, Version::absent()), |it| (it.value, it.version));
        assert_eq!(count, self.increments / COUNTERS, "{key}");
        self.session
            .put(&key, &(count + 1))
            .if_unchanged(&version)
            .await?;
        self.increments += 1;
        Ok(())
    }

    async fn assert_nothing_lost(&self, reader: &Session) -> Result<(), Error> {
        reader.merge(&self.session);
        let mut missing: BTreeSet<_> = (0..self.keys).map(|it| self.key(it)).collect();
        let mut keys = reader
            .list(&format!("keys/{}/", self.index))
            .page_size(1_000);
        while let Some(key) = keys.next().await? {
            missing.remove(&key);
        }
        assert!(missing.is_empty(), "{missing:?}");
        let mut sum = 0;
        for counter in 0..COUNTERS {
            let entry = reader.get::<u64>(&self.counter(counter)).await?;
            sum += entry.map_or(0, |it| it.value);
        }
        assert_eq!(sum, self.increments);
        Ok(())
    }
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}
