//! A script's run as a state machine, which the caller's thread or a dedicated thread can drive.
//!
//! The script is a coroutine. On the caller's thread (*inline*), it yields for each call, and
//! whenever its guard says so. After it has *moved* to its own thread, it blocks in each call
//! instead, because it may be at a point where Lua cannot yield.

use std::sync::Arc;

use mlua::{Error, IntoLuaMulti, Lua, Result, Table, Value};

use super::admission::Ticket;
use super::buffer::Buffer;
use super::exchange::Caller;
use super::host::Host;
use super::limits::{Limit, TimeMeter};
use super::natives::catchable;
use super::resp::ReplyEncoder;
use super::sandbox::Sandbox;
use super::{CallReply, Invocation, ScriptEvent, ScriptHash, command};

/// The codes by which the script's coroutine says why it has yielded or returned. The code is its
/// first value, as `prelude.lua` defines. A yield without a code only lets other tasks run.
const CALL: u8 = 1;
const MOVE: u8 = 2;
const RESULT: u8 = 3;

/// Why a script that runs on its caller's thread has returned control to the caller.
pub(super) enum Halt {
    Event(ScriptEvent),
    /// The script has used up its time slice, and must let the thread's other tasks run.
    Pause,
    /// The script can go on only on a thread of its own.
    Move,
}

/// The next step of a script's run. A step that converts values between Rust and Lua can be
/// interrupted, and is then repeated.
enum Phase {
    Start(Invocation),
    Resume,
    Call {
        values: Table,
        count: usize,
        is_resp3: bool,
    },
    AwaitReply {
        argument_bytes: usize,
    },
    Reply(CallReply),
    Return {
        value: Value,
        is_script_resp3: bool,
    },
    Ended,
}

/// The resources that a script leaves behind when it ends.
pub(super) struct Remains {
    /// The Lua state, if it can serve another run.
    pub(super) sandbox: Option<Sandbox>,
    /// The script's time meter. Dropping the meter releases the script's seat (its permit to use a
    /// Lua state).
    pub(super) meter: Option<TimeMeter>,
    pub(super) caller: Option<Caller>,
}

/// One run of a script, with the Lua state in which it runs.
pub(super) struct Execution {
    phase: Phase,
    hash: ScriptHash,
    is_client_resp3: bool,
    only_compiles: bool,
    sandbox: Sandbox,
}

impl Execution {
    pub(super) fn new(sandbox: Sandbox, invocation: Invocation, ticket: Ticket) -> Self {
        sandbox.host.lock().begin(TimeMeter::start(ticket));
        Self {
            hash: invocation.script.hash(),
            is_client_resp3: invocation.is_resp3,
            only_compiles: invocation.only_compiles,
            phase: Phase::Start(invocation),
            sandbox,
        }
    }

    /// Marks the current time slice as used up, so that the script yields to other tasks before its
    /// first step.
    pub(super) fn end_slice(&self) {
        self.sandbox.host.lock().guard.count_slice();
    }

    /// Runs the script on the caller's thread until the script has an event, uses up its time
    /// slice, or needs a thread of its own.
    pub(super) fn advance(&mut self) -> Halt {
        let shared = Arc::clone(&self.sandbox.host);
        let host = shared.lock();
        host.with_meter(|it| it.stopwatch.start());
        let halt = loop {
            if host.guard.must_move() {
                break Halt::Move;
            }
            if host.guard.must_yield() {
                host.guard.begin_slice();
                break Halt::Pause;
            }
            if let Some(event) = self.step(&host) {
                break Halt::Event(event);
            }
        };
        host.with_meter(|it| it.stopwatch.stop());
        halt
    }

    /// Runs the script to its end on the current thread, and returns its last event. The thread
    /// blocks during each `redis.call`.
    pub(super) fn complete(&mut self, caller: Caller) -> ScriptEvent {
        let shared = Arc::clone(&self.sandbox.host);
        let host = shared.lock();
        host.settle(caller);
        if let Err(error) = self.sandbox.set_inline(false) {
            return describe_failure(&error);
        }
        loop {
            match self.step(&host) {
                Some(call @ ScriptEvent::Call { .. }) => match host.exchange(call) {
                    Ok(reply) => self.reply(reply),
                    Err(_) => return Limit::Abandoned.into(),
                },
                Some(event) => return event,
                None => {}
            }
        }
    }

    /// Gives the script the reply to its pending `redis.call`. Does nothing if no call is pending.
    pub(super) fn reply(&mut self, reply: CallReply) {
        if let Phase::AwaitReply { argument_bytes } = self.phase {
            let host = self.sandbox.host.lock();
            host.count_call();
            host.memory.release(&self.sandbox.lua, argument_bytes);
            self.phase = Phase::Reply(reply);
        }
    }

    /// Ends the script's run after the `last` event, and records the cost of that run.
    pub(super) fn end(self, last: &ScriptEvent) -> Remains {
        drop(self.phase);
        let reached = self.sandbox.host.lock().reached();
        let shows_cost = !self.only_compiles && !matches!(reached, Some(Limit::Abandoned));
        let (meter, caller) = self.sandbox.host.lock().end();
        if let Some(meter) = meter.as_ref().filter(|_| shows_cost) {
            meter.classify(matches!(last, ScriptEvent::Aborted(_)));
        }
        let is_intact = matches!(last, ScriptEvent::Done(_) | ScriptEvent::Invalid(_));
        Remains {
            sandbox: is_intact.then_some(self.sandbox).and_then(Sandbox::recycle),
            meter,
            caller,
        }
    }

    /// Performs the current phase of the script's run, and returns the resulting event, if any. The
    /// phase may be interrupted if the script must yield.
    fn step(&mut self, host: &Host) -> Option<ScriptEvent> {
        let phase = std::mem::replace(&mut self.phase, Phase::Ended);
        let outcome = self.perform(host, phase);
        match host.reached() {
            Some(limit) => Some(limit.into()),
            None => outcome.unwrap_or_else(|error| Some(describe_failure(&error))),
        }
    }

    fn perform(&mut self, host: &Host, phase: Phase) -> Result<Option<ScriptEvent>> {
        match &phase {
            Phase::Start(invocation) => match host.attempt(|| self.prepare(host, invocation))? {
                Some(Preparation::Ready(arguments)) => {
                    drop(phase);
                    return self.resume(host, arguments);
                }
                Some(Preparation::Ended(event)) => return Ok(Some(event)),
                None => {}
            },
            Phase::Resume => return self.resume(host, ()),
            Phase::Call {
                values,
                count,
                is_resp3,
            } => {
                let lua = &self.sandbox.lua;
                let convert = || {
                    let (arguments, charge) = command::arguments(host, lua, values, *count)?;
                    Ok((arguments, charge.detach()))
                };
                match host.attempt(|| catchable(convert()))? {
                    Some((Some(message), _)) => return self.resume(host, message),
                    Some((None, (arguments, argument_bytes))) => {
                        self.phase = Phase::AwaitReply { argument_bytes };
                        return Ok(Some(ScriptEvent::Call {
                            arguments,
                            is_resp3: *is_resp3,
                        }));
                    }
                    None => {}
                }
            }
            Phase::Reply(reply) => {
                let convert = || catchable(command::value_of(host, &self.sandbox.lua, reply));
                if let Some(results) = host.attempt(convert)? {
                    drop(phase);
                    return self.resume(host, results);
                }
            }
            Phase::Return {
                value,
                is_script_resp3,
            } => {
                let encoder = ReplyEncoder {
                    host,
                    output: Buffer::new(host, &self.sandbox.lua),
                    is_client_resp3: self.is_client_resp3,
                    is_script_resp3: *is_script_resp3,
                };
                if let Some(reply) = host.attempt(|| encoder.encode(value))? {
                    return Ok(Some(ScriptEvent::Done(reply)));
                }
            }
            Phase::AwaitReply { .. } | Phase::Ended => return Err(host.abort(Limit::Abandoned)),
        }
        self.phase = phase;
        Ok(None)
    }

    fn prepare(&mut self, host: &Host, invocation: &Invocation) -> Result<Preparation> {
        host.memory.adjust(&self.sandbox.lua);
        let compiled = match self.sandbox.compile(host, &invocation.script)? {
            Ok(_) if self.only_compiles => {
                return Ok(Preparation::Ended(ScriptEvent::Done(Vec::new())));
            }
            Ok(compiled) => compiled,
            Err(reason) => return Ok(Preparation::Ended(ScriptEvent::Invalid(reason))),
        };
        host.admit_string(compiled.unseen_string_max)?;
        let keys = strings(host, &self.sandbox.lua, &invocation.keys)?;
        let arguments = strings(host, &self.sandbox.lua, &invocation.arguments)?;
        self.sandbox.set_inline(host.guard.is_inline())?;
        self.sandbox.rewind()?;
        Ok(Preparation::Ready((compiled.function, keys, arguments)))
    }

    /// Runs the script until it yields or returns, and chooses the next phase.
    fn resume(&mut self, host: &Host, values: impl IntoLuaMulti) -> Result<Option<ScriptEvent>> {
        let (signal, value, is_resp3, count): (Option<u8>, Value, Option<bool>, Option<usize>) =
            self.sandbox.coroutine.resume(values)?;
        self.phase = match (signal, value) {
            (Some(CALL), Value::Table(values)) => Phase::Call {
                values,
                count: count.unwrap_or(0),
                is_resp3: is_resp3 == Some(true),
            },
            (Some(RESULT), Value::Function(describe_error)) if is_resp3.is_none() => {
                Phase::Return {
                    value: describe_error.call(hex::encode(self.hash))?,
                    is_script_resp3: false,
                }
            }
            (Some(RESULT), value) => Phase::Return {
                value,
                is_script_resp3: is_resp3 == Some(true),
            },
            (Some(MOVE), _) => {
                host.guard.demand_move();
                Phase::Resume
            }
            _ => Phase::Resume,
        };
        if !host.guard.must_move() && host.must_collect(&self.sandbox.lua) {
            self.sandbox.collect(host)?;
        }
        Ok(None)
    }
}

enum Preparation {
    /// The script is ready to start. These are its compiled function, `KEYS` and `ARGV`.
    Ready((mlua::Function, Table, Table)),
    Ended(ScriptEvent),
}

fn strings(host: &Host, lua: &Lua, strings: &[Vec<u8>]) -> Result<Table> {
    let table = host.array(lua, strings.len())?;
    // Memory for two copies of the strings is reserved here, because a script usually passes its
    // arguments on to a command, which copies them. If memory is short, the script thus waits
    // before its first call. The script would otherwise wait in mid-run while holding the memory of
    // the first copy, which other scripts then cannot use.
    host.make_room(lua, 2 * strings.iter().map(Vec::len).sum::<usize>())?;
    for (index, bytes) in (1..).zip(strings) {
        table.raw_seti(index, host.string(lua, bytes)?)?;
    }
    Ok(table)
}

fn describe_failure(error: &Error) -> ScriptEvent {
    match error {
        Error::CallbackError { cause, .. } => describe_failure(cause),
        Error::MemoryError(_) | Error::StackError => Limit::Memory.into(),
        _ => {
            let text = error.to_string();
            let reason = text.split(['\r', '\n']).next().unwrap_or_default();
            ScriptEvent::Aborted(format!("the script failed: {reason:.200}"))
        }
    }
}
