//! Runs a script. Its calls are ordinary commands of its client, and all see the same time
//! (ADR 49).
//!
//! A failure that Redis would not have had, such as a full store, ends the script. The script could
//! otherwise mistake that failure for a result.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::command::{Command, Enclosure};
use super::group::{self, GroupRun, Spread};
use super::key_locks::{EVERY_KEY, KeyHash, KeyLockGuard};
use super::{Executor, Within, report, room};
use crate::core::metadata::Metadata;
use crate::core::redis::span::LONG_SPAN_US;
use crate::core::roles::KeyHome;
use crate::core::wire::relay::{Callback, RelayedHistory, ScriptUse};
use crate::redis::commands::call::Outcome;
use crate::redis::commands::context::{Context, ScriptState};
use crate::redis::commands::spec::Flags;
use crate::redis::commands::{reasons, scripts, table};
use crate::redis::lua::{Script, ScriptEvent, ScriptHash, ScriptRun, Seat};
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::resp::request::{Request, is_word};
use crate::redis::scripts::habits::Habit;
use crate::redis::scripts::kills::RunningScript;
use crate::redis::state::home_link::HomeLink;

/// The overall time limit of a script that keeps calling commands.
pub(super) const RUN_TIME_MAX: Duration = Duration::from_secs(600);

/// A script that another node has delegated here asks that node at this interval whether a SCRIPT
/// KILL has arrived. The asking starts once the script has run long enough to be killed.
const KILL_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// While a script waits to lock an undeclared key, it reports at this interval that it is blocked.
/// The writes that the script holds back may then run, since the script may be waiting for one of
/// those writes.
const BLOCKED_INTERVAL: Duration = Duration::from_millis(1);

/// A delegated script remembers at most this many of the undeclared keys that it has claimed
/// (locked). For any other key, it asks the delegating node again.
const KNOWN_CLAIMS_MAX: usize = 1_000;

pub(super) async fn evaluate(
    executor: &Executor,
    context: &mut Context<'_>,
    command: &Command,
    usage: ScriptUse,
    group: &GroupRun<'_>,
) -> CommandResult<Outcome> {
    let scripting = &context.port.site.scripting;
    let invocation = scripts::invocation(context, command.call(context), usage)?;
    let script = invocation.script.clone();
    let mut evaluation = Evaluation {
        executor,
        group,
        seat: group
            .seat
            .as_ref()
            .expect("a group with a script has a seat"),
        script: &script,
        is_refused_by_source: false,
        may_write: command.usage.writes() && !script.is_read_only(),
        known_claims: BTreeSet::new(),
        opened_at: None,
        is_long: false,
        running: scripting.kills.register(),
        kill_check_age: Duration::ZERO,
        parts: 0,
    };
    evaluation.follow_effects(context);
    let run = scripting.pool.start(invocation, evaluation.seat)?;
    let database = context.client.database;
    let is_resp3 = context.out.is_resp3;
    take_has_added(context);
    context.out.begin_script();
    context.script = Some(ScriptState::default());
    let result = evaluation.serve(run, context).await;
    context.script = None;
    context.out.end_script();
    context.out.is_resp3 = is_resp3;
    context.client.database = database;
    if !result.as_ref().is_err_and(CommandError::is_restart) {
        evaluation.follow_duration(context);
        evaluation.update(
            scripting.habits().entry(script.hash()),
            take_has_added(context),
        );
    }
    let replied = result.and_then(|reply| {
        scripting.record(&script, usage);
        // The reply of a script that has written is never refused for lack of memory, because the
        // reply may be the only copy of what the script has removed.
        if !context.has_had_effect() {
            context.out.reserve(reply.len())?;
        }
        context.out.append(&reply);
        Ok(Outcome::Replied)
    });
    replied.map_err(|error| match error {
        _ if context.has_had_effect() && error.is_refusal() => error.after_some_writes(),
        error => error,
    })
}

fn shows_values(command: &Command) -> bool {
    command.spec().has(Flags::VALUES)
        || !command.usage.writes()
            && command
                .request
                .arguments(3)
                .any(|it| is_word(it, "WITHSCORES") || is_word(it, "WITHVALUES"))
}

fn shows_addition(script: &Script) -> bool {
    let mut commands = script.commands().into_iter();
    commands.any(|it| table::find(it).spec.may_add())
}

fn take_has_added(context: &mut Context) -> bool {
    context
        .caller
        .group
        .as_mut()
        .is_some_and(|it| std::mem::take(&mut it.has_added))
}

/// The executor's state for one run of a script.
struct Evaluation<'a> {
    executor: &'a Executor,
    group: &'a GroupRun<'a>,
    seat: &'a Seat,
    script: &'a Script,
    /// True if a nearly full store has refused this script on its first run, because the script's
    /// source names a command that can add data. Such a run tells nothing about what the script
    /// really does.
    is_refused_by_source: bool,
    may_write: bool,
    known_claims: BTreeSet<KeyHash>,
    /// The time of the script's first call; `None` before it.
    opened_at: Option<Instant>,
    is_long: bool,
    running: RunningScript,
    /// For a delegated script, the running time at which it next asks the delegating node whether
    /// it was killed.
    kill_check_age: Duration,
    /// The total number of arguments in the script's calls so far.
    parts: usize,
}

impl Evaluation<'_> {
    /// Answers the script's calls, and returns the script's final reply.
    async fn serve(
        &mut self,
        mut run: ScriptRun,
        context: &mut Context<'_>,
    ) -> CommandResult<Vec<u8>> {
        loop {
            let request = match run.next().await {
                ScriptEvent::Call {
                    arguments,
                    is_resp3,
                } if !arguments.is_empty() => {
                    context.out.is_resp3 = is_resp3;
                    Request::of(arguments)
                }
                event => return scripts::result_of(event),
            };
            self.follow_duration(context);
            self.check_time(context).await?;
            self.parts += request.count();
            let command = Command::parse(request, context.client.database, context).await;
            let start = context.out.mark();
            if let Err(error) = self.call(context, &command).await {
                report::warn(context, Some(&command), &error);
                report::reply(context, Some(&command), catchable(&command, error)?);
            }
            self.follow_effects(context);
            run.reply(context.out.take_call_reply(start));
        }
    }

    /// Fails if the script has run for too long, or was killed. Neither applies while the script's
    /// span (its atomic batch of writes) is open, because ending the script then would leave half
    /// of its writes.
    async fn check_time(&mut self, context: &Context<'_>) -> CommandResult {
        if context.caller.span().is_some() || !self.running.is_killable() {
            return Ok(());
        }
        if self.running.age() >= RUN_TIME_MAX {
            return Err(CommandError::unsupported(format!(
                "the script exceeded its time limit of {RUN_TIME_MAX:?}"
            )));
        }
        if self.running.is_killed() || Box::pin(self.is_killed_at_home(context)).await {
            return Err(CommandError::unsupported(
                "SCRIPT KILL has ended the script",
            ));
        }
        Ok(())
    }

    async fn is_killed_at_home(&mut self, context: &Context<'_>) -> bool {
        let age = self.running.age();
        let Some(home) = context.home.as_ref().filter(|_| age >= self.kill_check_age) else {
            return false;
        };
        self.kill_check_age = age + KILL_CHECK_INTERVAL;
        home.call(&Callback::CheckKill).await == Some(true)
    }

    /// Records the script as long-running as soon as its current execution has become long.
    /// Recording this only when the script ends would miss an endless script.
    fn follow_duration(&mut self, context: &Context) {
        let group = context.caller.group.as_ref();
        if !self.is_long && group.is_some_and(|it| it.is_long()) {
            self.is_long = true;
            let mut habits = context.port.site.scripting.habits();
            habits.entry(self.script.hash()).was_long = true;
        }
    }

    fn follow_effects(&self, context: &Context) {
        if context.has_had_effect() {
            self.seat.protect();
        }
    }

    fn update(&self, habit: &mut Habit, has_added: bool) {
        habit.was_long = self.is_long;
        habit.was_slow = self
            .opened_at
            .is_some_and(|it| it.elapsed() > Duration::from_micros(LONG_SPAN_US));
        habit.adds |= has_added;
        habit.is_new &= self.is_refused_by_source;
        habit.parts = self.parts;
    }

    async fn call(&mut self, context: &mut Context<'_>, command: &Command) -> CommandResult {
        self.check_allowed(command)?;
        command.check_within(Enclosure::Script, context).await?;
        let mut undeclared = self.group.key_lock.undeclared(&command.keys);
        if command.has(Flags::ALL_KEYS) && !command.usage.writes() && context.home.is_none() {
            undeclared.push(EVERY_KEY);
        }
        if !undeclared.is_empty() {
            let written = Box::pin(self.claim_keys(context, command, undeclared)).await?;
            if let Some(group) = &mut context.caller.group {
                group.depend_on(&written);
            }
        }
        // A script that reads without naming keys, as by SCAN, is likely to use all shards. Such a
        // script is therefore not delegated to the owner of one shard.
        if command.usage.reads() {
            self.group.diversion.set(None);
        }
        context.pin_time().await?;
        self.opened_at.get_or_insert_with(Instant::now);
        if let Some(script) = context.script.as_mut().filter(|_| shows_values(command)) {
            script.read_values.add(&command.keys);
        }
        if let Some(group) = &mut context.caller.group {
            group.follow_keys(&command.keys);
            if command.writes_keys() && !group.has_written() {
                self.is_refused_by_source = group.room.is_reserve_low
                    && self.group.habit.is_new
                    && shows_addition(self.script);
                // Only a command that makes several writes needs its space checked in advance. A
                // single write is checked when it reaches the store.
                let several = if command.is_group(context) {
                    std::slice::from_ref(command)
                } else {
                    &[]
                };
                let adds = self.group.habit.adds || self.is_refused_by_source;
                room::judge(self.executor, context, several, adds).await?;
            }
        }
        let result = Box::pin(self.executor.call(context, command, Within::Steps)).await;
        result.map(drop)
    }

    /// Fails if a script may not make this call, with the error that Redis gives to scripts.
    fn check_allowed(&self, command: &Command) -> CommandResult {
        let spec = command.spec();
        let reason = if !spec.signature.takes(command.request.count()) {
            "Wrong number of args calling Redis command from script"
        } else if spec.refusal().is_none() && !spec.is_for_scripts() {
            "This Redis command is not allowed from script"
        } else if command.usage.writes() && !self.may_write {
            "Write commands are not allowed from read-only scripts."
        } else {
            return Ok(());
        };
        Err(CommandError::invalid(reason))
    }
}

/// Methods that claim (lock) the keys which a script uses without declaring them in `KEYS`.
impl Evaluation<'_> {
    /// Claims (locks) the keys of `command` that the script has not declared. Returns the causal
    /// metadata of the site's writes so far, which the script must see when it uses those keys.
    async fn claim_keys(
        &mut self,
        context: &Context<'_>,
        command: &Command,
        undeclared: Vec<KeyHash>,
    ) -> CommandResult<Metadata> {
        match command.home().filter(|it| *it != context.key_home) {
            None | Some(KeyHome::Site) => {}
            Some(KeyHome::Global) if context.key_home == KeyHome::Site => {
                return Err(CommandError::unsupported(
                    "a script that uses global keys must name one of them in KEYS",
                ));
            }
            Some(_) if context.key_home == KeyHome::Site => {
                return Err(CommandError::unsupported(
                    "a script that uses keys under --redis-home or of a queue must name one of them in KEYS",
                ));
            }
            Some(_) => return Err(CommandError::unsupported(reasons::SEVERAL_HOMES)),
        }
        let may_restart = !context.has_had_effect();

        if let Some(diversion) = self.group.diversion.take().filter(|_| may_restart) {
            let spread = Spread::of(&command.keys, &context.store.handle().topology());
            if let elsewhere @ Some(_) = group::divert(context, &[], spread, diversion) {
                self.group.diverted.set(elsewhere);
                return Err(CommandError::Restart);
            }
        }
        let mut claiming = pin!(async {
            match &context.home {
                Some(home) => self.claim_at(home, context, command, undeclared).await,
                None => {
                    claim(
                        context,
                        self.group.key_lock,
                        self.script.hash(),
                        &undeclared,
                        may_restart,
                    )
                    .await
                }
            }
        });
        while let Some(span) = context.caller.span() {
            match timeout(BLOCKED_INTERVAL, &mut claiming).await {
                Ok(result) => return result,
                Err(_) => span.report_blocked(),
            }
        }
        claiming.await
    }

    /// Claims (locks) undeclared keys at `home`, the node that has delegated this script. If the
    /// claim fails after the script has had an effect, the script continues without the claims.
    async fn claim_at(
        &mut self,
        home: &HomeLink,
        context: &Context<'_>,
        command: &Command,
        undeclared: Vec<KeyHash>,
    ) -> CommandResult<Metadata> {
        if undeclared.iter().all(|it| self.known_claims.contains(it)) {
            return Ok(Metadata::default());
        }
        let may_restart = !context.has_had_effect();
        let callback = Callback::Claim {
            script: self.script.hash(),
            keys: command.keys.clone(),
            may_restart,
        };
        let history = match home.call::<Option<RelayedHistory>>(&callback).await {
            Some(Some(history)) => history,
            _ if may_restart => return Err(CommandError::NoUndeclaredKeyLock),
            _ => RelayedHistory::default(),
        };
        context.store.history().import(&history);
        let room = KNOWN_CLAIMS_MAX - self.known_claims.len();
        self.known_claims.extend(undeclared.into_iter().take(room));
        Ok(history.metadata)
    }
}

/// Claims (locks) undeclared keys for a script, and returns the causal metadata of the site's
/// writes so far. Only one script at a time may claim keys. If another script is doing so, this
/// fails with `Restart` if `may_restart`, and otherwise waits.
pub(crate) async fn claim(
    context: &Context<'_>,
    key_lock: &KeyLockGuard<'_>,
    script: ScriptHash,
    keys: &[KeyHash],
    may_restart: bool,
) -> CommandResult<Metadata> {
    context.port.site.scripting.habits().entry(script).claims = true;
    if !key_lock.try_take_right() {
        if may_restart {
            return Err(CommandError::Restart);
        }
        if timeout(context.port.client_timeout(), key_lock.take_right())
            .await
            .is_err()
        {
            key_lock.forgo_right().await;
        }
    }
    key_lock.claim(keys).await;
    Ok(context.store.history().written())
}

/// Returns the error that the script gets for a failed call, or fails if the script must end.
fn catchable(command: &Command, error: CommandError) -> CommandResult<CommandError> {
    if let Some(rejection) = command.rejection_in_script(&error) {
        Ok(rejection)
    } else if error.is_ordinary() || matches!(error, CommandError::NotGranted(_)) {
        Ok(error)
    } else {
        Err(report::with_name(command, error))
    }
}
