//! Runs the phases of a benchmark in order: connect, write initial values, warm up, measure, and
//! clean up.
//!
//! The clean-up deletes a key through every node that accepted a write to the key. A delete sent
//! only to another node could arrive there before the replicated write, and the key would then
//! survive.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use fixedbitset::FixedBitSet;
use rand::distr::{Alphanumeric, SampleString};

use super::api::Requests;
use super::checks::check_and_connect;
use super::error::BenchError;
use super::keys::Operation;
use super::load::Load;
use super::session::{Node, Session};
use super::settings::Settings;
use super::statistics::Statistics;
use crate::tools::admin::Credentials;

/// The phases of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Connect,
    Fill,
    WarmUp,
    Measure,
    CleanUp,
}

/// The result of a run.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The statistics of the measurement. `Ok(None)` if the benchmark was stopped before the
    /// measurement began.
    pub(crate) measured: Result<Option<Statistics>, BenchError>,
    pub(crate) cleaned_up: Result<(), BenchError>,
}

/// One run of the benchmark. It must be used inside a tokio `LocalSet`, such as the one of
/// `actix_rt::System`.
#[derive(Debug)]
pub(crate) struct Bench {
    settings: Settings,
    nodes: Vec<Rc<Node>>,
    phase: Cell<Phase>,
    /// The number of keys that the current phase has begun to fill or to delete.
    keys_started: Cell<usize>,
    load: RefCell<Option<Rc<Load>>>,
    is_stopped: Cell<bool>,
    stop_signal: tokio::sync::Notify,
}

impl Bench {
    pub(crate) fn new(settings: Settings, credentials: &Credentials) -> Rc<Self> {
        let node = |endpoint| Rc::new(Node::new(endpoint, credentials, settings.keys));
        Rc::new(Self {
            nodes: settings.nodes.iter().map(node).collect(),
            settings,
            phase: Cell::new(Phase::Connect),
            keys_started: Cell::new(0),
            load: RefCell::new(None),
            is_stopped: Cell::new(false),
            stop_signal: tokio::sync::Notify::new(),
        })
    }

    pub(crate) async fn run(self: &Rc<Self>) -> Outcome {
        let mut sessions = self.sessions();
        let measured = self.prepare_and_measure(&mut sessions).await;
        let mut cleaned_up = Ok(());
        if self.settings.cleans_up && self.keys_remaining() > 0 {
            cleaned_up = self.clean_up(&mut sessions).await;
        }
        Outcome {
            measured,
            cleaned_up,
        }
    }

    /// Makes the run skip to the clean-up, once the requests in flight have ended.
    pub(crate) fn stop(&self) {
        self.is_stopped.set(true);
        self.stop_signal.notify_one();
    }

    /// Returns the current phase and its progress. The progress counts requests during the warm-up
    /// and the measurement, and keys during the fill and the clean-up.
    pub(crate) fn progress(&self) -> (Phase, u64) {
        let requests = match &*self.load.borrow() {
            Some(load) => load.statistics.borrow().requests(),
            None => self.keys_started.get() as u64,
        };
        (self.phase.get(), requests)
    }

    /// Returns the number of keys that the run may have written, and has not deleted.
    pub(crate) fn keys_remaining(&self) -> usize {
        let mut keys = FixedBitSet::new();
        for node in &self.nodes {
            keys.union_with(&node.written.borrow());
        }
        keys.count_ones(..)
    }

    fn sessions(&self) -> Vec<Session> {
        let settings = &self.settings;
        let value = Alphanumeric.sample_string(&mut rand::rng(), settings.value_bytes);
        let requests = Requests::new(settings.api, &settings.prefix, value);
        let requests = Rc::new(requests.writing(settings.write_kind, settings.members));
        let nodes = self.nodes.iter().cycle().take(settings.connections);
        nodes
            .map(|node| Session::new(node, &requests, settings))
            .collect()
    }

    async fn prepare_and_measure(
        self: &Rc<Self>,
        sessions: &mut Vec<Session>,
    ) -> Result<Option<Statistics>, BenchError> {
        let settings = &self.settings;
        tokio::select! {
            checked = check_and_connect(sessions, settings) => checked?,
            () = self.stop_signal.notified() => return Ok(None),
        }
        if settings.fills {
            self.fill(sessions).await?;
        }
        self.apply_load(sessions, Phase::WarmUp, settings.warmup)
            .await?;
        self.apply_load(sessions, Phase::Measure, settings.duration)
            .await
    }

    async fn fill(self: &Rc<Self>, sessions: &mut Vec<Session>) -> Result<(), BenchError> {
        self.enter(Phase::Fill, None);
        let bench = Rc::clone(self);
        in_each(sessions, async move |session| {
            while bench.keys_started.get() < bench.settings.keys && !bench.is_stopped.get() {
                let written = session.fill(bench.start_key()).await;
                written.inspect_err(|_| bench.stop())?;
            }
            Ok(())
        })
        .await
    }

    /// Sends random requests for `length`, and returns their statistics. Returns `None` if the run
    /// has already been stopped.
    async fn apply_load(
        self: &Rc<Self>,
        sessions: &mut Vec<Session>,
        phase: Phase,
        length: Duration,
    ) -> Result<Option<Statistics>, BenchError> {
        if self.is_stopped.get() {
            return Ok(None);
        }
        if length.is_zero() {
            return Ok(Some(Statistics::default()));
        }
        let load = Rc::new(Load::start(&self.settings, length));
        self.enter(phase, Some(Rc::clone(&load)));
        let bench = Rc::clone(self);
        let shared = Rc::clone(&load);
        let driven = in_each(sessions, async move |session| {
            shared.drive(session).await.inspect_err(|_| bench.stop())
        });
        let (driven, ()) = tokio::join!(driven, load.pace(&self.is_stopped));
        driven.map(|()| Some(load.statistics.take()))
    }

    async fn clean_up(self: &Rc<Self>, sessions: &mut Vec<Session>) -> Result<(), BenchError> {
        self.enter(Phase::CleanUp, None);
        let bench = Rc::clone(self);
        let cleaned_up = in_each(sessions, async move |session| {
            // An error stops only this session, so the other sessions still delete their keys.
            while let Some(key) = session.node.next_to_delete() {
                bench.start_key();
                session.insist(Operation::Delete, key).await?;
            }
            Ok(())
        });
        cleaned_up.await
    }

    fn enter(&self, phase: Phase, load: Option<Rc<Load>>) {
        self.phase.set(phase);
        self.keys_started.set(0);
        self.load.replace(load);
    }

    /// Counts a key as started, and returns the number of keys that were started earlier.
    fn start_key(&self) -> usize {
        self.keys_started.replace(self.keys_started.get() + 1)
    }
}

/// Runs `work` for all sessions at once, waits until all have ended, and returns the first error.
/// Each session gets a task of its own, because tokio limits how much I/O one task may do per poll.
async fn in_each(
    sessions: &mut Vec<Session>,
    work: impl AsyncFn(&mut Session) -> Result<(), BenchError> + 'static,
) -> Result<(), BenchError> {
    let work = Rc::new(work);
    let spawn = |mut session| {
        let work = Rc::clone(&work);
        tokio::task::spawn_local(async move { (work(&mut session).await, session) })
    };
    let tasks: Vec<_> = sessions.drain(..).map(spawn).collect();
    let mut result = Ok(());
    for task in tasks {
        let (outcome, session) = task.await.expect("a session neither panics nor is aborted");
        result = result.and(outcome);
        sessions.push(session);
    }
    result
}
