//! Lets consecutive commands of a pipeline share their way to the keys' owners (ADR 47).
//!
//! Reads share one snapshot, and so one round trip to each shard. Writes share one only while they
//! go to the same other shard: each must depend on the one before, whose write ID that owner assigns.
//! Published messages share one round trip to the site's other nodes, and one write to each
//! subscriber.

use super::call::{Call, Context, deletion};
use super::commands::edits::EditCommand;
use super::commands::expiry::TimeUnit::{Millis, Seconds};
use super::commands::questions::{KeyFact, Question};
use super::commands::{answers, expiry, publishing, set};
use super::error::{CommandError, CommandResult};
use super::executor::{self, Checked, Executor};
use super::input::{FREE_WEIGHT, Input};
use super::output::Output;
use super::request::{Request, is_word};
use super::table::{self, COMMANDS, Command, Handler};
use crate::core::id::{Key, ShardId};
use crate::core::request::{ClientWrite, KeyOutcome};
use crate::core::sharding::map::ShardMap;

/// Fewer commands cost less one by one.
const READS_MIN: usize = 3;
const WRITES_MIN: usize = 2;
const LENGTH_MAX: usize = 64;

/// The next ready requests of a connection, which are all of one kind.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run {
    pub(super) length: usize,
    kind: RunKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RunKind {
    Reads,
    Writes,
    Messages,
}

/// The reply that a command of a run still needs.
#[derive(Debug)]
pub(super) enum RunReply {
    Written,
    Ok,
    Count(u32),
    Error(CommandError),
}

impl RunReply {
    pub(super) fn write(self, out: &mut Output) -> CommandResult {
        match self {
            Self::Written => {}
            Self::Ok => out.ok(),
            Self::Count(count) => out.integer(count),
            Self::Error(error) => return Err(error),
        }
        Ok(())
    }
}

impl Run {
    pub(super) fn at_start_of(input: &Input, context: &Context) -> Option<Self> {
        input.ready().nth(WRITES_MIN - 1)?;
        let length = small_requests(input)
            .take_while(|it| is_shared_read(it))
            .count();
        if length > 0 {
            return (length >= READS_MIN).then_some(Self {
                length,
                kind: RunKind::Reads,
            });
        }
        let length = small_requests(input)
            .take_while(|it| is_word(it.argument(0), "PUBLISH"))
            .count();
        if length >= WRITES_MIN {
            return Some(Self {
                length,
                kind: RunKind::Messages,
            });
        }
        let topology = context.store.handle().topology();
        if !topology.map.is_sharded() || !context.store.is_known_to_have_strings() {
            return None;
        }
        let mut shards = small_requests(input).map(|it| written_shard(it, context, &topology.map));
        let first = shards.next()?.filter(|it| !topology.owns(*it))?;
        let length = 1 + shards.take_while(|it| *it == Some(first)).count();
        (length >= WRITES_MIN).then_some(Self {
            length,
            kind: RunKind::Writes,
        })
    }

    /// Returns the replies to the first requests, which may be none. The others have had no effect.
    pub(super) async fn execute(
        self,
        executor: &Executor,
        context: &mut Context<'_>,
        input: &Input<'_>,
    ) -> Vec<RunReply> {
        let mut commands: Vec<(&Request, Checked)> = Vec::with_capacity(self.length);
        for request in small_requests(input).take(self.length) {
            match executor::check(context, request, context.client.database).await {
                Ok(checked) if checked.keys.len() == 1 || self.kind == RunKind::Messages => {
                    commands.push((request, checked));
                }
                _ => return Vec::new(),
            }
        }
        // Only the first command was admitted, so the others must have its home.
        if let Some(site) = context
            .port
            .site
            .as_ref()
            .filter(|it| !it.global.is_empty())
        {
            let mut scopes = commands.iter().map(|(_, it)| site.scope_of(&it.keys));
            let first = scopes.next();
            let length = 1 + scopes.take_while(|it| Some(*it) == first).count();
            commands.truncate(length);
        }
        let calls: Vec<_> = commands
            .iter()
            .map(|(request, it)| (it.call(request, context), it.handler()))
            .collect();
        let keys: Vec<_> = calls
            .iter()
            .flat_map(|(call, _)| call.keys)
            .cloned()
            .collect();
        let is_exclusive = self.kind == RunKind::Writes && context.has_remote_owners_in_site(&keys);
        let Ok(_turn) =
            executor::take_turn(context.port, context.port.turns.hashes(&keys), is_exclusive).await
        else {
            return Vec::new();
        };
        let start = context.out.mark();
        let written = |count| (0..count).map(|_| RunReply::Written).collect();
        let replies = match self.kind {
            RunKind::Writes => write_in_order(context, &calls).await,
            RunKind::Messages => {
                let calls: Vec<_> = calls.iter().map(|(call, _)| *call).collect();
                written(publishing::publish_some(context, &calls).await.unwrap_or(0))
            }
            RunKind::Reads if share_read(context, &calls, &keys).await.is_some() => {
                written(calls.len())
            }
            RunKind::Reads => {
                context.out.rewind(start);
                Vec::new()
            }
        };
        for (_, checked) in &commands[..replies.len()] {
            executor.count(checked);
        }
        replies
    }
}

fn small_requests<'a>(input: &'a Input) -> impl Iterator<Item = &'a Request> {
    input
        .ready()
        .take(LENGTH_MAX)
        .map_while(|it| it.as_ref().ok().filter(|it| it.weight() <= FREE_WEIGHT))
}

fn command_of(request: &Request) -> Option<&'static Command> {
    table::find(request.argument(0)).map(|index| &COMMANDS[index])
}

fn is_shared_read(request: &Request) -> bool {
    command_of(request).is_some_and(|it| match it.handler {
        Handler::Query(_) => true,
        _ => matches!(it.signature.name, "GET" | "EXISTS") && request.count() == 2,
    })
}

/// Returns the shard of a command that may be a single unconditional write.
fn written_shard(request: &Request, context: &Context, map: &ShardMap) -> Option<ShardId> {
    let command = command_of(request)?;
    let is_single = match command.signature.name {
        "SET" | "SETEX" | "PSETEX" | "EXPIRE" | "PEXPIRE" => true,
        "DEL" | "UNLINK" => request.count() == 2,
        _ => matches!(command.handler, Handler::Edit(_)),
    };
    let name = request.arguments(1).next().filter(|_| is_single)?;
    Some(map.shard_of(&Key::new(&context.client.database.key_text(name))?))
}

/// Writes the replies of all reads. Returns `None` after any failure.
async fn share_read(
    context: &mut Context<'_>,
    calls: &[(Call<'_>, Handler)],
    keys: &[Key],
) -> Option<()> {
    context.is_lookup = true;
    // Unlike an answer, a value needs no copy.
    if calls.iter().all(|(call, _)| call.name == "GET") {
        let snapshot = context.snapshot(keys).await.ok()??;
        for key in keys {
            let value = snapshot.get(key).and_then(|it| it.value.as_ref());
            context.reply_with(value).await.ok()?;
        }
        return Some(());
    }
    let parse = |&(call, handler): &(Call, Handler)| {
        let question = match (handler, call.name) {
            (Handler::Query(parse), _) => parse(call).ok()?,
            (_, "GET") => Question::GET,
            _ => Question::about(KeyFact::Exists),
        };
        Some((question.query, question.reply))
    };
    let (queries, replies): (Vec<_>, Vec<_>) = calls.iter().map(parse).collect::<Option<_>>()?;
    let answers = answers::together(context, keys, queries).await.ok()??;
    for (reply, answer) in replies.into_iter().zip(answers) {
        reply.write(context, answer.as_ref()).await.ok()?;
    }
    Some(())
}

async fn write_in_order(context: &mut Context<'_>, calls: &[(Call<'_>, Handler)]) -> Vec<RunReply> {
    let mut writes = Vec::with_capacity(calls.len());
    for (call, handler) in calls {
        match to_write(*call, *handler, context.port.limits.body_max_bytes).await {
            Some(write) => writes.push(write),
            None => break,
        }
    }
    let results = context
        .store
        .write_in_order(writes, &mut context.caller)
        .await;
    let reply = |(result, (call, handler)): (Result<KeyOutcome, _>, &(Call, Handler))| match result
    {
        Err(error) => RunReply::Error(CommandError::Service(error)),
        Ok(KeyOutcome::Rejected(error)) => RunReply::Error(error.into()),
        Ok(outcome) => match (handler, call.name) {
            (Handler::Edit(EditCommand::Hmset), _) | (_, "SET" | "SETEX" | "PSETEX") => {
                RunReply::Ok
            }
            _ => RunReply::Count(outcome.count()),
        },
    };
    results.into_iter().zip(calls).map(reply).collect()
}

/// Returns `None` for a command with a condition or a bad argument.
async fn to_write(call: Call<'_>, handler: Handler, limit: usize) -> Option<ClientWrite> {
    match (handler, call.name) {
        (Handler::Edit(command), _) => command.to_write(call, limit),
        (_, "SET") if !call.has_exact_deadline() => set::to_write(call, None, limit).await,
        (_, "SETEX") => set::to_write(call, Some(Seconds), limit).await,
        (_, "PSETEX") => set::to_write(call, Some(Millis), limit).await,
        (_, "EXPIRE") => expiry::to_write(call, Seconds),
        (_, "PEXPIRE") => expiry::to_write(call, Millis),
        (_, "DEL" | "UNLINK") => Some(deletion(call.key())),
        _ => None,
    }
}
