//! Asks a replica for what operators want to know, and says in one line what went wrong.

use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::output::list;
use super::probe::{self, Answer};
use crate::core::id::Address;
use crate::verify::Node;

/// A replica that lives answers within milliseconds.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Whatever it answers, or why there is no answer.
pub(super) async fn ask(
    node: &Node,
    what: (&str, &str),
    body: &str,
    within: Duration,
) -> Result<Answer, String> {
    let to = node.to_string();
    match tokio::time::timeout(within, probe::ask(&to, what, body)).await {
        Err(_) => Err(format!("no answer from {node} within {within:?}")),
        Ok(Err(error)) => Err(format!("no answer from {node}: {error}")),
        Ok(Ok(answer)) => Ok(answer),
    }
}

/// As [`ask`], with what to try next where nobody answers.
pub(super) async fn ask_or_advise(
    node: &Node,
    what: (&str, &str),
    body: &str,
) -> Result<Answer, String> {
    let asked = ask(node, what, body, ANSWER_WITHIN).await;
    asked.map_err(|error| format!("{error}; {ADVICE}"))
}

/// What to do where nobody answers.
pub(super) const ADVICE: &str =
    "name a replica that is up by --node or CAUSET_NODE, or start some: causet cluster";

/// The answer to a GET that a replica always answers with 200.
pub(super) async fn read<T: DeserializeOwned>(node: &Node, path: &str) -> Result<T, String> {
    let answer = ask_or_advise(node, ("GET", path), "").await?;
    parsed(&answer).ok_or_else(|| {
        let answer = shown(&answer);
        format!("{node} answers as no replica does: {answer}; {ADVICE}")
    })
}

/// What a 200 says.
pub(super) fn parsed<T: DeserializeOwned>(answer: &Answer) -> Option<T> {
    let body = (answer.status == 200).then_some(&answer.body)?;
    serde_json::from_str(body).ok()
}

/// Status and error text of an answer, or its beginning where it has none.
pub(super) fn shown(answer: &Answer) -> String {
    #[derive(Deserialize)]
    struct Problem {
        error: String,
    }
    let problem = serde_json::from_str::<Problem>(&answer.body);
    let text = problem.map_or_else(|_| answer.body.clone(), |problem| problem.error);
    let line = text.lines().next().unwrap_or_default();
    let line: String = line.chars().take(120).collect();
    format!("{} {line}", answer.status)
}

/// `GET /shard/status`: who belongs to the cluster, as one node knows it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Standing {
    /// Whether all that are up go by the newest map.
    pub(super) settled: bool,
    /// How many shards there are.
    pub(super) shard_count: u32,
    /// All that are waited for, sorted.
    pub(super) nodes: Vec<Member>,
    /// The one that answers.
    pub(super) this_node: Own,
}

impl Standing {
    /// A shard whose members are waited for, and all down.
    pub(super) fn shard_down(&self) -> Option<&str> {
        let kept = |up| {
            let nodes = self.nodes.iter().filter(move |node| node.up == up);
            nodes.filter_map(|node| node.shard_id.as_deref())
        };
        kept(false).find(|shard| kept(true).all(|served| served != *shard))
    }

    /// Who still copies what it keeps by the newest map.
    pub(super) fn progress(&self) -> String {
        let up = || self.nodes.iter().filter(|node| node.up);
        let busy = up().filter(|node| !node.ready);
        let busy: Vec<_> = busy.map(|node| node.socket_address).collect();
        let (all, ready) = (up().count(), up().count() - busy.len());
        if busy.is_empty() {
            return format!("all {all} replicas have their keys, and soon go by that");
        }
        let busy = list(busy);
        format!("{ready} of {all} replicas have their keys; still copying: {busy}")
    }
}

/// One node, as another one knows it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Member {
    pub(super) socket_address: Address,
    /// Whether it is in the view.
    pub(super) up: bool,
    /// What it keeps.
    pub(super) shard_id: Option<String>,
    /// Whether it has what is its by the newest map.
    pub(super) ready: bool,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Own {
    pub(super) socket_address: Address,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_a_refusal_is_shown_in_one_line() {
        let answer = |body: &str| Answer {
            status: 503,
            body: body.to_owned(),
        };
        assert_eq!(
            shown(&answer(r#"{"error":"Overloaded"}"#)),
            "503 Overloaded"
        );
        assert_eq!(shown(&answer("<html>\n</html>")), "503 <html>");
    }
}
