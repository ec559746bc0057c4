//! A simulated client that keeps a copy of some keys by a watch.
//!
//! Like a real client, it knows only the events and the text of its last cursor. It loses its
//! stream when its node is killed, and gives the stream up when the node is silent for too long.
//! It then resumes at the next node. Its own connection has no delay and is never partitioned.

mod mirror;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use causet::core::id::{Address, Key};
use causet::core::watch::{Cursor, KeyChange, KeyState, WatchEvent, WatchQuery, WatchUpdate};
use causet::core::write::Value;
use causet::node::Node;
use causet::service::WatchRequest;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::mirror::Mirror;
use super::clock::elapsed_ms;
use super::cluster::Cluster;
use super::ledger::may_have_cells;
use super::network::Network;
use super::patches::{Sighting, is_patch_key};
use super::plan::{PlannedWatcher, WatchPeriod};
use super::violation::Violation;

/// A watcher leaves a node that has sent nothing for this long, plus ten round trips.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The pause before a watcher tries the next node.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// One watching client. Its task runs [`Watcher::run`], and the judge calls the other methods.
#[derive(Debug)]
pub(super) struct Watcher {
    plan: PlannedWatcher,
    query: WatchQuery,
    network: Network,
    addresses: Vec<Address>,
    started: Instant,
    silence_max: Duration,
    /// True once the cluster is at rest. The watcher then drops its habits and reads all it can.
    is_at_rest: Cell<bool>,
    came_to_rest: Notify,
    state: RefCell<State>,
}

#[derive(Debug, Default)]
struct State {
    mirror: Mirror,
    /// The ID of the last event; `None` before the first.
    cursor: Option<String>,
    /// True from a connection with a cursor other than the start until its first event.
    is_resuming: bool,
    /// The `synced` events without unreachable owners since the cluster came to rest, or since a
    /// later reset.
    syncs_at_rest: usize,
    resets: u64,
    /// The events for the oracles of patches and strings.
    sightings: Vec<Sighting>,
    counts: BTreeMap<&'static str, u64>,
    /// The first violation.
    violation: Option<Violation>,
}

impl State {
    fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    fn record_sighting(&mut self, change: &KeyChange, at_ms: u64) {
        let value = match &change.state {
            KeyState::Present(None) => return,
            KeyState::Present(value) => value.clone(),
            KeyState::Absent => None,
        };
        self.count(if is_patch_key(&change.key) {
            "watch changes of patched keys"
        } else {
            "watch changes of strings"
        });
        self.sightings.push(Sighting {
            key: change.key.clone(),
            value,
            token: change.metadata.read_token,
            at_ms,
            resets: self.resets,
        });
    }
}

impl Watcher {
    pub(super) fn new(plan: &PlannedWatcher, cluster: &Cluster, started: Instant) -> Self {
        Self {
            plan: plan.clone(),
            query: WatchQuery {
                prefix: plan.prefix.clone(),
                values: plan.values,
            },
            network: cluster.network.clone(),
            addresses: cluster.addresses.clone(),
            started,
            silence_max: cluster.config().at_distance(SILENCE_MAX),
            is_at_rest: Cell::new(false),
            came_to_rest: Notify::new(),
            state: RefCell::default(),
        }
    }

    /// Watches in the planned periods, and again once the cluster is at rest. Never returns.
    pub(super) async fn run(self: Rc<Self>) {
        let at = |ms| self.started + Duration::from_millis(ms);
        for period in &self.plan.periods {
            self.sleep_unless_at_rest(at(period.from_ms)).await;
            let end = async {
                match period.until_ms {
                    Some(until_ms) => sleep_until(at(until_ms)).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                biased;
                () = end => {}
                () = self.follow(*period) => {}
            }
        }
        self.until_at_rest().await;
        let last_node = self.plan.periods.last().map_or(0, |period| period.node);
        let last_period = WatchPeriod {
            from_ms: 0,
            until_ms: None,
            node: last_node + 1,
            whole_batches: None,
        };
        self.follow(last_period).await;
    }

    /// Reads streams at one node after another. Returns when the period cuts a batch.
    async fn follow(&self, mut period: WatchPeriod) {
        while self.read_stream(&mut period).await.is_none() {
            period.node += 1;
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Reads one stream until the period cuts a batch. Returns `None` if the stream fails or ends.
    async fn read_stream(&self, period: &mut WatchPeriod) -> Option<()> {
        let index = period.node % self.addresses.len();
        let address = self.addresses[index];
        let node = self.network.node(address)?;
        let router = self.network.router(address)?;
        let opening = router.watch(self.request()?);
        let opened = self.receive(address, &node, opening).await?;
        let refusal = |error: &_| log::debug!("{} at n{index}: {error}", self.describe());
        let mut watch = opened.inspect_err(refusal).ok()?;
        loop {
            let mut update = self.receive(address, &node, watch.next()).await??;
            self.network.transcript().record(&update);
            let is_cut = cut_batch(&mut update.event, period);
            self.accept(update, index);
            if is_cut {
                self.state.borrow_mut().count("watch batches cut short");
                return Some(());
            }
            if self.plan.read_pause_ms > 0 {
                let pause = Duration::from_millis(self.plan.read_pause_ms);
                self.sleep_unless_at_rest(Instant::now() + pause).await;
            }
        }
    }

    /// Returns the request that resumes the watch, or `None` if the cursor is malformed.
    fn request(&self) -> Option<WatchRequest> {
        let text = self.state.borrow().cursor.clone();
        let cursor = text.map_or(Ok(Cursor::default()), |it| Cursor::decode(&it, &self.query));
        let report = |error: &_| self.report("cursor rejected", &format!("{error}"));
        let cursor = cursor.inspect_err(report).ok()?;
        self.state.borrow_mut().is_resuming = !cursor.is_start();
        Some(WatchRequest {
            query: self.query.clone(),
            cursor,
            ..WatchRequest::default()
        })
    }

    /// Waits for a response of `node`. Returns `None` if the node is killed or stays silent. A
    /// paused node neither begins nor delivers a response.
    async fn receive<T>(
        &self,
        address: Address,
        node: &Rc<Node>,
        response: impl Future<Output = T>,
    ) -> Option<T> {
        let delivered = async {
            self.network.until_resumed(address).await;
            let response = response.await;
            self.network.until_resumed(address).await;
            response
        };
        let (response, loss) = tokio::select! {
            biased;
            () = self.network.until_ended(address, node) => (None, "watches lost with their node"),
            response = timeout(self.silence_max, delivered) => {
                (response.ok(), "watches given up as silent")
            }
        };
        if response.is_none() {
            self.state.borrow_mut().count(loss);
        }
        response
    }

    fn accept(&self, WatchUpdate { event, cursor }: WatchUpdate, node: usize) {
        log::debug!(
            "{} at n{node}: {event:?} with {:?}",
            self.describe(),
            Cursor::decode(&cursor, &self.query)
        );
        // A batch without changes is a comment in the stream, which has no ID.
        if matches!(&event, WatchEvent::Changes(changes) if changes.is_empty()) {
            return;
        }
        let mut state = self.state.borrow_mut();
        state.cursor = Some(cursor);
        let is_resuming = std::mem::take(&mut state.is_resuming);
        if is_resuming {
            state.count("watch resumes");
        }
        match event {
            WatchEvent::Reset => {
                state.mirror = Mirror::default();
                state.syncs_at_rest = 0;
                state.resets += 1;
                state.count(if is_resuming {
                    "watch resumes with a reset"
                } else {
                    "watch starts and other resets"
                });
            }
            WatchEvent::Synced { unreachable } => {
                state.syncs_at_rest += usize::from(self.is_at_rest.get() && unreachable == 0);
            }
            WatchEvent::Changes(changes) => {
                let applied = changes.into_iter().try_for_each(|change| {
                    state.count("watch changes");
                    if may_have_cells(&change.key) {
                        state.record_sighting(&change, elapsed_ms(self.started));
                    }
                    state.mirror.apply(change, &self.query)
                });
                drop(state);
                if let Err(Violation { name, text }) = applied {
                    self.report(&name, &format!("n{node} sent {text}"));
                }
            }
        }
    }

    async fn until_at_rest(&self) {
        if !self.is_at_rest.get() {
            self.came_to_rest.notified().await;
        }
    }

    async fn sleep_unless_at_rest(&self, until: Instant) {
        tokio::select! {
            biased;
            () = self.until_at_rest() => {}
            () = sleep_until(until) => {}
        }
    }

    /// Tells the watcher that the store no longer changes. An open stream stays open, because a
    /// resume could make up for a change that the stream has missed.
    pub(super) fn come_to_rest(&self) {
        self.is_at_rest.set(true);
        self.came_to_rest.notify_one();
    }

    /// Returns the number of `synced` events that say that the copy is current, since the cluster
    /// came to rest.
    pub(super) fn syncs_at_rest(&self) -> usize {
        self.state.borrow().syncs_at_rest
    }

    /// Describes one difference between the copy and `store`, which maps the present keys to their
    /// read tokens and values.
    pub(super) fn difference(&self, store: &BTreeMap<Key, (u64, Value)>) -> Option<String> {
        self.state.borrow().mirror.difference(store, &self.query)
    }

    /// Records a violation, unless the watcher already has one.
    pub(super) fn report(&self, name: &str, text: &str) {
        let violation = Violation::new(name, format!("{}: {text}", self.describe()));
        self.state.borrow_mut().violation.get_or_insert(violation);
    }

    /// Returns the events about the keys of one oracle.
    pub(super) fn sightings(&self, is_judged: fn(&Key) -> bool) -> Vec<Sighting> {
        let mut sightings = self.state.borrow().sightings.clone();
        sightings.retain(|it| is_judged(&it.key));
        sightings
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.state.borrow().violation.clone()
    }

    /// Returns the counts of resumes, resets and other events, by name.
    pub(super) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.state.borrow().counts.clone()
    }

    fn describe(&self) -> String {
        let ms = self.started.elapsed().as_millis();
        format!("the watcher of {:?} after {ms} ms", self.query.prefix)
    }
}

/// Drops the second half of a batch if the period ends within it. Returns true in that case.
fn cut_batch(event: &mut WatchEvent, period: &mut WatchPeriod) -> bool {
    let (WatchEvent::Changes(changes), Some(whole_batches)) = (event, &mut period.whole_batches)
    else {
        return false;
    };
    if changes.len() < 2 {
        return false;
    }
    if *whole_batches > 0 {
        *whole_batches -= 1;
        return false;
    }
    changes.truncate(changes.len() / 2);
    true
}
