//! The keys and the commands of one long group.

use std::fmt::Write as _;

use causet::core::redis::span::SPAN_MAX_US;
use rand::RngExt;
use rand::rngs::ChaCha8Rng;

use crate::homes::WorkStep;
use crate::neighbours::neighbour_of;

/// A group divides its time into so many equal steps.
pub(super) const STEPS: u64 = 20;

/// So many of them come between its read and its first write.
pub(super) const READING_STEPS: u64 = 5;

pub(super) const SPAN_MAX_MS: u64 = SPAN_MAX_US / 1_000;

/// The keys are the source, and the target unless it is undeclared. The arguments are the target,
/// the group's number, the time and the writes of a step, and the number of items.
const SCRIPT_START: &str = "
    local source, target = KEYS[1], KEYS[2] or ARGV[1]
    local group, step_ms, per_step = ARGV[2], ARGV[3], tonumber(ARGV[4])
    local function work(step, ms)
        redis.call('ECHO', 'work:' .. group .. ':' .. step .. ':' .. ms)
    end
    local function push(count)
        for index = 1, count do
            redis.call('ZADD', target, index, index)
            if index % per_step == 0 then
                work(READING_STEPS - 1 + index / per_step, step_ms)
            end
        end
    end";

/// It only counts the due jobs. A script that keeps thousands would move to a thread of its own,
/// for which virtual time does not wait.
const MOVE_SCRIPT: &str = "
    local due = redis.call('ZCOUNT', source, 0, ARGV[5])
    for step = 0, READING_STEPS - 1 do work(step, step_ms) end
    if due > 0 then redis.call('ZREMRANGEBYRANK', source, 0, due - 1) end
    push(due)
    work(LAST_STEP, 0)
    return 'done'";

const RAISE_SCRIPT: &str = "
    local number = redis.call('GET', source) or 0
    for step = 0, READING_STEPS - 1 do work(step, step_ms) end
    push(tonumber(ARGV[5]))
    redis.call('SET', source, number + 1)
    work(LAST_STEP, 0)
    return 'done'";

/// What a group does with its source. Both kinds also fill a target, one write at a time.
///
/// The target is a sorted set. A list's elements get random labels, so no run would replay exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Task {
    /// Finds the due jobs of a sorted set, removes them by rank, and adds them, as Laravel does.
    Move,
    /// Reads a number first, and writes its successor last.
    Raise,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Transaction,
    Script,
    /// A script that does not declare its target.
    ClaimingScript,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct LongGroup {
    pub(super) number: u64,
    pub(super) task: Task,
    pub(super) form: Form,
    /// The site from which other clients change the source while the group runs.
    pub(super) rival_site: usize,
    writes_per_step: u64,
    step_ms: u64,
}

impl LongGroup {
    /// Draws a group of 1,000 to 3,000 writes. Most are near the lower end, which is cheaper.
    pub(super) fn draw(rng: &mut ChaCha8Rng, number: u64, form: Form, rival_site: usize) -> Self {
        let writes_max = if rng.random_bool(0.15) { 3_000 } else { 1_200 };
        let duration_ms = match rng.random_range(0..10) {
            0 => rng.random_range(5_500..7_000),
            1..4 => rng.random_range(200..1_000),
            _ => rng.random_range(1_000..4_200),
        };
        Self {
            number,
            task: [Task::Move, Task::Raise][rng.random_range(0..2)],
            form,
            rival_site,
            writes_per_step: rng
                .random_range(1_000..writes_max + 1_u64)
                .div_ceil(STEPS - READING_STEPS),
            step_ms: duration_ms / STEPS,
        }
    }

    /// Returns the number of items that the group adds.
    pub(super) fn items(&self) -> u64 {
        self.writes_per_step * (STEPS - READING_STEPS)
    }

    /// True if the group outlasts its span, and then runs in steps.
    pub(super) fn exceeds_span(&self) -> bool {
        self.step_ms * STEPS > SPAN_MAX_MS
    }

    pub(super) fn source(&self) -> String {
        format!("source{}", self.number)
    }

    pub(super) fn target(&self) -> String {
        neighbour_of(&self.source())
    }

    /// Returns the command that creates the source. A sorted set also gets a job that is never due.
    pub(super) fn preparation(&self) -> String {
        let source = self.source();
        if self.task == Task::Raise {
            return format!("SET {source} 0");
        }
        let mut command = format!("ZADD {source} inf never");
        for job in 1..=self.items() {
            write!(command, " {job} j{job}").expect("a string can grow");
        }
        command
    }

    /// Returns the read that shows the state of the source as a number.
    pub(super) fn source_read(&self) -> String {
        match self.task {
            Task::Move => format!("ZCOUNT {} 1 {}", self.source(), self.items()),
            Task::Raise => format!("GET {}", self.source()),
        }
    }

    /// Returns the group as a transaction, for a client that has read `found` from the source.
    pub(super) fn transaction(&self, found: u64) -> String {
        let source = self.source();
        let target = self.target();
        let mut commands = vec!["MULTI".to_owned(), self.source_read()];
        commands.extend((0..READING_STEPS).map(|it| self.work(it, self.step_ms)));
        if self.task == Task::Move {
            commands.push(format!("ZREMRANGEBYRANK {source} 0 {}", self.items() - 1));
        }
        for item in 1..=self.items() {
            commands.push(format!("ZADD {target} {item} j{item}"));
            if item.is_multiple_of(self.writes_per_step) {
                let step = READING_STEPS - 1 + item / self.writes_per_step;
                commands.push(self.work(step, self.step_ms));
            }
        }
        if self.task == Task::Raise {
            commands.push(format!("SET {source} {}", found + 1));
        }
        commands.extend([self.work(STEPS, 0), "EXEC".to_owned()]);
        commands.join("; ")
    }

    /// Returns the group as an EVAL.
    pub(super) fn script(&self) -> String {
        let body = match self.task {
            Task::Move => MOVE_SCRIPT,
            Task::Raise => RAISE_SCRIPT,
        };
        // A space would end the argument.
        let script = format!("{SCRIPT_START}{body}")
            .replace("READING_STEPS", &READING_STEPS.to_string())
            .replace("LAST_STEP", &STEPS.to_string())
            .replace('\n', "")
            .replace(' ', "\t");
        let source = self.source();
        let target = self.target();
        let keys = if self.form == Form::ClaimingScript {
            format!("1 {source}")
        } else {
            format!("2 {source} {target}")
        };
        format!(
            "EVAL {script} {keys} {target} {} {} {} {}",
            self.number,
            self.step_ms,
            self.writes_per_step,
            self.items()
        )
    }

    fn work(&self, step: u64, ms: u64) -> String {
        let group = self.number;
        WorkStep { group, step, ms }.to_string()
    }
}
