//! A client that calls the pods through a stand-in for the client Service. It never retries,
//! because a client library's failover would hide a pod that is in the Service at the wrong time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::support::waiting::{now, pause};
use crate::support::{Endpoint, Metadata, Request, Response, TIMEOUT, requests, until};

/// How long a terminating pod stays in the Service. Kubernetes removes it while it stops the pod.
const REMOVAL_DELAY: Duration = Duration::from_secs(1);

/// The pods that get requests, by number.
#[derive(Clone, Default)]
pub(super) struct Service(Arc<Mutex<BTreeMap<usize, Backend>>>);

struct Backend {
    endpoint: Endpoint,
    removed_at: Option<Instant>,
}

impl Service {
    pub(super) fn add(&self, ordinal: usize, endpoint: Endpoint) {
        let backend = Backend {
            endpoint,
            removed_at: None,
        };
        self.0.lock().unwrap().insert(ordinal, backend);
    }

    pub(super) fn remove_soon(&self, ordinal: usize) {
        let mut backends = self.0.lock().unwrap();
        backends.get_mut(&ordinal).unwrap().removed_at = Some(now() + REMOVAL_DELAY);
    }

    /// Sends `request` on a new connection to the pod whose turn it is.
    #[track_caller]
    fn request(&self, turn: usize, request: Request) -> Response {
        let mut backends = self.0.lock().unwrap();
        backends.retain(|_, it| it.removed_at.is_none_or(|at| now() < at));
        let endpoint = backends.values().nth(turn % backends.len());
        let endpoint = endpoint.unwrap().endpoint.clone();
        drop(backends);
        endpoint.request(&request.header("Prefer", "wait=10"))
    }
}

/// The client, which runs until [`Load::finish`] or a drop.
pub(super) struct Load {
    progress: Arc<Progress>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Progress {
    rounds: AtomicUsize,
    stops: AtomicBool,
}

fn key(round: usize) -> String {
    format!("key-{round}")
}

impl Load {
    pub(super) fn start(service: Service) -> Self {
        let progress = Arc::new(Progress::default());
        let shared = progress.clone();
        let thread = Some(thread::spawn(move || write_and_read(&service, &shared)));
        let load = Self { progress, thread };
        load.next_write();
        load
    }

    /// Waits until the client has begun and finished a write, and returns its key.
    #[track_caller]
    pub(super) fn next_write(&self) -> String {
        let rounds = || self.progress.rounds.load(Ordering::SeqCst);
        let next = rounds() + 1;
        until(2 * TIMEOUT, "the client proceeds", || {
            let has_failed = self.thread.iter().any(JoinHandle::is_finished);
            assert!(!has_failed, "a call has failed");
            rounds() > next
        });
        key(next)
    }

    /// Stops the client, and asserts that no call has failed.
    #[track_caller]
    pub(super) fn finish(mut self) {
        self.next_write();
        self.progress.stops.store(true, Ordering::SeqCst);
        let result = self.thread.take().unwrap().join();
        result.expect("no call fails");
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.progress.stops.store(true, Ordering::SeqCst);
    }
}

/// Writes a new key in each round, and reads it and an old one at other pods. At the end, checks
/// that every key is there.
fn write_and_read(service: &Service, progress: &Progress) {
    let mut metadata = Metadata::none();
    let mut round = 0;
    while !progress.stops.load(Ordering::SeqCst) {
        let put = requests::put(&key(round), &round.to_string(), &metadata);
        metadata = service.request(round, put).expect_status(201).metadata();
        for (turn, written) in [(round + 1, round), (round + 2, round / 2)] {
            let read = service.request(turn, requests::get(&key(written), &metadata));
            let read = read.expect_status(200);
            assert_eq!(read.json()["value"], written);
            metadata = read.metadata();
        }
        round += 1;
        progress.rounds.store(round, Ordering::SeqCst);
        pause();
    }
    for written in 0..round {
        let read = service.request(written, requests::get(&key(written), &metadata));
        read.expect_status(200);
    }
    println!("{} calls, none failed", 4 * round);
}
