//! Runs the checks that follow the clients' random requests. This module reads the final state of
//! every node, tests that every node serves every session, and deletes the run's keys.

use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use hyper::Method;

use super::Run;
use super::patches::value_of;
use super::recorder::{MetadataSource, PlannedRequest, RequestResult, Verb};
use crate::checker::merges::MergedValue;
use crate::checker::{Absence, FinalState, Held};
use crate::tools::admin::{Endpoint, KeyRequest, RequestError};

/// The pause before all keys are read again because the nodes disagree, or before a refused final
/// read is repeated.
const REREAD_INTERVAL: Duration = Duration::from_millis(200);

/// The time limit for reading or deleting all keys at one node. Both normally take far less.
const PASS_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of concurrent requests to one node when all keys are read or deleted. One request at
/// a time would exceed [`PASS_TIMEOUT`] after 100 keys at a round trip of 600 ms.
const PASS_CONCURRENCY: usize = 32;

/// The number of seconds for which a final read may wait for its dependencies.
const FINAL_READ_WAIT_S: u64 = 5;

/// Counts the results of the final reads. After the load, each client reads once at every node with
/// its newest metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FinalReads {
    /// The total number of reads, whatever their result.
    pub reads: u64,
    /// Reads that were served.
    pub served: u64,
    /// Reads that one node refused although another node served the same client. The refusing node
    /// lacks writes that still exist elsewhere.
    pub behind: u64,
    /// Clients whose reads were refused at every node that responded. These clients depend on
    /// writes that no node has any more.
    pub stranded: u64,
    /// Reads that got no response or were denied, and therefore prove nothing.
    pub no_response: u64,
    /// Reads that got a status that the contract does not allow.
    pub unexpected: u64,
}

impl FinalReads {
    /// Counts the results of one client's reads, one at each node.
    fn add(&mut self, results: &[RequestResult]) {
        let count = |wanted: fn(&RequestResult) -> bool| {
            let found = results.iter().filter(|result| wanted(result));
            found.count() as u64
        };
        let served = count(|m| *m == RequestResult::Succeeded);
        let refused = count(|m| *m == RequestResult::Refused);
        let denied = count(|m| *m == RequestResult::Denied);
        self.reads += results.len() as u64;
        self.served += served;
        self.behind += if served > 0 { refused } else { 0 };
        self.stranded += u64::from(served == 0 && refused > 0 && denied == 0);
        self.no_response += count(|m| {
            matches!(
                m,
                RequestResult::NotSent | RequestResult::NoResponse | RequestResult::Denied
            )
        });
        self.unexpected += count(|m| matches!(m, RequestResult::Unexpected(_)));
    }
}

/// The values of the run's keys at one node.
#[derive(Debug, Clone)]
struct NodeState {
    /// The final state of the keys of each recorded history.
    histories: Vec<FinalState>,
    /// The values of [`Run::patched_keys`].
    merged: Vec<MergedValue>,
}

impl NodeState {
    fn has_same_values(&self, other: &Self) -> bool {
        let mut pairs = self.histories.iter().zip(&other.histories);
        pairs.all(|(own, other)| own.held == other.held) && self.merged == other.merged
    }
}

/// Reads all keys at all nodes, repeatedly, until all nodes respond and agree or the plan's
/// `settle` time is over. Records the last states read, and returns the indexes of the nodes that
/// could not be read. If credentials were refused, this function records no state, because the
/// nodes had no time to agree.
pub(super) async fn read_states(run: &Run<'_>) -> Vec<usize> {
    let start = run.uptime.now();
    loop {
        let read = join_all(run.plan.nodes.iter().map(async |node| {
            let read = tokio::time::timeout(PASS_TIMEOUT, read_node(run, node)).await;
            read.ok().flatten()
        }))
        .await;
        if run.is_denied() {
            return record_states(run, vec![None; read.len()]);
        }
        let agree = read.iter().all(|state| {
            let pair = state.as_ref().zip(read[0].as_ref());
            pair.is_some_and(|(state, first)| state.has_same_values(first))
        });
        if agree || u128::from(run.uptime.now() - start) >= run.plan.settle.as_millis() {
            return record_states(run, read);
        }
        tokio::time::sleep(REREAD_INTERVAL).await;
    }
}

fn record_states(run: &Run<'_>, read: Vec<Option<NodeState>>) -> Vec<usize> {
    let mut unread = Vec::new();
    let mut merged = Vec::new();
    for (node, states) in read.into_iter().enumerate() {
        let Some(states) = states else {
            unread.push(node);
            continue;
        };
        for (recorder, state) in run.recorders.iter().zip(states.histories) {
            recorder.borrow_mut().history.final_states.push(state);
        }
        merged.push((run.plan.nodes[node].to_string(), states.merged));
    }
    if run.skipped_patches.get().is_none() {
        run.patches.borrow_mut().check_final(&merged);
    }
    unread
}

/// Reads every key at `node`. Returns `None` if any read fails.
async fn read_node(run: &Run<'_>, node: &Endpoint) -> Option<NodeState> {
    let histories = read_histories(run, node).await?;
    let read = async |key: &String| {
        let response = run.send(node, &KeyRequest::new(Method::GET, key)).await;
        let response = response.ok()?.http;
        matches!(response.status, 200 | 404).then(|| value_of(&response))
    };
    let merged = join_all(run.patched_keys().iter().map(&read)).await;
    let merged = merged.into_iter().collect::<Option<_>>()?;
    Some(NodeState { histories, merged })
}

/// Returns one final state for each history, or `None` if any read at `node` fails.
async fn read_histories(run: &Run<'_>, node: &Endpoint) -> Option<Vec<FinalState>> {
    let mut states = Vec::new();
    for recorder in &run.recorders {
        let keys = recorder.borrow().key_names();
        let mut state = FinalState {
            replica: node.to_string(),
            ..FinalState::default()
        };
        let reads = stream::iter(keys).map(async |key| {
            let request = KeyRequest::new(Method::GET, &key);
            let response = run.send(node, &request).await;
            (key, response)
        });
        let mut reads = reads.buffer_unordered(PASS_CONCURRENCY);
        while let Some((key, response)) = reads.next().await {
            let response = response.ok()?;
            let held = match response.http.status {
                200 => Held::Value(response.value),
                404 => Held::Absent(Absence::Unnamed),
                _ => return None,
            };
            state.held.insert(key, held);
        }
        states.push(state);
    }
    Some(states)
}

/// Reads the first key with every client's newest metadata, at every node that is not in `unread`.
/// These reads become part of the history.
pub(super) async fn read_with_each_session(run: &Run<'_>, unread: &[usize]) -> FinalReads {
    let sessions: Vec<(usize, usize)> = (0..run.recorders.len())
        .flat_map(|history| (0..run.plan.clients).map(move |client| (history, client)))
        .collect();
    let mut by_session = vec![Vec::new(); sessions.len()];
    for node in (0..run.plan.nodes.len()).filter(|node| !unread.contains(node)) {
        let reads = sessions.iter().map(|&(history, client)| {
            let planned = PlannedRequest {
                client,
                key: 0,
                verb: Verb::Get,
                source: MetadataSource::Own,
                wait_s: Some(FINAL_READ_WAIT_S),
            };
            read_patiently(run, history, planned, node)
        });
        for (results, result) in by_session.iter_mut().zip(join_all(reads).await) {
            results.push(result);
        }
    }
    let mut final_reads = FinalReads::default();
    for results in &by_session {
        final_reads.add(results);
    }
    final_reads
}

/// Sends a final read, and repeats it for up to [`FINAL_READ_WAIT_S`] seconds while it is refused.
/// Only a refusal after that time shows that the node lacks writes. An earlier refusal may mean
/// that the node is overloaded, or briefly cannot reach a replica of the key.
async fn read_patiently(
    run: &Run<'_>,
    history: usize,
    planned: PlannedRequest,
    node: usize,
) -> RequestResult {
    let deadline = run.uptime.now() + 1_000 * FINAL_READ_WAIT_S;
    loop {
        let result = run.send_and_record(history, planned, node, 0).await;
        if result != RequestResult::Refused || run.uptime.now() >= deadline {
            return result;
        }
        tokio::time::sleep(REREAD_INTERVAL).await;
    }
}

/// Deletes the run's keys at the first node that is not in `unread`. If credentials were refused
/// during the run, this function uses the first node that accepts the token. Other failures are
/// ignored.
pub(super) async fn delete_keys(run: &Run<'_>, unread: &[usize]) {
    let nodes = run.plan.nodes.iter().enumerate();
    let nodes = nodes.filter(|(number, _)| run.is_denied() || !unread.contains(number));
    for (_, node) in nodes {
        let result = tokio::time::timeout(PASS_TIMEOUT, delete_keys_at(run, node)).await;
        if !matches!(result, Ok(Err(RequestError::Denied(_)))) {
            return;
        }
    }
}

async fn delete_keys_at(run: &Run<'_>, node: &Endpoint) -> Result<(), RequestError> {
    let recorders = run.recorders.iter();
    let keys = recorders.flat_map(|recorder| recorder.borrow().key_names());
    let keys = keys.chain(run.patched_keys());
    let delete = |key: String| async move {
        let request = KeyRequest::new(Method::DELETE, &key);
        run.client.send_key_request(node, &request).await.map(drop)
    };
    let keys = stream::iter(keys).map(Ok);
    keys.try_for_each_concurrent(PASS_CONCURRENCY, delete).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_refused_by_all_nodes_is_counted_apart_from_one_refused_by_some() {
        use RequestResult::{NoResponse, NotSent, Refused, Succeeded, Unexpected};
        let mut final_reads = FinalReads::default();
        final_reads.add(&[Succeeded, Refused, Refused]);
        final_reads.add(&[Refused, NotSent, Refused]);
        final_reads.add(&[NoResponse, NotSent, Unexpected(500)]);
        let expected = FinalReads {
            reads: 9,
            served: 1,
            behind: 2,
            stranded: 1,
            no_response: 3,
            unexpected: 1,
        };
        assert_eq!(final_reads, expected);
    }

    #[test]
    fn a_client_is_not_stranded_if_a_node_that_might_serve_it_denies_the_token() {
        let mut final_reads = FinalReads::default();
        final_reads.add(&[RequestResult::Refused, RequestResult::Denied]);
        assert_eq!((final_reads.stranded, final_reads.no_response), (0, 1));
    }
}
