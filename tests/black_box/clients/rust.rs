//! The crate `causet-client` keeps the guarantees of contract §2 while replicas fail.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use causet_client::{Error, Session, Version};
use futures::future::join_all;
use tokio::runtime::Builder;

use crate::support::rust_library::patient;
use crate::support::{Cluster, Replica, TIMEOUT, slots, timeouts, until};

const TASKS: usize = 4;
const NODES: usize = 3;
/// An index that belongs to no node. A test passes it to exclude no node.
const NO_NODE: usize = NODES;

/// The deadline of each client call. It is longer than the sum of a test's outages, even on a slow
/// machine.
const DEADLINE: Duration = Duration::from_secs(120);

/// The state that a test shares with its concurrent client tasks.
#[derive(Debug, Default)]
struct Progress {
    /// The index of the node that is about to fail. The client tasks do not write to that node,
    /// because it could lose their writes.
    excluded: AtomicUsize,
    stop: AtomicBool,
    /// The number of rounds that each task has finished.
    rounds: [AtomicU64; TASKS],
}

impl Progress {
    /// Waits until every task has started and finished a new round.
    #[track_caller]
    fn await_round(&self) {
        let rounds = || self.rounds.each_ref().map(|it| it.load(Ordering::SeqCst));
        let earlier = rounds();
        until(4 * TIMEOUT, "every task finishes a round", || {
            let mut pairs = rounds().into_iter().zip(earlier);
            pairs.all(|(now, earlier)| now >= earlier + 2)
        });
    }

    fn exclude(&self, node: usize) {
        self.excluded.store(node, Ordering::SeqCst);
    }
}

/// Returns a session that tries node `first` first, and never uses node `excluded`.
fn session(nodes: &[String], first: usize, excluded: usize) -> Session {
    let order = (0..NODES).map(|n| (first + n) % NODES);
    let nodes = order.filter(|at| *at != excluded).map(|at| &nodes[at]);
    let session = Session::new(nodes).expect("valid addresses");
    session.with_deadline(DEADLINE)
}

/// Runs one client task. In each round, the task increments its own key and then reads all keys at
/// every node.
async fn run_task(index: usize, nodes: &[String], progress: &Progress) {
    let readers: Vec<Session> = (0..NODES)
        .map(|first| session(nodes, first, NO_NODE))
        .collect();
    let mut seen = [0; TASKS];
    let mut first = index % NODES;
    while !progress.stop.load(Ordering::SeqCst) {
        first = (first + 1) % NODES;
        // A new session does not know which nodes have failed, so it also tries those.
        let mut latest = session(nodes, first, progress.excluded.load(Ordering::SeqCst));
        latest.restore(&readers[NODES - 1].save()).expect("saved");
        seen[index] += 1;
        let put = latest.put(&format!("count/{index}"), &seen[index]).await;
        put.expect("some node accepts the write");
        for reader in &readers {
            reader.merge(&latest);
            for (key, seen) in seen.iter_mut().enumerate() {
                let entry = reader.get::<u64>(&format!("count/{key}")).await;
                let entry = entry.expect("some node serves the read");
                let value = entry.map_or(0, |entry| entry.value);
                assert!(
                    value >= *seen,
                    "task {index} reads {value} at {key} after {seen}"
                );
                *seen = value;
            }
            latest = reader.clone();
        }
        progress.rounds[index].fetch_add(1, Ordering::SeqCst);
    }
}

#[test]
fn no_call_fails_or_reads_an_older_value_while_one_node_is_killed_and_another_frozen() {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let mut cluster = Cluster::start(NODES);
    let nodes: Vec<String> = cluster.iter().map(Replica::name).collect();
    let progress = Progress::default();
    progress.exclude(NO_NODE);
    thread::scope(|scope| {
        let tasks = scope.spawn(|| {
            let runtime = Builder::new_current_thread().enable_all().build();
            let tasks = (0..TASKS).map(|index| run_task(index, &nodes, &progress));
            runtime.expect("a runtime").block_on(join_all(tasks));
        });
        progress.await_round();

        // After one more round, every write to node 1 has been read at the other nodes.
        progress.exclude(1);
        progress.await_round();
        cluster[1].kill();
        progress.exclude(2);
        progress.await_round();
        cluster[2].freeze();
        progress.exclude(NO_NODE);
        progress.await_round();
        cluster[2].thaw();
        progress.await_round();
        progress.stop.store(true, Ordering::SeqCst);
        tasks.join().expect("no task has failed");
    });
}

/// Runs `work` with a session on a new replica.
fn with_session(work: impl AsyncFnOnce(Session)) {
    let replica = Replica::start();
    let session = patient(Session::builder([replica.name()])).build();
    let session = session.expect("an address");
    let runtime = Builder::new_current_thread().enable_all().build();
    let session = session.with_deadline(DEADLINE);
    runtime.expect("a runtime").block_on(work(session));
}

/// Increments the counter with a conditional write, and retries after each conflict.
async fn increment(session: &Session) -> Result<(), Error> {
    loop {
        let entry = session.get::<u64>("visitors").await?;
        let (increment, version) = entry.map_or((0, Version::absent()), |e| (e.value, e.version));
        let put = session.put("visitors", &(increment + 1));
        match put.if_unchanged(&version).await {
            Err(Error::Changed(_)) => {}
            put => return put.map(drop),
        }
    }
}

#[test]
fn conditional_increments_are_never_lost() {
    with_session(async |session| {
        let visitors: Vec<Session> = (0..20).map(|_| session.another()).collect();
        for counted in join_all(visitors.iter().map(increment)).await {
            counted.expect("an increment");
        }
        let entry = session.get::<usize>("visitors").await.expect("a read");
        assert_eq!(entry.map(|entry| entry.value), Some(visitors.len()));
    });
}

#[test]
fn a_list_returns_every_key_once_across_pages() {
    with_session(async |session| {
        let keys: Vec<String> = (10..40).map(|n| format!("user/{n} ä?&")).collect();
        let puts = keys.iter().map(async |key| session.put(key, key).await);
        for put in join_all(puts).await {
            put.expect("a write");
        }
        session.put("v", &0).await.expect("a write");
        let mut listed = session.list("user/").page_size(7);
        for key in &keys {
            let next = listed.next().await.expect("a page");
            assert_eq!(next.as_ref(), Some(key));
        }
        assert_eq!(listed.next().await.expect("the end"), None);
        let mut entries = session.list("user/").after(&keys[27]).with_values();
        for key in &keys[28..] {
            let next = entries.next::<String>().await.expect("a page");
            assert_eq!(next, Some((key.clone(), key.clone())));
        }
        assert_eq!(entries.next::<String>().await.expect("the end"), None);
    });
}
