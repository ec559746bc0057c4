//! Lets a group take virtual time, and records where and when it runs.
//!
//! Work takes no time on the simulator's clock. A long group therefore has [`WorkStep`]s among its
//! commands. Each is an ECHO whose argument says how long it takes.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use causet::redis::CommandTimer;
use tokio::time::Instant;

use crate::clock::elapsed_ms;

/// A command that takes time. It prints as that command.
#[derive(Debug, Clone, Copy)]
pub struct WorkStep {
    /// The number of its group.
    pub group: u64,
    /// Its place in the group. Step 0 begins a run.
    pub step: u64,
    /// Its duration. A step without one ends the run.
    pub ms: u64,
}

impl WorkStep {
    fn parse(argument: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(argument.strip_prefix(b"work:")?).ok()?;
        let mut numbers = text.split(':').map_while(|it| it.parse().ok());
        Some(Self {
            group: numbers.next()?,
            step: numbers.next()?,
            ms: numbers.next()?,
        })
    }
}

impl fmt::Display for WorkStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ECHO work:{}:{}:{}", self.group, self.step, self.ms)
    }
}

/// One attempt to run a group. Times count from the creation of the log.
#[derive(Debug, Clone, Copy)]
pub struct GroupRun {
    /// The number of the group.
    pub group: u64,
    /// The node that runs it.
    pub node: usize,
    /// The latest step that has begun.
    pub step: u64,
    /// The beginning of its first step.
    pub began_ms: u64,
    /// The planned end of the latest step.
    pub until_ms: u64,
    /// True once its last step has run.
    pub is_complete: bool,
}

/// The runs of a deployment's groups. Clones share them.
#[derive(Debug, Clone)]
pub struct WorkLog {
    started: Instant,
    runs: Arc<Mutex<Vec<GroupRun>>>,
}

impl Default for WorkLog {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            runs: Arc::default(),
        }
    }
}

impl WorkLog {
    /// Returns all runs, in the order of their beginnings.
    pub fn runs(&self) -> Vec<GroupRun> {
        self.lock().clone()
    }

    /// Like [`WorkLog::runs`], for one group.
    pub fn runs_of(&self, group: u64) -> Vec<GroupRun> {
        let mut runs = self.runs();
        runs.retain(|it| it.group == group);
        runs
    }

    /// Waits until a run of `group` has reached `step`, and returns it.
    pub async fn reach(&self, group: u64, step: u64) -> GroupRun {
        loop {
            if let Some(run) = self.runs_of(group).pop().filter(|it| it.step >= step) {
                return run;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    pub(crate) fn timer_of(&self, node: usize) -> Box<dyn CommandTimer> {
        let log = self.clone();
        Box::new(NodeTimer { log, node })
    }

    fn record(&self, node: usize, work: WorkStep) {
        let now_ms = elapsed_ms(self.started);
        let mut runs = self.lock();
        let mut run = GroupRun {
            group: work.group,
            node,
            step: work.step,
            began_ms: now_ms,
            until_ms: now_ms + work.ms,
            is_complete: work.ms == 0,
        };
        if work.step == 0 || run.is_complete {
            log::warn!("{now_ms} ms: n{node} runs `{work}`");
        }
        let is_same = |it: &&mut GroupRun| it.group == work.group && it.node == node;
        match runs.iter_mut().rfind(is_same).filter(|_| work.step > 0) {
            Some(earlier) => {
                run.began_ms = earlier.began_ms;
                *earlier = run;
            }
            None => runs.push(run),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<GroupRun>> {
        self.runs.lock().expect("a panic ends the simulation")
    }
}

#[derive(Debug)]
struct NodeTimer {
    log: WorkLog,
    node: usize,
}

impl CommandTimer for NodeTimer {
    fn time_for(&self, argument: &[u8]) -> Duration {
        let Some(work) = WorkStep::parse(argument) else {
            return Duration::ZERO;
        };
        self.log.record(self.node, work);
        Duration::from_millis(work.ms)
    }
}
