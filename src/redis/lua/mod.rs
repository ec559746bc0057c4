//! Runs Redis' Lua scripts in a sandbox.
//!
//! The caller sees a script as a sequence of [`ScriptEvent`]s, and answers each call with a
//! [`CallReply`]. This module knows no commands, keys or grants, and imports nothing else from the
//! crate. It works as follows:
//!
//! - A run starts *inline*, as a coroutine on its caller's thread, where a [`guard`] makes it pause
//!   often. Before anything that could be long or cannot yield, it *moves* to a thread of its own,
//!   and goes on there to its end. A script cannot tell where it runs.
//! - Runs reuse Lua 5.4 states, in which all that a script can reach is read-only or belongs to its
//!   run. `prelude.lua` builds that environment, which imitates Redis 7.0's Lua 5.1.
//! - A hook enforces the time limits. Library functions that could run for long without reaching
//!   the hook are replaced. A script cannot catch the error that a limit raises.
//! - Each run has a share of the memory for itself, and borrows more from a common reserve.
//! - Only a fixed number of scripts run at once. Scripts that are new or were slow first wait in
//!   queues of their own, so that they cannot crowd out the fast ones.

mod admission;
mod buffer;
mod command;
mod concatenation;
mod escapes;
mod event;
mod exchange;
mod execution;
mod foresight;
mod guard;
mod host;
mod json;
mod limits;
mod memory;
mod natives;
mod number;
mod pattern;
mod pool;
mod remainder;
mod reply;
mod resources;
mod resp;
mod run;
mod sandbox;
mod script;
mod stopwatch;
mod tokens;
mod varargs;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use self::admission::{PoolRefusal, Precedence, Seat};
pub(crate) use self::event::{Invocation, ScriptEvent};
pub(crate) use self::limits::ELAPSED_MAX;
pub(crate) use self::pool::ScriptPool;
pub(crate) use self::reply::{CallReply, ItemKind, ReplyItem};
pub(crate) use self::run::ScriptRun;
pub(crate) use self::script::{SOURCE_MAX_BYTES, Script, ScriptHash};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use futures::future::join_all;

    use super::{
        CallReply, Invocation, ItemKind, PoolRefusal, Precedence, ReplyItem, Script, ScriptEvent,
        ScriptPool, ScriptRun, Seat,
    };

    const MEMORY_BYTES: usize = 16 << 20;

    fn invocation(source: &str) -> Invocation {
        Invocation {
            script: Arc::new(Script::new(source.as_bytes())),
            keys: vec![b"key".to_vec()],
            arguments: vec![b"7".to_vec()],
            is_resp3: false,
            only_compiles: false,
        }
    }

    async fn start(pool: &ScriptPool, invocation: Invocation) -> ScriptRun {
        let seat = pool
            .admit(&[invocation.script.hash()], Precedence::None)
            .await
            .unwrap();
        pool.start(invocation, &seat).unwrap()
    }

    async fn outcome(pool: &ScriptPool, source: &str) -> ScriptEvent {
        start(pool, invocation(source)).await.next().await
    }

    async fn until_call(pool: &ScriptPool, source: &str) -> ScriptRun {
        let mut run = start(pool, invocation(source)).await;
        let event = run.next().await;
        assert!(
            matches!(event, ScriptEvent::Call { .. }),
            "{source}: {event:?}"
        );
        run
    }

    async fn until_idle(pool: &ScriptPool) {
        let idle = async {
            while pool.running() > 0 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), idle)
            .await
            .unwrap();
    }

    fn done(reply: &str) -> ScriptEvent {
        ScriptEvent::Done(reply.into())
    }

    #[tokio::test]
    async fn a_call_carries_its_arguments_and_returns_its_reply() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let source = "return redis.call('x', KEYS[1], ARGV[1] / 7, 0.1)";
        let mut run = start(&pool, invocation(source)).await;
        let arguments = ["x", "key", "1", "0.10000000000000001"]
            .map(Vec::from)
            .into();
        assert_eq!(
            run.next().await,
            ScriptEvent::Call {
                arguments,
                is_resp3: false
            }
        );
        let reply = "*4\r\n:1\r\n$-1\r\n+OK\r\n$1\r\na\r\n";
        run.reply(CallReply {
            items: vec![
                ReplyItem::new(ItemKind::Array, 4),
                ReplyItem::new(ItemKind::Integer, 8),
                ReplyItem::new(ItemKind::NullString, 0),
                ReplyItem::new(ItemKind::Status, 2),
                ReplyItem::new(ItemKind::String, 1),
            ],
            texts: [&1_i64.to_ne_bytes()[..], b"OKa"].concat(),
        });
        assert_eq!(run.next().await, done(reply));
    }

    #[tokio::test]
    async fn a_failed_call_keeps_its_code_and_names_its_line() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let source = "#!lua flags=no-writes\n\nreturn redis.call('x')";
        let script = Script::new(source.as_bytes());
        assert!(script.is_read_only());
        let mut run = until_call(&pool, source).await;
        run.reply(CallReply {
            items: vec![ReplyItem::new(ItemKind::Error, 9)],
            texts: b"NOPERM no".into(),
        });
        let hash = hex::encode(script.hash());
        assert_eq!(
            run.next().await,
            done(&format!(
                "-NOPERM no script: {hash}, on @user_script:3.\r\n"
            ))
        );
    }

    #[tokio::test]
    async fn compiling_runs_nothing_and_accepts_only_source_text() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let load = Invocation {
            only_compiles: true,
            ..invocation("redis.call('x')")
        };
        assert_eq!(start(&pool, load).await.next().await, done(""));
        for source in [
            "return (",
            "\x1bLuaT",
            "#!js\n",
            &"(".repeat(1000),
            &" ".repeat(1 << 20),
        ] {
            assert!(matches!(
                outcome(&pool, source).await,
                ScriptEvent::Invalid(_)
            ));
        }
    }

    #[tokio::test]
    async fn no_script_changes_what_another_sees() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let probe =
            "local seen = rawget(_G, 'x') or string.x or math[1] _ENV = nil return seen or false";
        for source in [
            "x = 1",
            "rawset(string, 'x', 1)",
            "getmetatable('').__index.x = 1",
            "select(2, pairs(string)).x = 1",
            "setmetatable(string, {__index = {x = 1}})",
            "table.insert(math, 1)",
            "redis.setresp(3)",
        ] {
            outcome(&pool, source).await;
            assert_eq!(outcome(&pool, probe).await, done("$-1\r\n"), "{source}");
        }
        let seeded = outcome(&pool, "math.randomseed(1) return math.random(2^62)").await;
        outcome(&pool, "math.randomseed(1)").await;
        assert_ne!(outcome(&pool, "return math.random(2^62)").await, seeded);
    }

    #[tokio::test]
    async fn endless_scripts_reach_a_time_limit() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let mut runs = Vec::new();
        for body in [
            "while true do pcall(spin) end",
            "xpcall(spin, spin)",
            "coroutine.resume(coroutine.create(spin))",
            "table.sort({1, 2}, spin)",
            "string.find(('a'):rep(99), ('a*'):rep(30) .. 'b')",
        ] {
            let source = format!("local function spin() while true do end end {body}");
            let mut run = start(&pool, invocation(&source)).await;
            runs.push(tokio::spawn(async move { run.next().await }));
        }
        assert_eq!(outcome(&pool, "return 1").await, done(":1\r\n"));
        until_idle(&pool).await;
        for run in runs {
            let event = run.await.unwrap();
            assert!(
                matches!(&event, ScriptEvent::Aborted(text) if text.contains("time limit")),
                "{event:?}"
            );
        }
    }

    #[tokio::test]
    async fn huge_values_end_the_script_and_free_its_memory() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        for source in [
            "pcall(string.rep, 'x', 1e12)",
            "pcall(function() local s = 'x' while true do s = s .. s end end)",
            "local function f() return 1 + f() end f()",
            "local t = {} t[1] = t return t",
            "local t = ('x'):rep(1e4) for i = 1, 40 do t = {t, t} end return t",
        ] {
            let mut run = start(&pool, invocation(source)).await;
            let event = run.next().await;
            until_idle(&pool).await;
            assert!(
                matches!(event, ScriptEvent::Aborted(_)),
                "{source}: {event:?}"
            );
            assert_eq!(pool.memory_used(), 0);
        }
    }

    #[tokio::test]
    async fn a_script_that_holds_megabytes_leaves_room_for_others() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let source = "local s = 'x' for i = 1, 22 do s = s .. s end redis.call('x')";
        let greedy = until_call(&pool, source).await;
        assert!((4 << 20..MEMORY_BYTES).contains(&pool.memory_used()));
        assert_eq!(
            outcome(&pool, "return #('x'):rep(5e5)").await,
            done(":500000\r\n")
        );
        drop(greedy);
        until_idle(&pool).await;
    }

    fn string_reply(bytes: usize) -> CallReply {
        CallReply {
            items: vec![ReplyItem::new(ItemKind::String, bytes)],
            texts: vec![b'x'; bytes],
        }
    }

    /// Answers the script's calls: `read` gets 100 kB, and `write` marks the script as having
    /// written. Returns the first other event.
    async fn serve(run: &mut ScriptRun, seat: &Seat) -> ScriptEvent {
        loop {
            match run.next().await {
                ScriptEvent::Call { arguments, .. } if arguments[0] == b"read" => {
                    run.reply(string_reply(100_000));
                }
                ScriptEvent::Call { arguments, .. } if arguments[0] == b"write" => {
                    seat.protect();
                    run.reply(string_reply(0));
                }
                event => return event,
            }
        }
    }

    async fn start_seated(pool: &ScriptPool, source: &str) -> (ScriptRun, Seat) {
        let seat = pool.admit(&[], Precedence::None).await.unwrap();
        (pool.start(invocation(source), &seat).unwrap(), seat)
    }

    #[tokio::test]
    async fn whatever_a_script_could_read_before_its_write_it_can_return_or_write_back() {
        for ending in ["return all", "redis.call('write', unpack(all))"] {
            let pool = ScriptPool::new(MEMORY_BYTES);
            let mut most_reads = 0;
            for reads in [1, 4, 20, 40, 60, 63, 64, 65, 66, 67, 68, 69, 70] {
                let source = format!(
                    "local all = {{}} for at = 1, {reads} do all[at] = redis.call('read') end
                    redis.call('write') redis.call('wait') {ending}"
                );
                let (mut run, seat) = start_seated(&pool, &source).await;
                if let ScriptEvent::Aborted(text) = serve(&mut run, &seat).await {
                    assert!(text.contains("--bodies-max-bytes"), "{text}");
                    break;
                }
                // Another script takes all the memory that it can get, and keeps it.
                let greedy = "redis.call('write') local all = {}
                    while true do all[#all + 1] = ('x'):rep(1e5) redis.call('wait') end";
                let (mut rival, rival_seat) = start_seated(&pool, greedy).await;
                for _ in 0..(125 - 2 * reads).clamp(0, 120) {
                    serve(&mut rival, &rival_seat).await;
                    rival.reply(string_reply(0));
                }
                run.reply(string_reply(0));
                let event = serve(&mut run, &seat).await;
                assert!(matches!(event, ScriptEvent::Done(_)), "{reads}: {event:?}");
                most_reads = reads;
                drop((run, seat, rival, rival_seat));
                until_idle(&pool).await;
            }
            assert!((64..70).contains(&most_reads), "{most_reads}");
        }
    }

    /// This is how Laravel moves its due jobs.
    #[tokio::test]
    async fn a_script_writes_back_a_backlog_in_chunks() {
        const JOBS: usize = 60_000;
        let pool = ScriptPool::new(256 << 20);
        let source = "local jobs = redis.call('due') redis.call('write')
            for at = 1, #jobs, 100 do redis.call('write', unpack(jobs, at, at + 99)) end
            return #jobs";
        let (mut run, seat) = start_seated(&pool, source).await;
        serve(&mut run, &seat).await;
        let mut items = vec![ReplyItem::new(ItemKind::Array, JOBS)];
        items.resize(1 + JOBS, ReplyItem::new(ItemKind::String, 700));
        let texts = vec![b'x'; 700 * JOBS];
        run.reply(CallReply { items, texts });
        assert_eq!(serve(&mut run, &seat).await, done(":60000\r\n"));
    }

    #[tokio::test]
    async fn a_write_doubles_the_allowance() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let fill = "local all = {} for at = 1, 120 do all[at] = ('x'):rep(1e5) end return #all";
        assert!(matches!(
            outcome(&pool, fill).await,
            ScriptEvent::Aborted(_)
        ));
        let (mut run, seat) = start_seated(&pool, &format!("redis.call('write') {fill}")).await;
        assert_eq!(serve(&mut run, &seat).await, done(":120\r\n"));
    }

    #[tokio::test]
    async fn greedy_writers_stay_within_the_budget_together() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let greedy = "redis.call('write') local all = {}
            while true do all[#all + 1] = ('x'):rep(5e4) redis.call('wait') end";
        for count in [2, 8, 16] {
            let mut runs = Vec::new();
            for _ in 0..count {
                runs.push(start_seated(&pool, greedy).await);
            }
            let pool = &pool;
            join_all(runs.into_iter().map(|(mut run, seat)| async move {
                while let ScriptEvent::Call { .. } = serve(&mut run, &seat).await {
                    assert!(pool.memory_used() <= MEMORY_BYTES);
                    run.reply(string_reply(0));
                }
            }))
            .await;
            until_idle(pool).await;
        }
    }

    #[tokio::test]
    async fn an_overdue_script_is_refused_until_its_thread_returns() {
        let admission = Arc::new(super::admission::Admission::new());
        tokio::time::pause();
        let ticket = admission
            .admit(&[[1; 20]], Precedence::None)
            .await
            .unwrap()
            .ticket([1; 20]);
        let (mut run, caller) = super::exchange::MovedRun::new(ticket.overdue_reporter());
        assert_eq!(run.next().await, ScriptEvent::Overdue);
        assert!(caller.is_gone());
        assert!(matches!(
            admission.admit(&[[1; 20]], Precedence::None).await,
            Err(PoolRefusal::Overdue)
        ));
        assert!(admission.admit(&[[2; 20]], Precedence::None).await.is_ok());
        drop(ticket);
        assert!(admission.admit(&[[1; 20]], Precedence::None).await.is_ok());
    }

    #[tokio::test]
    async fn each_state_draws_its_own_numbers_and_encodes_a_table_alike() {
        let pool = ScriptPool::new(MEMORY_BYTES);
        let encode = "local t = {d = 1, b = {y = 1, x = 2}, c = 3, a = 4, [9] = 5}
            return cjson.encode(t) .. cmsgpack.pack(t):gsub('%A', '')";
        let text = r#"{"9":5,"a":4,"b":{"x":2,"y":1},"c":3,"d":1}abxycd"#;
        let mut drawn = Vec::new();
        for _ in 0..10 {
            let number = outcome(&pool, "return math.random(2^62)").await;
            assert!(!drawn.contains(&number));
            drawn.push(number);
            assert_eq!(
                outcome(&pool, encode).await,
                done(&format!("${}\r\n{text}\r\n", text.len()))
            );
            // A Lua state is discarded once a script has reached a limit in it.
            outcome(&pool, "string.rep('x', 2^30)").await;
            until_idle(&pool).await;
        }
    }

    #[tokio::test]
    async fn a_surplus_slow_script_gives_way_unless_it_has_written() {
        let pool = ScriptPool::new(4 * MEMORY_BYTES);
        // A script with a long source counts as heavy from its start.
        let source = |number| format!("redis.call('x') -- {number:40000}");
        let mut running = Vec::new();
        for number in 0..8 {
            running.push(until_call(&pool, &source(number)).await);
        }
        assert_eq!(outcome(&pool, &source(8)).await, ScriptEvent::Displaced);
        running.push(until_call(&pool, &source(8)).await);

        let writer = invocation(&source(9));
        let seat = pool
            .admit(&[writer.script.hash()], Precedence::None)
            .await
            .unwrap();
        seat.protect();
        assert!(matches!(
            pool.start(writer, &seat).unwrap().next().await,
            ScriptEvent::Call { .. }
        ));
    }
}
