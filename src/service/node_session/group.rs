//! The state of a running *group*: a Redis transaction, script or command of several writes
//! (protocol §29). A group normally writes in one span, which is applied atomically. Otherwise it
//! runs *in steps*, as separate writes.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::gate::GroupRoom;
use crate::core::id::Key;
use crate::core::metadata::{GroupRole, Metadata};
use crate::core::redis::span::SpanSize;
use crate::core::request::{Change, ClientRefusal, ClientWrite, KeyOutcome};
use crate::core::sharding::placement::slot_of;
use crate::messages::causality::{SpanHandle, SpanPlace};
use crate::service::reads::snapshot::RequestContext;

/// The reason why the writes of a group (a Redis transaction or script) are applied one by one, and
/// not atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StepCause {
    /// The group takes too long, or writes too much.
    Bounds,
    /// The group's keys are in several shards.
    Shards,
    /// No owner of the group's shard could run it.
    Owner,
}

impl StepCause {
    pub(crate) const ALL: [Self; 3] = [Self::Bounds, Self::Shards, Self::Owner];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Bounds => "bounds",
            Self::Shards => "shards",
            Self::Owner => "owner",
        }
    }
}

/// A shared flag that is true once a Redis transaction or script has had an effect, or may have.
/// From then on the transaction or script must not be cancelled.
pub(crate) type MustFinish = Rc<Cell<bool>>;

/// The facts about a group (a Redis transaction, script or command of several writes) that are
/// known before it runs.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GroupPlan {
    pub(crate) size: SpanSize,
    pub(crate) may_write: bool,
    pub(crate) writes_cache: bool,
    pub(crate) followers: usize,
    /// True if the previous run of the same script, or the same client's previous transaction, kept
    /// its span (an atomic set of writes) open for 100 ms or more.
    pub(crate) was_long: bool,
    /// The reason why the group's writes are applied one by one. `None` if they are applied
    /// atomically, in a span.
    pub(crate) steps: Option<StepCause>,
}

/// A running Redis transaction, script or command of several writes.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Group {
    pub(crate) plan: GroupPlan,
    /// The store's free space when the transaction or script last started or restarted.
    pub(crate) room: GroupRoom,
    /// True if the space that the group needs is checked before the group runs. Even the group's
    /// first write may then use the store's reserve, a margin that lets a group finish in a full
    /// store.
    pub(crate) is_admitted: bool,
    /// True if the group's writes may exceed even the reserve, because a pop has paid for them.
    pub(crate) is_prepaid: bool,
    /// True once the group has tried to add data.
    pub(crate) has_added: bool,
    /// True once the group has sent a reply or published a message.
    pub(crate) has_sent: bool,
    /// True if the running command's reply may be wrong, because one of the command's writes got no
    /// response and was sent again.
    pub(crate) has_doubt: bool,
    /// Set during a trial run, in which the owners check the group's writes but do not make them.
    pub(crate) trial: Option<Trial>,
    pub(super) place: Option<SpanPlace>,
    /// True if the group has joined a span (an atomic set of writes) that other groups had already
    /// kept open for a long time.
    pub(super) has_joined_late: bool,
    /// True if, when the group was last opened, the node had all writes that the members had
    /// reported.
    pub(crate) has_all_writes: bool,
    /// The causal context for the group's requests. The context is copied from the node session
    /// when the group opens, and then updated with the group's own responses.
    pub(super) context: RefCell<RequestContext>,
    writes: usize,
    /// The reason why the group's writes are not atomic. `None` as long as all are known to be in
    /// one span (an atomic set of writes).
    stepwise: Option<StepCause>,
}

impl Group {
    pub(crate) fn new(plan: GroupPlan) -> Self {
        Self {
            plan,
            ..Self::default()
        }
    }

    /// Returns the span (an atomic set of writes) in which the group runs. `None` if the group has
    /// no span, or the span has ended.
    pub(crate) fn span(&self) -> Option<&Arc<SpanHandle>> {
        Some(self.place.as_ref()?.span()).filter(|it| !it.has_ended())
    }

    pub(crate) fn has_written(&self) -> bool {
        self.writes > 0
    }

    /// True if the group has kept its span (an atomic set of writes) open for a long time. False if
    /// other groups had already done so when this group joined the span.
    pub(crate) fn is_long(&self) -> bool {
        let place = self.place.as_ref().filter(|_| !self.has_joined_late);
        place.is_some_and(|it| it.span().has_long_groups())
    }

    /// True if the group has written or sent something, so that it cannot be restarted.
    pub(crate) fn has_had_effect(&self) -> bool {
        self.has_written() || self.has_sent
    }

    /// Returns the reason why the group's writes so far are not atomic, or `None` if they are.
    pub(crate) fn stepwise(&self) -> Option<StepCause> {
        self.stepwise
    }

    /// Leaves the span (an atomic set of writes). A group that has not written yet joins another
    /// span at its first write.
    pub(crate) fn leave_span(&mut self) {
        self.place = None;
    }

    /// Returns the causal context for a request in the group's span (an atomic set of writes), or
    /// `None` outside a span. The context omits the dependencies that other clients have added
    /// since the group opened. Waiting for those dependencies would force the node to apply peers'
    /// writes in the middle of the span.
    pub(super) fn span_context(&self) -> Option<RequestContext> {
        let mut context = self.span().map(|_| self.context.borrow().clone())?;
        context.metadata.is_in_span = true;
        Some(context)
    }

    /// Updates the group's causal context with the response to a request that used
    /// [`span_context`](Self::span_context).
    pub(super) fn observe(&self, response: &Metadata) {
        let metadata = &mut self.context.borrow_mut().metadata;
        metadata.timestamp = metadata.timestamp.max(response.timestamp);
        metadata.deps.clone_from(&response.deps);
    }

    /// Adds `writes` to the dependencies of the group's later requests.
    pub(crate) fn depend_on(&mut self, writes: &Metadata) {
        let own = &mut self.context.get_mut().metadata;
        let mut entries = writes.deps.clock.iter();
        if entries.any(|(writer, timestamp)| timestamp > own.deps.clock.get(&writer)) {
            own.merge(writes);
        }
    }

    /// Leaves the span (an atomic set of writes) if one of `keys` is in another shard. The group's
    /// further writes are then applied one by one.
    pub(crate) fn follow_keys<'k>(&mut self, keys: impl IntoIterator<Item = &'k Key>) {
        let range = self
            .span()
            .map(|it| it.range)
            .filter(|it| it.shard_count() > 1);
        if range.is_some_and(|range| keys.into_iter().any(|it| !range.contains(slot_of(it)))) {
            self.plan.steps = Some(StepCause::Shards);
            self.leave_span();
        }
    }

    /// True if the group must join a span (an atomic set of writes) before its next write.
    pub(super) fn lacks_span(&self) -> bool {
        !self.has_written()
            && self.plan.steps.is_none()
            && self.trial.is_none()
            && self.span().is_none()
    }

    pub(super) fn role(&self) -> GroupRole {
        match (self.has_written(), self.span()) {
            _ if self.trial.is_some() => GroupRole::Trial,
            _ if self.is_prepaid => GroupRole::Prepaid,
            (true, Some(_)) => GroupRole::InSpan,
            (true, None) => GroupRole::InSteps,
            (false, _) if self.is_admitted => GroupRole::Admitted,
            (false, _) => GroupRole::Alone,
        }
    }

    /// Records that a write was sent again because its first attempt got no response. `count` is
    /// the number of items that the second attempt has changed. If it is 0, the first attempt may
    /// have made the change already, so the command's reply may be wrong.
    pub(super) fn note_repeat(&mut self, write: &ClientWrite, count: u32) {
        self.has_doubt |= count == 0 && matches!(write.change, Change::Delete | Change::Edit(_));
    }

    /// Records a write that was made, or may have been.
    pub(super) fn count_write(&mut self) {
        if self.has_written() && self.span().is_none() {
            self.stepwise = Some(self.plan.steps.unwrap_or(StepCause::Bounds));
        }
        self.writes += 1;
    }
}

/// A dry run of a Redis transaction or script, which adds up the space that its writes need. Each
/// write is checked against the state from before the first write.
#[derive(Debug)]
pub(crate) struct Trial {
    evictable: KeyPrefixes,
    has_removed: bool,
    /// The number of checked writes that add data.
    pub(crate) additions: usize,
    /// The bytes that the writes would add to this node's keys, apart from evictable ones.
    pub(crate) bytes: u64,
}

impl Trial {
    pub(crate) fn new(evictable: KeyPrefixes) -> Self {
        Self {
            evictable,
            has_removed: false,
            additions: 0,
            bytes: 0,
        }
    }

    /// Adds a checked write to the totals. If the dry run has already removed data, the check may
    /// understate the space that the write needs, because the check does not see the removal. Such
    /// a write is refused unless at least half of the store's reserve is free. The reserve is extra
    /// room that lets transactions and scripts finish in a full store.
    pub(super) fn add(
        &mut self,
        write: &ClientWrite,
        outcome: KeyOutcome,
        is_local: bool,
        room: GroupRoom,
    ) -> Result<(), ClientRefusal> {
        let refill = write
            .added_bytes()
            .filter(|_| self.has_removed)
            .unwrap_or(0);
        if refill > 0 && room.is_reserve_low {
            return Err(ClientRefusal::StoreFull);
        }
        self.additions += usize::from(write.added_bytes() > Some(0) && outcome.is_write());
        self.has_removed |= write.added_bytes().is_none() && outcome.is_write();
        if is_local && !self.evictable.contains(&write.key) {
            self.bytes += match outcome {
                KeyOutcome::Edited(bytes) => bytes.into(),
                _ => refill as u64,
            };
        }
        Ok(())
    }

    /// Adds an estimate of `bytes` for a command that the dry run cannot check, because the command
    /// writes only after an earlier command has changed one of `keys`. The command is refused
    /// unless at least half of the store's reserve (extra room that lets transactions and scripts
    /// finish) is free.
    pub(crate) fn assume(
        &mut self,
        keys: &[Key],
        bytes: usize,
        room: GroupRoom,
    ) -> Result<(), ClientRefusal> {
        if room.is_reserve_low {
            return Err(ClientRefusal::StoreFull);
        }
        if !keys.iter().all(|it| self.evictable.contains(it)) {
            self.bytes += bytes as u64;
        }
        Ok(())
    }
}
