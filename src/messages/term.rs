//! The state of one term of this node as its site's home, which all threads share: the lease, and
//! the replies that wait for their writes to be confirmed (protocol §27).
//!
//! The `Site` actor begins, renews and ends a term. Commands use it without a message to the actor.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::yield_now;

use super::relay_channel::RelayChannel;
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::{Address, Key};
use crate::core::redis::confirmations::{Confirmations, InDoubt, RosterAdvice, RosterFacts};
use crate::core::redis::home::TICK_MS;
use crate::core::sharding::placement::key_hash;
use crate::core::wire::election::{Term, Voter};
use crate::core::wire::relay::{CopyRequest, RelayFrame};
use crate::time::LeaseClock;

/// The mark that stands for all keys.
const ALL_KEYS: u64 = 0;

/// The most keys that one client marks. Beyond this, it marks all keys.
const MARKS_MAX: usize = 250_000;

/// The marks of a command whose end is unknown stay for this long, because its write may still be
/// applied.
const LINGER_MS: Millis = 10_000;

/// A request to confirm writes lets the thread's other work run this many times first. A busy home
/// thus asks about more writes at once, and an idle one loses only microseconds.
const GATHERING_TURNS: usize = 8;

/// One term of this node as the home.
#[derive(Debug)]
pub struct HomeTerm {
    /// The number of the term.
    pub number: Term,
    clock: LeaseClock,
    /// The end of the lease. It is zero once the term has ended.
    lease_until: AtomicU64,
    /// True while some key is marked, so that a read without marks needs no lock.
    has_marks: AtomicBool,
    /// Signals that a request to confirm writes may be due, or that the term has ended.
    changed: Notify,
    state: Mutex<TermState>,
}

#[derive(Debug)]
struct TermState {
    confirmations: Confirmations,
    channels: BTreeMap<Address, Arc<RelayChannel>>,
    /// The waiting replies, each with the writes that it shows.
    replies: Vec<(Clock, oneshot::Sender<()>)>,
    /// For the hash of each key that may have an unconfirmed write, the number of its marks.
    marks: BTreeMap<u64, usize>,
    /// The marks that nobody will release, each batch with the time at which it expires.
    lingering: VecDeque<(Millis, Vec<u64>)>,
    has_ended: bool,
}

/// The methods of the `Site` actor.
impl HomeTerm {
    pub(crate) fn new(number: Term, confirmations: Confirmations, clock: LeaseClock) -> Self {
        Self {
            number,
            clock,
            lease_until: AtomicU64::new(0),
            has_marks: AtomicBool::new(false),
            changed: Notify::new(),
            state: Mutex::new(TermState {
                confirmations,
                channels: BTreeMap::new(),
                replies: Vec::new(),
                marks: BTreeMap::new(),
                lingering: VecDeque::new(),
                has_ended: false,
            }),
        }
    }

    /// Adopts the present roster, lease and connections, and returns the advice for the next
    /// roster.
    pub(crate) fn review(
        &self,
        facts: RosterFacts,
        lease_until: Millis,
        channels: &BTreeMap<Address, Arc<RelayChannel>>,
        now: Millis,
    ) -> RosterAdvice {
        let mut state = self.state.lock();
        state.channels.clone_from(channels);
        let advice = state.confirmations.review(facts, now);
        // A reply that is dropped from the list is in doubt.
        state.replies.retain(|(shown, _)| {
            let mut dropped = advice.dropped.iter();
            dropped.all(|(writer, confirmed)| shown.get(writer) <= *confirmed)
        });
        while let Some((_, hashes)) = state.lingering.pop_front_if(|it| it.0 <= now) {
            self.unmark(&mut state, &hashes);
        }
        let overdue = now.saturating_sub(TICK_MS);
        state.send(state.confirmations.requests_before(overdue));
        self.lease_until.store(lease_until, Ordering::SeqCst);
        self.advance(&mut state);
        advice
    }

    /// Records that `peer` has the writes of the request `id`.
    pub(crate) fn confirm(&self, peer: Voter, id: (Term, u64)) {
        let mut state = self.state.lock();
        state.confirmations.confirm(peer, id, self.clock.now());
        self.advance(&mut state);
    }

    /// Ends the term. All waiting and later replies are in doubt, unless the home was alone. Its
    /// running commands are then as valid as those that it has just answered.
    pub(crate) fn end(&self) {
        self.lease_until.store(0, Ordering::SeqCst);
        let mut state = self.state.lock();
        state.has_ended = true;
        state.replies.clear();
        state.channels.clear();
        self.changed.notify_one();
    }

    /// Asks the peers to confirm writes whenever that is due, until the term ends.
    pub(crate) async fn ask_peers(self: Arc<Self>) {
        while !self.state.lock().has_ended {
            self.changed.notified().await;
            let is_awaited = !self.state.lock().replies.is_empty();
            for _ in (0..GATHERING_TURNS).filter(|_| is_awaited) {
                yield_now().await;
            }
            let mut state = self.state.lock();
            let requests = state.confirmations.next_requests(self.clock.now());
            state.send(requests);
        }
    }

    /// Lets the confirmed replies leave, and has the next requests sent.
    fn advance(&self, state: &mut TermState) {
        self.changed.notify_one();
        if self.has_lease() {
            let is_due = |it: &mut (Clock, _)| state.confirmations.covers(&it.0);
            for (_, reply) in state.replies.extract_if(.., is_due) {
                let _ = reply.send(());
            }
        }
    }

    fn unmark(&self, state: &mut TermState, hashes: &[u64]) {
        for hash in hashes {
            let count = state.marks.entry(*hash).and_modify(|it| *it -= 1);
            if *count.or_default() == 0 {
                state.marks.remove(hash);
            }
        }
        (self.has_marks).store(!state.marks.is_empty(), Ordering::SeqCst);
    }
}

/// The methods of the Redis port.
impl HomeTerm {
    /// True if no other node can be the home now.
    pub fn has_lease(&self) -> bool {
        self.clock.now() < self.lease_until.load(Ordering::SeqCst)
    }

    /// Waits for the lease, and until the writes are confirmed that `writes` adds and returns.
    ///
    /// # Errors
    /// If `writes` fails, if the term ends first, or if one of the writes is given up.
    pub(crate) async fn await_confirmed(
        &self,
        writes: impl FnOnce(&mut Confirmations) -> Result<Clock, InDoubt>,
    ) -> Result<(), InDoubt> {
        let confirmed = {
            let mut state = self.state.lock();
            let writes = writes(&mut state.confirmations)?;
            if state.has_ended {
                let confirmations = &state.confirmations;
                return (confirmations.is_alone() && confirmations.covers(&writes)).ok_or(InDoubt);
            }
            self.changed.notify_one();
            if self.has_lease() && state.confirmations.covers(&writes) {
                return Ok(());
            }
            let (reply, confirmed) = oneshot::channel();
            state.replies.push((writes, reply));
            confirmed
        };
        confirmed.await.or(Err(InDoubt))
    }

    /// True if one of `keys` may have an unconfirmed write. An empty slice stands for all keys.
    pub(crate) fn is_marked(&self, keys: &[Key]) -> bool {
        self.has_marks.load(Ordering::SeqCst) && {
            let marks = &self.state.lock().marks;
            let mut hashes = keys.iter().map(|it| key_hash(it.as_bytes()));
            keys.is_empty()
                || marks.contains_key(&ALL_KEYS)
                || hashes.any(|it| marks.contains_key(&it))
        }
    }
}

impl TermState {
    fn send(&self, requests: Vec<(Address, CopyRequest)>) {
        for (peer, request) in requests {
            if let Some(channel) = self.channels.get(&peer) {
                channel.send_urgent(RelayFrame::Confirm(request.into()));
            }
        }
    }
}

/// The keys that one client's commands may have written. A read of a marked key waits for the
/// site's unconfirmed writes, and any other read only for the lease.
#[derive(Debug)]
pub(crate) struct KeyMarks {
    term: Arc<HomeTerm>,
    hashes: Vec<u64>,
}

impl KeyMarks {
    pub(crate) fn new(term: Arc<HomeTerm>) -> Self {
        let hashes = Vec::new();
        Self { term, hashes }
    }

    /// Marks `keys` before they are written. An empty slice stands for all keys.
    pub(crate) fn add(&mut self, keys: &[Key]) {
        let start = self.hashes.len();
        if !keys.is_empty() && start + keys.len() <= MARKS_MAX {
            (self.hashes).extend(keys.iter().map(|it| key_hash(it.as_bytes())));
        } else if self.hashes.last() != Some(&ALL_KEYS) {
            self.hashes.push(ALL_KEYS);
        }
        let mut state = self.term.state.lock();
        for hash in &self.hashes[start..] {
            *state.marks.entry(*hash).or_default() += 1;
        }
        (self.term.has_marks).store(!state.marks.is_empty(), Ordering::SeqCst);
    }

    /// Takes over the marks of `other`, which must be of the same term.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        self.hashes.append(&mut other.hashes);
    }

    /// Removes the marks, because the writes are confirmed.
    pub(crate) fn release(mut self) {
        let hashes = std::mem::take(&mut self.hashes);
        self.term.unmark(&mut self.term.state.lock(), &hashes);
    }
}

impl Drop for KeyMarks {
    fn drop(&mut self) {
        if !self.hashes.is_empty() {
            let expiry = self.term.clock.now() + LINGER_MS;
            let hashes = std::mem::take(&mut self.hashes);
            self.term.state.lock().lingering.push_back((expiry, hashes));
        }
    }
}

/// The right to run commands in a term. A planned handover waits until all clones are dropped.
#[derive(Debug, Clone)]
pub struct HomePermit(Arc<(Arc<HomeTerm>, oneshot::Sender<!>)>);

impl HomePermit {
    /// Returns a permit, and a channel that closes when its last clone is dropped.
    pub(crate) fn new(term: Arc<HomeTerm>) -> (Self, oneshot::Receiver<!>) {
        let (sender, returned) = oneshot::channel();
        (Self(Arc::new((term, sender))), returned)
    }

    /// Returns the term to which the permit belongs.
    pub fn term(&self) -> &Arc<HomeTerm> {
        &self.0.0
    }
}
