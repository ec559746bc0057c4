//! A script's run as the caller sees it: a sequence of events, on whichever thread the script
//! executes.

use std::sync::Arc;

use super::admission::OverdueReporter;
use super::exchange::MovedRun;
use super::execution::{Execution, Halt};
use super::limits::Limit;
use super::resources::Resources;
use super::{CallReply, PoolRefusal, ScriptEvent};

enum Place {
    Inline(Box<Execution>, OverdueReporter),
    Moved(MovedRun),
    Ended,
}

/// The handle through which a caller drives a running script. Dropping the handle ends the script.
pub(crate) struct ScriptRun {
    place: Place,
    resources: Arc<Resources>,
}

impl ScriptRun {
    pub(super) fn new(
        execution: Execution,
        reporter: OverdueReporter,
        resources: Arc<Resources>,
    ) -> Self {
        Self {
            place: Place::Inline(Box::new(execution), reporter),
            resources,
        }
    }

    /// Runs the script to its next event. Cancelling the wait loses nothing.
    pub(crate) async fn next(&mut self) -> ScriptEvent {
        loop {
            let halt = match &mut self.place {
                Place::Inline(execution, _) => execution.advance(),
                Place::Moved(run) => return run.next().await,
                Place::Ended => return Limit::Abandoned.into(),
            };
            match halt {
                Halt::Event(call @ ScriptEvent::Call { .. }) => return call,
                Halt::Event(last) => {
                    self.end(&last);
                    return last;
                }
                Halt::Pause => tokio::task::yield_now().await,
                Halt::Move => {
                    if let Err(refusal) = self.move_to_thread() {
                        return ScriptEvent::Aborted(refusal.to_string());
                    }
                }
            }
        }
    }

    /// Gives the script the reply to its last call. The reply may be an error.
    pub(crate) fn reply(&mut self, reply: CallReply) {
        match &mut self.place {
            Place::Inline(execution, _) => execution.reply(reply),
            Place::Moved(run) => run.reply(reply),
            Place::Ended => {}
        }
    }

    #[cfg(test)]
    fn has_moved(&self) -> bool {
        matches!(self.place, Place::Moved(_))
    }

    fn end(&mut self, last: &ScriptEvent) {
        if let Place::Inline(execution, _) = std::mem::replace(&mut self.place, Place::Ended) {
            let remains = execution.end(last);
            self.resources.keep_state(remains.sandbox);
        }
    }

    fn move_to_thread(&mut self) -> Result<(), PoolRefusal> {
        if let Place::Inline(execution, reporter) = std::mem::replace(&mut self.place, Place::Ended)
        {
            let (run, caller) = MovedRun::new(reporter);
            self.resources.run_on_thread(execution, caller)?;
            self.place = Place::Moved(run);
        }
        Ok(())
    }
}

/// Tests which scripts stay on their caller's thread, and that those scripts let the thread's other
/// tasks run.
#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::Poll;

    use futures::poll;

    use crate::redis::lua::{
        CallReply, Invocation, ItemKind, Precedence, ReplyItem, Script, ScriptEvent, ScriptPool,
    };

    const MEMORY_BYTES: usize = 64 << 20;

    #[derive(Debug)]
    struct Trace {
        last: ScriptEvent,
        calls: usize,
        /// The number of calls that the script made before it moved to its own thread.
        inline_calls: usize,
        /// How often the script, while on its caller's thread, let other tasks run.
        pauses: usize,
        has_moved: bool,
    }

    /// Runs a script that counts as having written. A call gets as many NUL bytes as the call's
    /// first argument says.
    async fn trace(pool: &ScriptPool, source: &str) -> Trace {
        let invocation = Invocation {
            script: Arc::new(Script::new(source.as_bytes())),
            keys: vec![b"key".to_vec()],
            arguments: vec![b"7".to_vec()],
            is_resp3: false,
            only_compiles: false,
        };
        let seat = pool.admit(&[], Precedence::None).await.unwrap();
        seat.protect();
        let mut run = pool.start(invocation, &seat).unwrap();
        let mut calls = 0;
        let mut inline_calls = 0;
        let mut pauses = 0;
        loop {
            let polled = poll!(pin!(run.next()));
            let event = match polled {
                Poll::Ready(event) => event,
                Poll::Pending if run.has_moved() => run.next().await,
                Poll::Pending => {
                    pauses += 1;
                    continue;
                }
            };
            let ScriptEvent::Call { arguments, .. } = event else {
                return Trace {
                    last: event,
                    calls,
                    inline_calls,
                    pauses,
                    has_moved: run.has_moved(),
                };
            };
            calls += 1;
            inline_calls += usize::from(!run.has_moved());
            let bytes = String::from_utf8_lossy(&arguments[0]).parse().unwrap_or(0);
            run.reply(CallReply {
                items: vec![ReplyItem::new(ItemKind::String, bytes)],
                texts: vec![0; bytes],
            });
        }
    }

    fn done(reply: &str) -> ScriptEvent {
        ScriptEvent::Done(reply.into())
    }

    #[tokio::test(start_paused = true)]
    async fn small_scripts_stay_inline_from_their_first_run() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        for source in [
            "return redis.call('x', KEYS[1] .. ':' .. math.floor(tonumber(ARGV[1]) / 2))",
            "return cjson.decode(cjson.encode({a = {redis.call(100)}})).a",
            "return cmsgpack.unpack(cmsgpack.pack({a = 1, b = 2})).a",
            "return {string.format('%02d', 1), ('a:b'):gsub('(%a):', '%1'), redis.sha1hex('')}",
            "return {pcall(redis.call), pcall(error, 'x'), pcall(coroutine.yield, 1, {'x'})}",
            "for _ = 1, 100 do local _ = '1' % 0.5 end",
            "error('x')",
        ] {
            let trace = trace(&pool, source).await;
            assert!(
                matches!(trace.last, ScriptEvent::Done(_)),
                "{source}: {trace:?}"
            );
            assert!(!trace.has_moved, "{source}");
        }
        assert!(pool.memory_used() > 0);
    }

    #[tokio::test]
    async fn a_long_loop_of_calls_stays_inline_and_pauses() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        for bytes in [10, 700] {
            let source =
                format!("for at = 1, 20000 do redis.call({bytes}, KEYS[1] .. at, at) end return 1");
            let trace = trace(&pool, &source).await;
            assert_eq!(trace.last, done(":1\r\n"));
            assert_eq!(trace.inline_calls, 20_000);
            assert!(trace.pauses >= 20_000 / 17, "{trace:?}");
        }
    }

    #[tokio::test]
    async fn a_series_of_short_runs_pauses() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let mut pauses = 0;
        for _ in 0..1000 {
            pauses += trace(&pool, "return 1").await.pauses;
        }
        assert!(pauses >= 10, "{pauses}");
    }

    #[tokio::test]
    async fn a_run_moves_before_long_work_and_repeats_no_call() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        for work in [
            "for _ = 1, 1e5 do end",
            "local s = redis.call(4000) for _ = 1, 2000 do local _ = s < s end",
            "redis.call(5000)",
            "local s = ('\\0'):rep(5000)",
            "local s = redis.call(3000) s = s .. s",
            "local s = redis.call(3000) s = table.concat({s, s})",
            "local s = redis.call(3000) s = string.format('%s%s', s, s)",
            "local s = redis.call(3000) s = struct.pack('c0c0', s, s)",
            "local s = redis.call(3000) s = cmsgpack.pack(s, s)",
            "local s = redis.call(3000) redis.log(0, s, s)",
            "local s = redis.call(100) s = s:gsub('.', s)",
            "local s = redis.call(1000) s = cjson.encode(s)",
            "string.find(('a'):rep(20), ('a*'):rep(5) .. 'b')",
            "string.gsub('a', 'a', ('%0'):rep(100))",
            "table.sort({2, 1}, function(a, b) redis.call(0) return a < b end)",
            "tostring(setmetatable({}, {__tostring = function() return redis.call(0) end}))",
            "coroutine.wrap(function() coroutine.yield(redis.call(0)) end)()",
            "local t = {} for at = 1, 2100 do t[at * 2047] = redis.call(0) end",
            "local function f(n) return n > 0 and 1 + f(n - 1) or 0 end f(1500)",
            "local t = {} for _ = 1, 14 do t = {t, t} end cjson.encode(t)",
            "unpack({}, 1, 7000)",
        ] {
            let source = format!("redis.call(0) {work} redis.call(0) return 1");
            let trace = trace(&pool, &source).await;
            assert_eq!(trace.last, done(":1\r\n"), "{work}");
            assert!(
                (1..trace.calls).contains(&trace.inline_calls),
                "{work}: {trace:?}"
            );
        }
        let counted = "local n = 0 for _ = 1, 9 do n = n + #redis.call(n * 2 + 1) end return n";
        let trace = trace(&pool, counted).await;
        assert_eq!((trace.last, trace.calls), (done(":9841\r\n"), 9));
        assert!(trace.has_moved);
    }

    #[tokio::test]
    async fn a_large_result_is_encoded_on_a_thread() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let trace = trace(
            &pool,
            "local t = {} for _ = 1, 14 do t = {t, t} end return t",
        )
        .await;
        assert!(matches!(trace.last, ScriptEvent::Done(_)) && trace.has_moved);
    }

    #[tokio::test]
    async fn a_script_with_strings_that_the_guard_cannot_see_never_runs_inline() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        for start in [
            &format!("local s = '{}'", "x".repeat(5000)),
            "local function __joined(s) return s end",
            "local function f() local _ENV = {} end",
        ] {
            for _ in 0..2 {
                let trace = trace(&pool, &format!("{start} redis.call(0)")).await;
                assert_eq!((trace.calls, trace.inline_calls), (1, 0), "{start}");
            }
        }
    }

    #[tokio::test]
    async fn a_long_source_is_compiled_on_a_thread_and_then_runs_inline() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let source = format!("redis.call(0) --{}", " ".repeat(5000));
        assert!(trace(&pool, &source).await.has_moved);
        assert!(!trace(&pool, &source).await.has_moved);
    }

    /// Lua cannot yield inside the iterator of `ipairs`, which is C code and can call a Lua
    /// function through `_G`. A loop of the right length could make every instruction hook fire
    /// there, so the test tries many lengths.
    #[tokio::test]
    async fn no_loop_evades_every_yield() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        for padding in 0..100 {
            let source = format!(
                "local step, a = ipairs({{}}) for _ = 1, 1000 do pcall(step, _G, 0) {} end",
                "a = 1 ".repeat(padding)
            );
            let trace = trace(&pool, &source).await;
            let is_ended = matches!(trace.last, ScriptEvent::Aborted(_));
            assert!(trace.has_moved || is_ended, "{padding}: {trace:?}");
        }
    }

    #[tokio::test]
    async fn deep_nesting_fits_the_stack_of_the_caller() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        for source in [
            "local function f() pcall(f) end f()",
            "return pcall(cjson.decode, ('['):rep(200))",
            "return pcall(string.find, ('a'):rep(250), ('a?'):rep(250))",
        ] {
            let trace = trace(&pool, source).await;
            assert!(
                matches!(trace.last, ScriptEvent::Done(_)),
                "{source}: {trace:?}"
            );
        }
    }
}
