//! Gets the resources that scripts need before their transaction or EVAL begins: a seat (a permit
//! to use a Lua state), and if necessary the right to claim (lock) undeclared keys.

use std::pin::pin;
use std::task::Poll;

use futures::poll;
use tokio::time::timeout;

use super::command::Command;
use super::key_locks::KeyLockGuard;
use crate::core::wire::relay::ScriptUse;
use crate::redis::commands::context::Context;
use crate::redis::commands::signature::KeyPlaces;
use crate::redis::commands::spec::Handler;
use crate::redis::commands::{scripts, table};
use crate::redis::lua::{Precedence, Script, ScriptHash, Seat};
use crate::redis::resp::error::{CommandError, CommandResult};
use crate::redis::scripts::habits::Habit;

/// The most scripts of a transaction whose sources are examined.
const EXAMINED_MAX: usize = 8;

/// The scripts in a transaction or a single EVAL, with the facts that a scan of their sources has
/// found.
#[derive(Debug, Default)]
pub(crate) struct GroupScripts {
    hashes: Vec<ScriptHash>,
    /// True if a script has not run before, and its source shows that it uses a key outside `KEYS`.
    /// The script then gets the right to lock such keys before it starts. The script would
    /// otherwise wait for that right in mid-run, perhaps after a write.
    shows_claims: bool,
    /// True if a script is new and its source is known. An EVALSHA that gets NOSCRIPT does not
    /// count as a first run.
    is_first_run: bool,
}

impl GroupScripts {
    pub(crate) fn of(commands: &[Command], context: &Context) -> Self {
        let site = &context.port.site;
        let named = || commands.iter().filter_map(named_script);
        let mut found = Self {
            hashes: named()
                .map(|(name, usage)| scripts::hash_of(name, usage))
                .collect(),
            ..Self::default()
        };
        if found.habit(context).is_new {
            let mut sources = named()
                .take(EXAMINED_MAX)
                .flat_map(|(name, usage)| scripts::named_by(&site.scripting, name, usage))
                .peekable();
            found.is_first_run = sources.peek().is_some();
            found.shows_claims = sources.any(|it| shows_undeclared_key(&it));
        }
        found
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.hashes.is_empty()
    }

    pub(crate) fn habit(&self, context: &Context) -> Habit {
        if self.is_empty() {
            return Habit::default();
        }
        context.port.site.scripting.habits().of(&self.hashes)
    }

    /// Records that the scripts have run on the node to which they were delegated, so that the
    /// scripts stop counting as new.
    pub(crate) fn record_delegation(&self, context: &Context) {
        if self.is_first_run {
            let site = &context.port.site;
            for script in &self.hashes {
                site.scripting.habits().entry(*script).is_new = false;
            }
        }
    }

    /// Waits for a seat (a permit to use a Lua state). During the wait, another script may claim
    /// this command's keys, which prevents a deadlock. Returns `None` if there is no script to run.
    pub(crate) async fn take_seat(
        &self,
        context: &Context<'_>,
        key_lock: &KeyLockGuard<'_>,
    ) -> CommandResult<Option<Seat>> {
        if self.hashes.is_empty() {
            return Ok(None);
        }
        loop {
            let precedence = self.precedence(context);
            if precedence == Precedence::Claimant && !key_lock.try_take_right() {
                let wait = Box::pin(timeout(
                    context.port.client_timeout(),
                    key_lock.take_right(),
                ));
                wait.await.map_err(|_| CommandError::NoUndeclaredKeyLock)?;
            }
            let mut admission = pin!(
                context
                    .port
                    .site
                    .scripting
                    .pool
                    .admit(&self.hashes, precedence)
            );
            if let Poll::Ready(seat) = poll!(&mut admission) {
                return Ok(Some(seat?));
            }
            key_lock.park();
            let seat = admission.await?;
            if key_lock.try_resume() && precedence == self.precedence(context) {
                return Ok(Some(seat));
            }
            drop(seat);
            Box::pin(key_lock.resume()).await;
        }
    }

    fn precedence(&self, context: &Context) -> Precedence {
        if context.home.is_some() {
            Precedence::Delegated
        } else if self.shows_claims || self.habit(context).claims {
            Precedence::Claimant
        } else {
            Precedence::None
        }
    }
}

fn named_script(command: &Command) -> Option<(&[u8], ScriptUse)> {
    match command.spec().handler {
        Handler::Evaluate(usage) if command.route.is_some() => {
            Some((command.request.argument(1), usage))
        }
        _ => None,
    }
}

fn shows_undeclared_key(script: &Script) -> bool {
    let mut commands = script.commands_without_declared_key().into_iter();
    commands.any(|it| {
        matches!(
            table::find(it).spec.signature.keys,
            KeyPlaces::First | KeyPlaces::Each | KeyPlaces::Pairs
        )
    })
}
