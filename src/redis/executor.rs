//! The steps around every command: its checks, its turn, its repetition, and the report of its
//! error.

mod evaluation;

use std::time::Duration;

use prometheus::IntCounter;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::call::{Call, Context};
use super::commands::watch;
use super::error::{CommandError, CommandResult, shown};
use super::input::FREE_WEIGHT;
use super::names::{self, Database};
use super::port::Port;
use super::request::Request;
use super::signature::{KeyPlaces, Signature, Usage};
use super::table::{COMMANDS, Handler};
use super::turns::{KeyHash, Turn};
use super::{refusals, table};
use crate::core::id::Key;
use crate::metrics::{Metrics, as_gauge};
use crate::service::{Router, SharedClient};
use crate::time::{SystemClock, WallClock};

/// A command starts again for this long while its key changes, or while it finds no memory.
const REPEAT_TIME: Duration = Duration::from_secs(3);

/// The first pause of a command that finds no memory. Each further one is twice as long.
const ROOM_PAUSE: Duration = Duration::from_millis(2);

/// Creates the port's series, so that Prometheus sees their first increase.
pub(crate) fn start_series(metrics: &Metrics, port: u16) {
    metrics
        .redis_port
        .with_label_values::<&str>(&[])
        .set(port.into());
    metrics.redis_connections.with_label_values::<&str>(&[]);
    command_counters(metrics, false);
    for code in CommandError::CODES {
        metrics.redis_errors.with_label_values(&[code]);
    }
    for cause in ["missing", "lost"] {
        metrics.redis_skipped_writes.with_label_values(&[cause]);
    }
}

fn command_counters(metrics: &Metrics, has_site: bool) -> Vec<IntCounter> {
    let names = table::served(has_site).map(|it| it.name);
    names
        .map(|name| metrics.redis_commands.with_label_values(&[name]))
        .collect()
}

/// A command that its client may run.
#[derive(Debug)]
pub(super) struct Checked {
    /// The index in [`COMMANDS`].
    index: usize,
    pub(super) keys: Vec<Key>,
    pub(super) usage: Usage,
}

impl Checked {
    pub(super) fn is_exclusive(&self, request: &Request, context: &Context) -> bool {
        // From level 4 on, the key's owner makes a small edit in one step.
        let is_one_edit = matches!(self.handler(), Handler::Edit(_))
            && context.store.is_known_to_have_strings()
            && request.weight() <= FREE_WEIGHT;
        // Another owner may stand in for a home at any moment, and would repeat a number.
        let draws_number = self.usage == Usage::Count && context.port.site.is_some();
        draws_number
            || !is_one_edit && self.usage.is_exclusive(self.keys.len())
            || self.usage.writes() && context.has_remote_owners_in_site(&self.keys)
    }

    pub(super) fn name(&self) -> &'static str {
        COMMANDS[self.index].signature.name
    }

    pub(super) fn call<'a>(&'a self, request: &'a Request, context: &Context) -> Call<'a> {
        Call {
            name: self.name(),
            request,
            keys: &self.keys,
            as_of: context.caller.as_of(),
        }
    }

    pub(super) fn handler(&self) -> Handler {
        COMMANDS[self.index].handler
    }
}

/// The state with which one thread runs commands.
#[derive(Debug)]
pub(super) struct Executor {
    pub(super) store: SharedClient,
    pub(super) signatures: Vec<Signature>,
    /// The queue of the connections that have long work.
    pub(super) long_work: Mutex<()>,
    /// In the order of [`COMMANDS`].
    counters: Vec<IntCounter>,
}

impl Executor {
    pub(super) fn new(port: &Port, router: Router) -> Self {
        let mut store = SharedClient::new(router, port.metadata.clone());
        let has_site = port.site.is_some();
        if has_site {
            store.serve_site();
        }
        Self {
            signatures: table::served(has_site).collect(),
            long_work: Mutex::new(()),
            counters: command_counters(store.handle().metrics(), has_site),
            store,
        }
    }

    pub(super) fn count(&self, checked: &Checked) {
        self.counters[checked.index].inc();
    }

    /// Runs a command whose turn has begun. After an error, it has left no reply.
    pub(super) async fn run(
        &self,
        context: &mut Context<'_>,
        request: &Request,
        checked: &Checked,
    ) -> CommandResult {
        self.count(checked);
        let call = checked.call(request, context);
        context.is_lookup = matches!(
            checked.usage,
            Usage::Read | Usage::Combine | Usage::LocalUpdate
        ) || call.name == "GETEX";
        let start = context.out.mark();
        let mut deadline = None;
        let mut pause = ROOM_PAUSE;
        loop {
            let result = match checked.handler() {
                Handler::Awaited(function) => function(context, call).await,
                Handler::Immediate(function) => function(context, call),
                Handler::Query(function) => match function(call) {
                    Ok(question) => Box::pin(question.ask(context, call.key())).await,
                    Err(error) => Err(error),
                },
                Handler::Edit(command) => Box::pin(command.run(context, call)).await,
                Handler::Evaluate(usage) => {
                    let may_write = checked.usage.writes();
                    Box::pin(evaluation::evaluate(self, context, call, usage, may_write)).await
                }
                Handler::Watch => Box::pin(watch::watch(context, call)).await,
                Handler::Reset => {
                    context.client.reset();
                    context.subscriber = None;
                    context.out.is_resp3 = false;
                    context.out.status("RESET");
                    Ok(())
                }
                _ => {
                    context.out.ok();
                    Ok(())
                }
            };
            let Err(error) = result else {
                return Ok(());
            };
            context.out.rewind(start);
            let now = Instant::now();
            let has_time = now + pause < *deadline.get_or_insert(now + REPEAT_TIME);
            match error {
                CommandError::Changed if has_time => {}
                CommandError::NoRoom if has_time => {
                    // Commands that have displaced each other must not start again together.
                    Box::pin(sleep(pause.mul_f64(rand::random_range(0.5..1.0)))).await;
                    pause *= 2;
                }
                error => return Err(error),
            }
        }
    }
}

/// Checks the token, the number of arguments, the keys in `database`, and their grants.
pub(super) async fn check(
    context: &mut Context<'_>,
    request: &Request,
    database: Database,
) -> CommandResult<Checked> {
    let port = context.port;
    let name = request.argument(0);
    let index = table::find(name).filter(|it| *it < context.signatures.len());
    if index.is_none_or(|it| COMMANDS[it].signature.usage != Usage::Login) {
        context.client.check_token(port)?;
    }
    let index = index.ok_or_else(|| CommandError::unsupported(refusals::find(name).1))?;
    let signature = &COMMANDS[index].signature;
    if !signature.takes(request.count()) {
        return Err(CommandError::arity(signature.name));
    }
    if signature.keys == KeyPlaces::AfterUsage
        && request.count() == 2
        && request.starts_with("MEMORY USAGE")
    {
        return Err(CommandError::arity("memory|usage"));
    }
    context.pace.spend(request.size()).await;
    let usage = signature.usage_in(request);
    check_connection(context, signature)?;
    let names = signature.key_names(request);
    let mut keys = Vec::with_capacity(names.len());
    for name in names {
        context.pace.spend(name.len()).await;
        keys.push(check_key(context, database, name, usage)?);
    }
    if usage == Usage::GlobalUpdate
        && context.script.is_none()
        && !port
            .site
            .as_ref()
            .is_some_and(|it| it.global.contains(&keys[0]))
    {
        return Err(CommandError::unsupported(refusals::find(name).1));
    }
    Ok(Checked { index, keys, usage })
}

/// Checks that the connection may send this kind of command.
fn check_connection(context: &Context, signature: &Signature) -> CommandResult {
    if context.only_listens()
        && signature.usage != Usage::Subscription
        && !matches!(signature.name, "PING" | "QUIT" | "RESET")
    {
        return Err(CommandError::invalid(format!(
            "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
            signature.name.to_ascii_lowercase()
        )));
    }
    if signature.usage.needs_script_grant() {
        context.client.check_script_grant()?;
    }
    Ok(())
}

fn check_key(
    context: &Context,
    database: Database,
    name: &[u8],
    usage: Usage,
) -> CommandResult<Key> {
    let limit = context.port.limits.key_max_chars;
    // No character has more than four bytes, so a name that is cut here is still too long.
    let mut text = database.key_text(&name[..name.len().min(4 * limit)]);
    if limit == Key::MAX_CHARS {
        names::abbreviate(&mut text, name);
    }
    if usage.needs_script_grant() {
        // A script holds the turn at its keys, even if it never uses them.
        let check = |usage| context.client.check_grants(usage, &text);
        check(Usage::Write).or_else(|_| check(Usage::Read))?;
    } else {
        context.client.check_grants(usage, &text)?;
    }
    let key = Key::within(&text, limit).ok_or_else(|| {
        let prefix = database.prefix(b"");
        CommandError::unsupported(format!(
            "the key exceeds {limit} characters with its prefix {prefix} (--key-max-chars)"
        ))
    })?;
    if usage.is_decision() && context.port.site.is_none() && !context.port.local.contains(&key) {
        let prefix = database.prefix(b"");
        return Err(CommandError::unsupported(format!(
            "each replica would decide by its own copy, so two could grant one lock; start the nodes \
             with --redis-site NAME, or for a cache or a counter, allow that with --redis-local {prefix}"
        )));
    }
    Ok(key)
}

/// Waits for the turn at `keys`.
pub(super) async fn take_turn(
    port: &Port,
    keys: Vec<KeyHash>,
    is_exclusive: bool,
) -> CommandResult<Turn<'_>> {
    let turn = port.turns.join(keys, is_exclusive);
    if let Some(start) = turn.start() {
        Box::pin(timeout(port.client_timeout(), start))
            .await
            .map_err(|_| CommandError::NoTurn)?;
    }
    Ok(turn)
}

/// Replies with `error`. `request` is `None` if it could not be parsed.
pub(super) fn report(context: &mut Context, request: Option<&Request>, mut error: CommandError) {
    record(context, request, &error);
    if let (CommandError::Unsupported(reason), Some(request)) = (&mut error, request) {
        *reason = format!("{}: {reason}", shown(request.argument(0))).into();
    }
    context.out.error(&error);
}

/// Counts `error`, and tells the operator if it is a refusal that may harm the application.
pub(super) fn record(context: &Context, request: Option<&Request>, error: &CommandError) {
    let metrics = context.store.handle().metrics();
    metrics
        .redis_errors
        .with_label_values(&[error.code()])
        .inc();
    let sender = context.client.address.ip();
    let name = request.map(|it| it.argument(0));
    match error {
        CommandError::Unsupported(reason) if !request.is_some_and(refusals::is_probe) => {
            let label = name.map_or("oversized", label_of);
            let latest = metrics.redis_refused.with_label_values(&[label]);
            let now_s = as_gauge(SystemClock.now_ms() / 1_000);
            if now_s / 60 != latest.get() / 60 {
                log::warn!("refused a Redis command ({label}) from {sender}: {reason}");
            }
            latest.set(now_s);
        }
        CommandError::EndlessScan if context.port.denial_log.allows(Some(sender)) => {
            log::warn!("refused a Redis command (SCAN) from {sender}: {error}");
        }
        CommandError::NoAuth | CommandError::WrongPassword | CommandError::NotGranted(_)
            if context.port.denial_log.allows(Some(sender)) =>
        {
            // The error's text is left out, because a key may be a session's secret.
            let label = name.map_or(refusals::UNKNOWN, label_of);
            log::warn!(
                "refused a Redis command ({label}) from {sender}: {}",
                error.code()
            );
        }
        _ => {}
    }
}

fn label_of(name: &[u8]) -> &'static str {
    table::find(name).map_or_else(
        || refusals::find(name).0,
        |index| COMMANDS[index].signature.name,
    )
}
