//! A pool of connections behind a round-robin balancer. It reports each error to the judge.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;

use super::judge::{Judge, Keyspace, Period};
use super::{Deployment, GLOBAL_PREFIX, RedisConnection};
use crate::violation::Violation;

/// No fault lasts this long, so every command must have a reply by then.
const REPLY_TIME: Duration = Duration::from_secs(30);

/// The reason why an application abandons a task.
#[derive(Debug)]
pub(super) enum Interruption {
    /// A planned stop closed the connection; the command has not run.
    Closed,
    /// An excused error says that the command had no effect.
    Refused,
    /// After an excused error, the command may have had an effect.
    InDoubt,
    Violated(Violation),
}

impl From<Violation> for Interruption {
    fn from(violation: Violation) -> Self {
        Self::Violated(violation)
    }
}

/// One application's connections to the nodes of its site.
#[derive(Debug)]
pub(super) struct Pool<'a> {
    pub(super) site: usize,
    deployment: &'a Deployment,
    judge: &'a Judge,
    /// The first node is the one in use.
    nodes: Vec<usize>,
    connections: BTreeMap<usize, RedisConnection>,
    /// True if the caller judges the waits.
    is_patient: bool,
}

impl<'a> Pool<'a> {
    pub(super) fn new(deployment: &'a Deployment, judge: &'a Judge, site: usize) -> Self {
        Self {
            site,
            deployment,
            judge,
            nodes: deployment.nodes_of(site),
            connections: BTreeMap::new(),
            is_patient: false,
        }
    }

    /// Leaves all waits to the caller, whose commands may have to wait for a long span.
    pub(super) fn patient(self) -> Self {
        Self {
            is_patient: true,
            ..self
        }
    }

    /// Makes the next node the one in use.
    pub(super) fn turn_to_next_node(&mut self) {
        self.nodes.rotate_left(1);
    }

    /// Returns the [count of outages](Deployment::outages_at) of the next call's node, or of the
    /// last call's.
    pub(super) fn outages(&self, is_next: bool) -> u64 {
        self.deployment.outages_at(self.nodes[usize::from(is_next)])
    }

    /// Makes the next call skip its node if that is paused, as a balancer soon would.
    pub(super) fn avoid_paused_node(&mut self) {
        let next = self.deployment.address(self.nodes[1]);
        if self.deployment.network.is_paused(next) {
            self.turn_to_next_node();
        }
    }

    /// Sends a pipeline to the next node that takes it.
    pub(super) async fn call(
        &mut self,
        period: Period,
        pipeline: &str,
    ) -> Result<String, Interruption> {
        // Each node may first turn out to have closed an old connection.
        for _ in 0..2 * self.nodes.len() {
            self.nodes.rotate_left(1);
            match self.call_same_node(period, pipeline).await {
                Err(Interruption::Closed) => {}
                result => return result,
            }
        }
        Err(self.judge.violation("no connection", pipeline).into())
    }

    /// Sends a pipeline on the connection of the last one.
    pub(super) async fn call_same_node(
        &mut self,
        period: Period,
        pipeline: &str,
    ) -> Result<String, Interruption> {
        let node = self.nodes[0];
        let sent_ms = self.judge.now_ms();
        let reply = self.exchange(node, pipeline).await?;
        let text = format!(
            "n{node} got `{pipeline:.300}` at {sent_ms} ms, and replied `{}`",
            excerpt(&reply)
        );
        log::debug!("{} ms: {text}", self.judge.now_ms());
        // An EXEC is global if its WATCH was, and both name the same key.
        if !self.is_patient && !pipeline.contains(GLOBAL_PREFIX) {
            self.judge.wait(node, sent_ms, &text)?;
        }
        let Some(code) = reply.split([' ', '[']).find_map(|it| it.strip_prefix('-')) else {
            return Ok(reply);
        };
        let interruption = match code {
            "INDOUBT" => Interruption::InDoubt,
            "TRYAGAIN" => Interruption::Refused,
            _ => return Err(self.judge.violation("unexpected error", &text).into()),
        };
        self.judge.anomaly(period, code, &text)?;
        let is_write_in_doubt = code == "INDOUBT" && !pipeline.starts_with("GET");
        if is_plain(pipeline) && !self.judge.excuses_plain(node, sent_ms, is_write_in_doubt) {
            return Err(self.judge.violation("plain command failed", &text).into());
        }
        Err(interruption)
    }

    /// Sends a pipeline to the next node. It may wait, and fail during any fault or for lack of
    /// room.
    pub(super) async fn call_untimed(&mut self, pipeline: &str) -> Result<String, Interruption> {
        let period = self.judge.period(Keyspace::Global);
        let replies = self.call_unjudged(pipeline).await?;
        let mut codes = replies
            .split([' ', '['])
            .filter_map(|it| it.strip_prefix('-'));
        match codes.find(|it| it.starts_with(char::is_uppercase)) {
            None => Ok(replies),
            Some("OOM") => {
                self.judge.count("groups refused");
                Err(Interruption::Refused)
            }
            Some(code) => {
                self.judge
                    .anomaly(period, code, &format!("`{pipeline:.200}` got `{replies}`"))?;
                Err(if code == "INDOUBT" {
                    Interruption::InDoubt
                } else {
                    Interruption::Refused
                })
            }
        }
    }

    /// Like [`Pool::call`], while no fault excuses an error.
    pub(super) async fn read(&mut self, pipeline: &str) -> Result<String, Violation> {
        let result = self
            .call(self.judge.period(Keyspace::Global), pipeline)
            .await;
        result.map_err(|it| self.judge.violation("failed read", &format!("{it:?}")))
    }

    /// Sends a pipeline to the next node, and leaves its errors and its wait to the caller.
    pub(super) async fn call_unjudged(&mut self, pipeline: &str) -> Result<String, Interruption> {
        self.nodes.rotate_left(1);
        let reply = self.exchange(self.nodes[0], pipeline).await;
        log::debug!(
            "{} ms: n{} got `{pipeline:.200}`: {reply:?}",
            self.judge.now_ms(),
            self.nodes[0]
        );
        reply
    }

    async fn exchange(&mut self, node: usize, pipeline: &str) -> Result<String, Interruption> {
        let deployment = self.deployment;
        let address = deployment.address(node);
        deployment.network.until_resumed(address).await;
        let open = self.connections.remove(&node);
        let connection = open.or_else(|| deployment.connect(node));
        let mut connection = connection.ok_or(Interruption::Closed)?;
        let sent_ms = self.judge.now_ms();
        match timeout(REPLY_TIME, connection.call(pipeline)).await {
            Ok(Some(reply)) => {
                self.connections.insert(node, connection);
                Ok(reply)
            }
            Ok(None) if self.judge.excuses_plain(node, sent_ms, false) => {
                Err(Interruption::InDoubt)
            }
            Ok(None) => Err(Interruption::Closed),
            Err(_) => {
                let text = format!("n{node} got `{pipeline:.300}` at {sent_ms} ms");
                Err(self.judge.violation("no reply", &text).into())
            }
        }
    }
}

/// Shortens the replies of a long transaction to the part that begins at their first error.
fn excerpt(replies: &str) -> &str {
    const LENGTH: usize = 300;
    if replies.len() <= LENGTH {
        return replies;
    }
    let start = replies.find('-').unwrap_or(replies.len() - LENGTH);
    &replies[start..replies.len().min(start + LENGTH)]
}

/// True if one of the workloads' pipelines has neither a decision nor a global key.
fn is_plain(pipeline: &str) -> bool {
    let marks = ["NX", "WATCH", "EXEC", "EVAL", GLOBAL_PREFIX];
    !marks.iter().any(|it| pipeline.contains(it))
}
