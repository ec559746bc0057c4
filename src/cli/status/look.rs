//! Asks all replicas, at the same time.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use super::found::Found;
use super::metrics::Metrics;
use super::reach::{Digest, Lack};
use super::refusals::foreign_peers;
use crate::cli::ask::{Member, Standing, ask, parsed, read, shown};
use crate::cli::probe::Answer;
use crate::verify::Node;

/// Who takes longer counts as silent.
const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);
/// By then the others know that a replica does not answer any more: half a second without a heartbeat breaks a link.
const OTHERS_KNOW_AFTER: Duration = Duration::from_secs(1);
/// What is on its way may still arrive: so often, and with such pauses, they are asked again.
const ASKED_AGAIN: u32 = 4;
const ASKED_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// What the first replica says of all, and each of itself, in the order of the first one's list.
#[derive(Debug)]
pub(super) struct Answers {
    pub(super) standing: Standing,
    pub(super) told: Vec<Option<Told>>,
}

/// What one replica says of itself.
#[derive(Debug)]
pub(super) struct Told {
    pub(super) metrics: Metrics,
    pub(super) digest: Option<Digest>,
    pub(super) standing: Standing,
    /// Why it serves nobody, if so.
    pub(super) refusal: Option<String>,
    /// What it lacks of what others have.
    pub(super) lack: Option<Lack>,
    /// Whether it has the same values as at the first look. Where keys expire replicas differ for moments.
    pub(super) unchanged: bool,
}

/// # Errors
/// A line that says why the first replica could not be asked.
pub(super) async fn look(node: &Node) -> Result<Found, String> {
    let began = Instant::now();
    let standing: Standing = read(node, "/shard/status").await?;
    let asked = standing.this_node.socket_address;
    let nodes = standing.nodes.iter().map(|member| {
        let own = member.socket_address == asked;
        let text = member.socket_address.to_string();
        if own {
            Some(node.clone())
        } else {
            text.parse().ok()
        }
    });
    let nodes: Vec<Option<Node>> = nodes.collect();
    let members = standing.nodes.iter().zip(&nodes);
    let told = join_all(members.map(|(member, node)| tell(member, node.as_ref()))).await;
    let mut answers = Answers { standing, told };
    answers.discard_foreign();
    if answers.told.iter().any(Option::is_none) {
        sleep_until(began + OTHERS_KNOW_AFTER).await;
        answers.hear_again(node).await?;
    }
    answers.compare(&nodes).await;
    Ok(Found::from(answers))
}

/// What a replica says, if it is the one that is meant.
async fn tell(member: &Member, node: Option<&Node>) -> Option<Told> {
    let node = node?;
    let get = async |path| ask(node, ("GET", path), "", ANSWER_WITHIN).await.ok();
    let (standing, ready, digest, metrics) = tokio::join!(
        get("/shard/status"),
        get("/ready"),
        get("/internal/v1/digest"),
        metrics(node)
    );
    let standing: Standing = parsed(&standing?)?;
    let refused = |answer: &Answer| (answer.status != 200).then(|| shown(answer));
    (standing.this_node.socket_address == member.socket_address).then_some(Told {
        metrics: metrics.unwrap_or_default(),
        digest: digest.and_then(|answer| parsed(&answer)),
        standing,
        refusal: refused(&ready?),
        lack: None,
        unchanged: true,
    })
}

async fn metrics(node: &Node) -> Option<Metrics> {
    let answer = ask(node, ("GET", "/metrics"), "", ANSWER_WITHIN).await;
    Some(Metrics::new(answer.ok()?.body))
}

async fn digest(node: &Node) -> Option<Digest> {
    let answer = ask(node, ("GET", "/internal/v1/digest"), "", ANSWER_WITHIN).await;
    parsed(&answer.ok()?)
}

impl Told {
    /// What is compared, as it is now.
    async fn renew(&mut self, node: &Node) {
        let (digest, metrics) = tokio::join!(digest(node), metrics(node));
        let before = self.digest.take();
        let has_changed = |digest: &Digest| before.as_ref().is_none_or(|it| it.differs(digest));
        self.unchanged &= !digest.as_ref().is_some_and(has_changed);
        self.digest = digest.or(before);
        self.metrics = metrics.unwrap_or_default();
    }
}

impl Answers {
    /// Discards responses from addresses at which the first replica has met another cluster: the
    /// node that responds there is not the member.
    fn discard_foreign(&mut self) {
        let asked = self.standing.this_node.socket_address;
        let own = self.of(asked).map(|own| foreign_peers(&own.metrics));
        let foreign = own.unwrap_or_default();
        for (member, told) in self.standing.nodes.iter().zip(&mut self.told) {
            if member.socket_address != asked && foreign.contains(&member.socket_address) {
                *told = None;
            }
        }
    }

    /// Takes over what the first replica says now of who is up. Whoever has joined since then is looked at the next time.
    async fn hear_again(&mut self, node: &Node) -> Result<(), String> {
        let later: Standing = read(node, "/shard/status").await?;
        let asked = later.this_node.socket_address;
        for (member, told) in self.standing.nodes.iter_mut().zip(&mut self.told) {
            let mut nodes = later.nodes.iter();
            let now = nodes.find(|now| now.socket_address == member.socket_address);
            member.up = now.is_some_and(|now| now.up);
            if let Some(told) = told
                && member.socket_address == asked
            {
                told.metrics = metrics(node).await.unwrap_or_default();
            }
        }
        Ok(())
    }

    /// Finds out what each one lacks of what the others had at the beginning, after a while in which it could arrive.
    async fn compare(&mut self, nodes: &[Option<Node>]) {
        let first = self.digests();
        for time in 0..=ASKED_AGAIN {
            for told in self.told.iter_mut().flatten() {
                let lacks = first
                    .iter()
                    .filter_map(|had| told.digest.as_ref()?.lacks(had));
                told.lack = lacks.min_by_key(|lack| lack.since_ms);
            }
            let lack = self.told.iter().flatten().any(|told| told.lack.is_some());
            let now = self.digests();
            let differ = now
                .iter()
                .any(|one| now.iter().any(|it| it.contradicts(one)));
            if time == ASKED_AGAIN || !lack && !differ {
                return;
            }
            sleep(ASKED_AGAIN_AFTER).await;
            let answering = self.told.iter_mut().zip(nodes);
            let answering = answering.filter_map(|(told, node)| told.as_mut().zip(node.as_ref()));
            join_all(answering.map(|(told, node)| told.renew(node))).await;
        }
    }

    fn digests(&self) -> Vec<Digest> {
        let told = self.told.iter().flatten();
        told.filter_map(|told| told.digest.clone()).collect()
    }
}
