//! The context of a running command: the client, the reply buffer, and access to the store.

use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;

use super::call::Call;
use super::signature::Signature;
use crate::budget::Reservation;
use crate::core::id::Key;
use crate::core::redis::confirmations::ShardMask;
use crate::core::request::batch::BATCH_MAX;
use crate::core::request::{ClientRefusal, ClientWrite, Expire, KeyOutcome};
use crate::core::roles::KeyHome;
use crate::core::snapshot::Snapshot;
use crate::core::store::PartEntry;
use crate::core::wire::forward::{KvsOperation, KvsResponse};
use crate::core::write::Value;
use crate::redis::keyspace::stored;
use crate::redis::pubsub::channels::Subscriber;
use crate::redis::pubsub::deferred::DeferredMessages;
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::output::Output;
use crate::redis::state::PortState;
use crate::redis::state::client::ClientState;
use crate::redis::state::foreign_watches::ForeignWatches;
use crate::redis::state::held::HeldReplies;
use crate::redis::state::home_link::HomeLink;
use crate::redis::state::listings::Listings;
use crate::redis::state::pace::Pace;
use crate::redis::state::read_keys::ReadKeys;
use crate::redis::state::watches::Watches;
use crate::service::{Caller, NodeSession, ServiceError, conversion};

/// The result of reading one key.
#[derive(Debug, Default)]
pub(crate) struct KeyState {
    pub(crate) value: Option<Value>,
    pub(crate) ttl_ms: Option<u64>,
    /// The key's read token. A write can use it as a condition that the key is unchanged.
    pub(crate) token: u64,
}

/// The facts that a running script's commands share.
#[derive(Debug, Default)]
pub(crate) struct ScriptState {
    /// The latest keys that the script has found absent.
    absent: VecDeque<Key>,
    /// The keys whose field values or scores the script has read.
    pub(crate) read_values: ReadKeys,
    /// The sets whose members the script has just read, as by SMEMBERS; `None` while there are
    /// none.
    pub(crate) listings: Option<Box<Listings>>,
    /// The reply of TIME, which is constant within a script; `None` before the first call.
    pub(crate) time_us: Option<u64>,
}

impl ScriptState {
    const ABSENT_MAX: usize = 64;

    pub(crate) fn has_found_absent(&self, key: &Key) -> bool {
        self.absent.contains(key)
    }

    fn add_absent(&mut self, key: &Key) {
        self.absent.push_front(key.clone());
        self.absent.truncate(Self::ABSENT_MAX);
    }
}

/// Tracks an EXPIRE that follows the running command, and may be merged into that command's write
/// (ADR 64).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum NextExpiry {
    #[default]
    None,
    /// The expiry may be merged into the command's first write, but not into a later one.
    Offered(Expire),
    Applied,
}

/// The state that a running command can use: its client's settings, the output buffer, and access
/// to the store.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) port: &'a PortState,
    pub(crate) store: &'a NodeSession,
    pub(crate) signatures: &'a [Signature],
    pub(crate) client: ClientState,
    pub(crate) out: Output,
    pub(crate) pace: Pace<'a>,
    pub(crate) caller: Caller,
    /// The home (the executing node) that the running command's keys require: this site's home, the
    /// global home, or the home of the site to which the keys are assigned.
    pub(crate) key_home: KeyHome,
    /// True if a pop has paid for the running transaction, which may then exceed the store's
    /// limits.
    pub(crate) has_job_credit: bool,

    /// True if the running command's reads count as hits and misses.
    pub(crate) counts_lookups: bool,

    pub(crate) watches: Watches<'a>,

    /// The sets whose members the client has just read, as by SMEMBERS; `None` while there are
    /// none.
    pub(crate) listings: Option<Box<Listings>>,
    /// The keys whose contents the running transaction or script has read or watched.
    pub(crate) read_keys: ReadKeys,
    /// The state of the running script; `None` outside a script.
    pub(crate) script: Option<ScriptState>,
    /// The connection's pub/sub subscriptions; `None` if it has none.
    pub(crate) subscriber: Option<Subscriber<'a>>,
    /// The messages that the running transaction or script will publish when it ends; `None` if it
    /// has none.
    pub(crate) messages: Option<Box<DeferredMessages<'a>>>,
    /// The connection to the node that has delegated the running commands to this one; `None` if
    /// they were not delegated.
    pub(crate) home: Option<HomeLink>,
    pub(crate) next_expiry: NextExpiry,
    /// The replies that wait for the home's lease, or for copies of the writes that they show.
    pub(crate) held: HeldReplies,
    /// Set when a command has waited, so that the connection checks whether its client has gone.
    pub(crate) was_delayed: Rc<Cell<bool>>,
}

impl<'a> Context<'a> {
    /// Waits for the home's lease, and until the roster's owners have all of the site's writes that
    /// the client may have seen. This must precede whatever leaves before the running command ends.
    pub(crate) async fn await_copies(&self) -> CommandResult {
        let site = &self.port.site.handle;
        let (term, began_at) = match &self.caller.permit {
            Some(permit) => (Some(permit.term().clone()), self.held.began_at),
            None => site.read(|view, now| (view.term.clone(), now)),
        };
        let term = term.ok_or(CommandError::NoHome)?;
        let confirmed = self.store.await_confirmed(&term, ShardMask::ALL, began_at);
        confirmed.await.or(Err(CommandError::NoHome))
    }

    /// Waits until the replies so far may be sent, although their transaction is still running.
    /// Returns false if they never may.
    pub(crate) async fn confirm_so_far(&mut self) -> bool {
        self.await_copies().await.is_ok()
            && !self.held.has_doubts()
            && self.store.confirm(&mut self.caller).await == Ok(true)
    }

    /// True if an outage closes the client's connection instead of giving an error reply. This
    /// applies to databases that hold job queues, but not after a confirmed write of the pipeline,
    /// which the client would then send again.
    pub(crate) fn closes_in_outages(&self) -> bool {
        let site = &self.port.site;
        let database = self.client.database;
        let has_jobs = site.is_queue(database)
            || site.job_databases.contains(database) && self.has_other_sites() != Ok(true);
        has_jobs && !self.client.writes.is_any_confirmed
    }

    /// True unless the cluster has only this node's site.
    ///
    /// # Errors
    /// If that depends on a member that has not reported its site yet.
    pub(crate) fn has_other_sites(&self) -> CommandResult<bool> {
        let site = &self.port.site;
        let found = self.store.handle().topology().has_site_besides(site.name());
        match (site.handle.view.get().homes.listed_sites, found) {
            (2.., _) => Ok(true),
            (1, found) => Ok(found.unwrap_or(false)),
            (0, found) => found.map_err(CommandError::UnknownSite),
        }
    }

    /// Returns the table that tracks WATCH for keys which other nodes store. The caller must record
    /// its writes in that table. Returns `None` in a dry run, which writes nothing.
    pub(crate) fn foreign_watches(&self) -> Option<&'a ForeignWatches> {
        (!self.caller.is_on_trial()).then_some(&self.port.site.foreign_watches)
    }

    /// True for a subscriber that uses RESP 2. It may send only a few commands, because it could
    /// not tell the replies to other commands from published messages.
    pub(crate) fn only_listens(&self) -> bool {
        self.subscriber.is_some() && !self.out.is_resp3
    }

    /// True if some of `keys` are in another shard. Writes of such a key must be serialized,
    /// because they would reach two owners if the serving owner changed between them.
    pub(crate) fn has_remote_owners(&self, keys: &[Key]) -> bool {
        let topology = self.store.handle().topology();
        let is_own = |key| topology.owns(topology.map.shard_of(key));
        topology.map.is_sharded() && !keys.iter().all(is_own)
    }

    /// Freezes the time that the command sees, until the command or its transaction ends. If the
    /// command reads a TTL and writes it back, the key thus keeps the same deadline. In a
    /// transaction or a script, this also opens the batch in which the writes are applied
    /// atomically.
    pub(crate) async fn pin_time(&mut self) -> CommandResult {
        match (&self.caller.pin, &self.caller.group) {
            (Some(_), _) => {}
            (None, Some(_)) => Box::pin(self.store.open_group(&mut self.caller)).await?,
            (None, None) => self.caller.pin = Some(Box::pin(self.store.pin_time()).await?),
        }
        Ok(())
    }

    /// True if the running transaction or script has written, or has sent a reply or a message. It
    /// then cannot restart.
    pub(crate) fn has_had_effect(&self) -> bool {
        self.caller
            .group
            .as_ref()
            .is_some_and(|it| it.has_had_effect())
    }

    /// True if the running transaction or script is sure to see all writes of `keys`. This requires
    /// that the keys are assigned to one site, so that a single node normally writes them. Any
    /// other node that has written them in that node's place must be reachable.
    pub(crate) fn has_all_writes_of(&self, keys: &[Key]) -> bool {
        let group = self.caller.group.as_ref();
        let is_assigned =
            |key| matches!(self.port.site.roles().home_of([key]), KeyHome::Assigned(_));
        group.is_some_and(|it| it.has_all_writes && it.span().is_some())
            && keys.iter().all(is_assigned)
    }

    /// True if another site may have written `key` without this node having received that.
    pub(crate) fn may_lack_writes_of(&self, key: &Key) -> bool {
        self.has_other_sites() != Ok(false) && !self.has_all_writes_of(std::slice::from_ref(key))
    }

    /// True if the running transaction or script has read `key`, so that removing or resetting it
    /// must spare the writes of other sites.
    pub(crate) fn collects(&self, key: &Key) -> bool {
        self.read_keys.contains(key) && self.may_lack_writes_of(key)
    }

    /// Records that the running transaction or script has sent a reply or a message, so that it
    /// cannot restart.
    pub(crate) fn note_effect(&mut self) {
        if let Some(group) = &mut self.caller.group {
            group.has_sent = true;
            self.caller.must_finish.set(true);
        }
    }

    /// Freezes the command's time if `call` has the option PXAT, so that the key's deadline is
    /// stored to the exact millisecond.
    pub(crate) async fn with_exact_time<'c>(&mut self, call: Call<'c>) -> CommandResult<Call<'c>> {
        if call.has_exact_deadline() {
            self.pin_time().await?;
        }
        Ok(Call {
            as_of: self.caller.local_time(),
            ..call
        })
    }

    pub(crate) fn record_lookup(&mut self, key: Option<&Key>, is_hit: bool) {
        if let (Some(script), Some(key), false) = (&mut self.script, key, is_hit) {
            script.add_absent(key);
        }
        match (self.counts_lookups, is_hit) {
            (true, true) => self.port.statistics.hits.increment(),
            (true, false) => self.port.statistics.misses.increment(),
            (false, _) => {}
        }
    }

    /// Reads a key. A command that has already written must not return this function's
    /// [`CommandError::NoRoom`], because the command would be repeated, and so would the write.
    pub(crate) async fn read(&mut self, key: &Key) -> CommandResult<KeyState> {
        let operation = KvsOperation::Get { key: key.clone() };
        self.read_by(&operation).await
    }

    /// Reads a key like [`Context::read`], but by the given `operation`, which must be a GET or a
    /// query.
    pub(crate) async fn read_by(&mut self, operation: &KvsOperation) -> CommandResult<KeyState> {
        let response = match self.store.kvs(operation, &mut self.caller).await {
            // Only a collection can be too large to read whole, so the key is not a string.
            Err(ServiceError::Refused(ClientRefusal::ValuesTooLarge(_))) => {
                return Err(CommandError::WrongType);
            }
            result => result?,
        };
        self.hold(response.value.as_ref().map_or(0, |it| it.value.size()))
            .await?;
        self.record_lookup(operation.key(), response.value.is_some());
        Ok(KeyState {
            ttl_ms: response.value.as_ref().and_then(|it| it.ttl_ms),
            value: response.value.map(|it| it.value),
            token: response.metadata.read_token,
        })
    }

    /// Reads up to [`BATCH_MAX`] keys at once. Returns `None` if their values are too large for one
    /// snapshot.
    pub(crate) async fn snapshot(&mut self, keys: &[Key]) -> CommandResult<Option<Snapshot>> {
        let result = Box::pin(self.store.snapshot(keys, &self.caller)).await;
        self.take_snapshot(result, keys).await
    }

    /// Counts the memory and the hits and misses of a snapshot of `keys`, and returns the snapshot.
    /// Returns `None` if the snapshot was refused for its size.
    pub(crate) async fn take_snapshot(
        &mut self,
        result: Result<Snapshot, ServiceError>,
        keys: &[Key],
    ) -> CommandResult<Option<Snapshot>> {
        let snapshot = match result {
            Err(ServiceError::Refused(ClientRefusal::ValuesTooLarge(_))) => return Ok(None),
            result => result?,
        };
        self.hold(snapshot.entries.iter().map(PartEntry::value_bytes).sum())
            .await?;
        for key in keys {
            self.record_lookup(Some(key), snapshot.get(key).is_some());
        }
        Ok(Some(snapshot))
    }

    /// Passes the value of each key to `visit`, in order. A very large collection is passed as
    /// `None`.
    pub(crate) async fn read_each(
        &mut self,
        keys: &[Key],
        mut visit: impl AsyncFnMut(&mut Self, Option<&Value>) -> CommandResult,
    ) -> CommandResult {
        for keys in keys.chunks(BATCH_MAX) {
            let snapshot = if keys.len() > 1 {
                self.snapshot(keys).await?
            } else {
                None
            };
            for key in keys {
                let value = match &snapshot {
                    Some(snapshot) => snapshot.get(key).and_then(|it| it.value.clone()),
                    None => match self.read(key).await {
                        Err(CommandError::WrongType) => None,
                        state => state?.value,
                    },
                };
                visit(self, value.as_ref()).await?;
            }
        }
        Ok(())
    }

    /// Writes the reply that GET gives for this value.
    pub(crate) async fn reply_with(&mut self, value: Option<&Value>) -> CommandResult {
        match value {
            Some(value) if value.is_compressed() => {
                Box::pin(self.expand_into_reply(value.clone())).await
            }
            _ => self
                .out
                .bulk_or_null(value.map(stored::string).transpose()?),
        }
    }

    async fn expand_into_reply(&mut self, mut value: Value) -> CommandResult {
        let length = value.expanded_size();
        self.out.reserve(length)?;
        self.pace.spend(length).await;
        if length <= conversion::INLINE_BYTES_MAX {
            return self.out.expanded(&value);
        }
        conversion::convert(vec![&mut value], Value::expanded).await;
        self.out.bulk(stored::string(&value)?)
    }

    /// Accounts for the memory of values that were read, and for the work of decoding them.
    pub(crate) async fn hold(&mut self, bytes: usize) -> CommandResult {
        self.out.pin(bytes)?;
        self.pace.spend(bytes).await;
        Ok(())
    }

    /// Returns an empty reservation for the memory in which the running command builds its result.
    pub(crate) fn working_memory(&self) -> Reservation<'a> {
        let mut reservation = self.port.bodies.reservation();
        reservation.may_overdraw = self.has_had_effect() && self.out.has_overdraft();
        reservation
    }

    /// Makes a write, and returns its response whatever the outcome is.
    pub(crate) async fn submit(
        &mut self,
        mut write: ClientWrite,
    ) -> Result<KvsResponse, ServiceError> {
        let offered = match self.next_expiry {
            NextExpiry::Offered(expire) if write.options.expire.is_none() => Some(expire),
            _ => None,
        };
        write.options.expire = write.options.expire.or(offered);
        let mut operation = KvsOperation::Write(write);
        let mut result = self.store.kvs(&operation, &mut self.caller).await;
        self.next_expiry = NextExpiry::None;
        if let (Some(_), KvsOperation::Write(write)) = (offered, &mut operation) {
            match result.as_ref().map(|it| it.outcome) {
                Ok(outcome) if outcome.is_write() => self.next_expiry = NextExpiry::Applied,
                // The write is retried without the merged EXPIRE, which may have caused the
                // failure. The EXPIRE then runs separately, and can use the store's reserve if the
                // store is full.
                Ok(KeyOutcome::Conflict) | Err(ServiceError::Refused(ClientRefusal::StoreFull)) => {
                    write.options.expire = None;
                    result = Box::pin(self.store.kvs(&operation, &mut self.caller)).await;
                }
                _ => {}
            }
        }
        if let (Some(watches), Some(key)) = (self.foreign_watches(), operation.key()) {
            watches.note_write(key, result.as_ref().map(|it| it.outcome));
        }
        result
    }

    /// Makes a write. A conflict or a rejection becomes an error, but [`KeyOutcome::Absent`] does
    /// not.
    pub(crate) async fn try_write(&mut self, write: ClientWrite) -> CommandResult<KvsResponse> {
        let response = self.submit(write).await?;
        match response.outcome {
            KeyOutcome::Conflict => Err(CommandError::Changed),
            KeyOutcome::Rejected(error) => Err(error.into()),
            _ => Ok(response),
        }
    }

    /// Makes a write. If the write requires its key to exist, and the key has gone since it was
    /// read, the command is retried.
    pub(crate) async fn write(&mut self, write: ClientWrite) -> CommandResult<KeyOutcome> {
        match self.try_write(write).await?.outcome {
            KeyOutcome::Absent => Err(CommandError::Changed),
            outcome => Ok(outcome),
        }
    }

    /// Makes PUTs or deletions of distinct keys, and adds them to `progress`.
    pub(crate) async fn write_all(
        &mut self,
        writes: impl Iterator<Item = ClientWrite>,
        progress: &mut WriteProgress,
    ) -> CommandResult {
        let mut writes = writes.peekable();
        while writes.peek().is_some() {
            // The writes are sent in batches, because a peer accepts no request that is larger than
            // a client's body limit.
            let mut room = self.port.limits.body_max_bytes;
            let mut batch = Vec::new();
            while batch.len() < BATCH_MAX
                && let Some(write) = writes.next_if(|it| batch.is_empty() || it.weight() <= room)
            {
                room = room.saturating_sub(write.weight());
                batch.push(write);
            }
            let watches = self.foreign_watches();
            let on_result = |key: &Key, result: Result<KeyOutcome, &ServiceError>| {
                if let Some(watches) = watches {
                    watches.note_write(key, result);
                }
                if let Ok(outcome) = result {
                    progress.record(outcome);
                }
            };
            let result = Box::pin(self.store.write_all(batch, &mut self.caller, on_result)).await;
            result.map_err(|error| progress.explain(error.into()))?;
        }
        Ok(())
    }
}

/// The progress of a command that makes several writes, to many keys or to many members of one key.
#[derive(Debug, Default)]
pub(crate) struct WriteProgress {
    written: usize,
    /// The sum of the writes' [counts](KeyOutcome::count).
    pub(crate) count: u64,
}

impl WriteProgress {
    pub(crate) fn record(&mut self, outcome: KeyOutcome) {
        self.written += usize::from(outcome.is_write());
        self.count += u64::from(outcome.count());
    }

    pub(crate) fn has_written(&self) -> bool {
        self.written > 0
    }

    /// Converts the `error` of one step into the command's error. If earlier steps have written,
    /// the resulting error says that the command was applied in part.
    pub(crate) fn explain(&self, error: CommandError) -> CommandError {
        if self.has_written() {
            error.after_some_writes()
        } else {
            error
        }
    }
}

/// Returns a forced delete of `key`, which also overrides earlier writes that this replica has not
/// received yet.
pub(crate) fn deletion(key: &Key) -> ClientWrite {
    let mut write = ClientWrite::delete(key.clone());
    write.options.force = true;
    write
}
