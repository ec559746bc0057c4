//! A running command: its arguments, its reply, and its access to the store.

use std::collections::VecDeque;
use std::time::Duration;

use super::channels::Subscriber;
use super::error::{CommandError, CommandResult, NOT_AN_INTEGER};
use super::output::Output;
use super::pace::Pace;
use super::port::{ClientState, Port};
use super::request::{Request, is_word};
use super::signature::Signature;
use super::site::Site;
use super::stored;
use super::watches::Watches;
use crate::core::batch::BATCH_MAX;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::{Key, Scope};
use crate::core::request::{ClientRefusal, ClientWrite, KeyOutcome};
use crate::core::snapshot::Snapshot;
use crate::core::store::PartEntry;
use crate::core::wire::forward::{KvsOperation, KvsResponse};
use crate::core::write::Value;
use crate::core::write::boxes::integer;
use crate::service::{Caller, ServiceError, SharedClient, conversion};

/// A command that has passed its checks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) name: &'static str,
    pub(super) request: &'a Request,
    /// The stored keys, in the order of the arguments.
    pub(super) keys: &'a [Key],
    /// The time of the command's transaction, if it has one.
    pub(super) as_of: Option<Timestamp>,
}

impl<'a> Call<'a> {
    pub(super) fn key(self) -> &'a Key {
        &self.keys[0]
    }

    pub(super) fn argument(self, index: usize) -> &'a [u8] {
        self.request.argument(index)
    }

    /// True if the command may state a deadline in Unix milliseconds.
    pub(super) fn has_exact_deadline(self) -> bool {
        self.name == "PEXPIREAT" || self.request.arguments(2).any(|it| is_word(it, "PXAT"))
    }

    pub(super) fn integer(self, index: usize) -> CommandResult<i64> {
        integer(self.argument(index)).ok_or(NOT_AN_INTEGER)
    }
}

/// The result of reading one key.
#[derive(Debug, Default)]
pub(super) struct KeyState {
    pub(super) value: Option<Value>,
    pub(super) ttl_ms: Option<u64>,
    /// The condition for a write that requires this state.
    pub(super) token: u64,
}

/// A WAIT whose reply is outstanding.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplicaWait {
    pub(super) wanted: usize,
    pub(super) limit: Duration,
}

/// The facts that a running script's commands share.
#[derive(Debug, Default)]
pub(super) struct ScriptState {
    /// The latest keys that it has found absent.
    absent: VecDeque<Key>,
}

impl ScriptState {
    const ABSENT_MAX: usize = 64;

    pub(super) fn has_found_absent(&self, key: &Key) -> bool {
        self.absent.contains(key)
    }

    fn add_absent(&mut self, key: &Key) {
        self.absent.push_front(key.clone());
        self.absent.truncate(Self::ABSENT_MAX);
    }
}

/// The part of a connection that its commands use.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) port: &'a Port,
    pub(super) store: &'a SharedClient,
    pub(super) signatures: &'a [Signature],
    pub(super) client: ClientState,
    pub(super) out: Output,
    pub(super) pace: Pace<'a>,
    pub(super) caller: Caller,
    /// WAIT leaves this to the connection, which can tell whether the client is still there.
    pub(super) replica_wait: Option<ReplicaWait>,
    /// True if the running command's reads count as hits and misses.
    pub(super) is_lookup: bool,
    /// True during EXEC, when a wait would hold up the other clients of its keys.
    pub(super) is_in_transaction: bool,
    pub(super) watches: Watches<'a>,
    /// The scope in which a peer has relayed the commands; `None` for this node's own client.
    pub(super) relayed_in: Option<Scope>,
    /// The error with which the relayed commands end.
    pub(super) refusal: Option<CommandError>,
    /// `None` outside a script.
    pub(super) script: Option<ScriptState>,
    /// `None` without a subscription.
    pub(super) subscriber: Option<Subscriber<'a>>,
    pub(super) has_published: bool,
}

impl<'a> Context<'a> {
    pub(super) fn site(&self) -> CommandResult<&'a Site> {
        let site = self.port.site.as_ref();
        site.ok_or(CommandError::unsupported("the command needs --redis-site"))
    }

    /// True for a subscriber in RESP 2, which could not tell a reply from a message.
    pub(super) fn only_listens(&self) -> bool {
        self.subscriber.is_some() && !self.out.is_resp3
    }

    /// True if the commands of this session cannot be repeated.
    pub(super) fn has_had_effect(&self) -> bool {
        self.has_published || !self.caller.written.is_empty()
    }

    /// Returns true if a relayed command goes back to its sender with `error`, and gets no reply.
    pub(super) fn hand_back(&mut self, error: &CommandError) -> bool {
        // Only time can help a decision, because no other node may run it.
        let has_remedy = error.is_transient()
            || self.caller.decides.is_none() && !matches!(error, CommandError::NotGranted(_));
        let goes_back = self.relayed_in.is_some() && error.is_refusal() && has_remedy;
        if goes_back {
            self.refusal = Some(error.clone());
        }
        goes_back
    }

    /// True if concurrent writes of `keys` could reach different owners, which a site must prevent:
    /// two increments would get the same number.
    pub(super) fn has_remote_owners_in_site(&self, keys: &[Key]) -> bool {
        self.port.site.is_some() && {
            let topology = self.store.handle().topology();
            let is_own = |key| topology.owns(topology.map.shard_of(key));
            topology.map.is_sharded() && !keys.iter().all(is_own)
        }
    }

    /// Stops the time until the command or its transaction ends. A time to live that it reads then
    /// stands for the same deadline when it is written.
    pub(super) async fn pin_time(&mut self) -> CommandResult {
        if self.caller.pin.is_none() {
            self.caller.pin = Some(Box::pin(self.store.pin_time()).await?);
        }
        Ok(())
    }

    /// Pins the time if `call` has a deadline in Unix milliseconds, which is then stored exactly.
    pub(super) async fn with_exact_time<'c>(&mut self, call: Call<'c>) -> CommandResult<Call<'c>> {
        if call.has_exact_deadline() {
            self.pin_time().await?;
        }
        Ok(Call {
            as_of: self.caller.as_of(),
            ..call
        })
    }

    fn record_lookup(&mut self, key: Option<&Key>, is_hit: bool) {
        if let (Some(script), Some(key), false) = (&mut self.script, key, is_hit) {
            script.add_absent(key);
        }
        match (self.is_lookup, is_hit) {
            (true, true) => self.port.statistics.hits.increment(),
            (true, false) => self.port.statistics.misses.increment(),
            (false, _) => {}
        }
    }

    /// Reads a key. After a write, the caller must not pass on [`CommandError::NoRoom`], or the
    /// command would run again.
    pub(super) async fn read(&mut self, key: &Key) -> CommandResult<KeyState> {
        let operation = KvsOperation::Get { key: key.clone() };
        self.read_by(&operation).await
    }

    /// Like [`Context::read`], by a GET or a query.
    pub(super) async fn read_by(&mut self, operation: &KvsOperation) -> CommandResult<KeyState> {
        let response = match self.store.kvs(operation, &mut self.caller).await {
            // Only a collection can be too large.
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

    /// Reads up to [`BATCH_MAX`] keys at once. Returns `None` if their values are too large for that.
    pub(super) async fn snapshot(&mut self, keys: &[Key]) -> CommandResult<Option<Snapshot>> {
        let result = Box::pin(self.store.snapshot(keys, &self.caller)).await;
        self.take_snapshot(result, keys).await
    }

    /// Accounts for a snapshot of `keys`. Returns `None` if it was refused for its size.
    pub(super) async fn take_snapshot(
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

    /// Passes the value of each key to `visit`, in order. A very large collection has none.
    pub(super) async fn read_each(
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

    /// Writes GET's reply for a key with this value.
    pub(super) async fn reply_with(&mut self, value: Option<&Value>) -> CommandResult {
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
    pub(super) async fn hold(&mut self, bytes: usize) -> CommandResult {
        self.out.pin(bytes)?;
        self.pace.spend(bytes).await;
        Ok(())
    }

    /// Makes a write. Its outcome may be [`KeyOutcome::Absent`], but no other failure.
    pub(super) async fn try_write(&mut self, write: ClientWrite) -> CommandResult<KvsResponse> {
        let operation = KvsOperation::Write(write);
        let response = self.store.kvs(&operation, &mut self.caller).await?;
        match response.outcome {
            KeyOutcome::Conflict => Err(CommandError::Changed),
            KeyOutcome::Rejected(error) => Err(error.into()),
            _ => Ok(response),
        }
    }

    /// Makes a write. If that needs its key, and the key has gone since it was read, the command
    /// starts again.
    pub(super) async fn write(&mut self, write: ClientWrite) -> CommandResult<KeyOutcome> {
        match self.try_write(write).await?.outcome {
            KeyOutcome::Absent => Err(CommandError::Changed),
            outcome => Ok(outcome),
        }
    }

    /// Makes PUTs or deletions of distinct keys, and adds them to `progress`.
    pub(super) async fn write_all(
        &mut self,
        writes: impl Iterator<Item = ClientWrite>,
        progress: &mut WriteProgress,
    ) -> CommandResult {
        let mut writes = writes.peekable();
        while writes.peek().is_some() {
            // A peer takes no larger call than a client's body, which these writes may exceed.
            let mut room = self.port.limits.body_max_bytes;
            let mut batch = Vec::new();
            while batch.len() < BATCH_MAX
                && let Some(write) = writes.next_if(|it| batch.is_empty() || it.weight() <= room)
            {
                room = room.saturating_sub(write.weight());
                batch.push(write);
            }
            let result = Box::pin(
                self.store
                    .write_all(batch, &mut self.caller, |it| progress.record(it)),
            )
            .await;
            result.map_err(|error| progress.explain(error.into()))?;
        }
        Ok(())
    }
}

/// The writes that a command for many keys or parts has made.
#[derive(Debug, Default)]
pub(super) struct WriteProgress {
    written: usize,
    /// The sum of their [counts](KeyOutcome::count).
    pub(super) count: u64,
}

impl WriteProgress {
    pub(super) fn record(&mut self, outcome: KeyOutcome) {
        self.written += usize::from(outcome.is_write());
        self.count += u64::from(outcome.count());
    }

    pub(super) fn has_written(&self) -> bool {
        self.written > 0
    }

    /// Returns the command's error, after one of its steps has failed with `error`.
    pub(super) fn explain(&self, error: CommandError) -> CommandError {
        if self.has_written() {
            error.after_some_writes()
        } else {
            error
        }
    }
}

/// Returns a forced delete, which also ends the earlier writes that this replica has not received.
pub(super) fn deletion(key: &Key) -> ClientWrite {
    let mut write = ClientWrite::delete(key.clone());
    write.options.force = true;
    write
}
