//! Generates the load: each client sends random requests to random nodes, with metadata from
//! varying sessions.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::Run;
use super::recorder::{MetadataSource, PlannedRequest, RequestResult, Verb};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Clients avoid a node for this long after it fails to respond. Then one client tries the node
/// again.
const RETRY_NODE_AFTER_MS: u64 = 1_000;

/// The fraction of the requests that go to counters and sets, if the run checks them.
const PATCH_SHARE: f64 = 0.25;

/// Counts the clients' requests by their result.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RequestCounts {
    /// The total number of requests, whatever their result.
    pub total: u64,
    /// Requests that were served.
    pub succeeded: u64,
    /// Served requests that probably waited for their dependencies: they allowed waiting and took
    /// more than 100 ms.
    pub waited: u64,
    /// Requests that were refused with 503 or 507.
    pub refused: u64,
    /// Requests that were denied because of the token or a certificate.
    pub denied: u64,
    /// Requests that were not sent, because no connection could be opened.
    pub not_sent: u64,
    /// Requests that were sent and whose outcome is unknown.
    pub no_response: u64,
    /// The number of responses for each status that the contract does not allow for the request.
    pub unexpected: BTreeMap<u16, u64>,
}

impl RequestCounts {
    fn count(&mut self, result: RequestResult) {
        self.total += 1;
        match result {
            RequestResult::Succeeded => self.succeeded += 1,
            RequestResult::Refused => self.refused += 1,
            RequestResult::Denied => self.denied += 1,
            RequestResult::NotSent => self.not_sent += 1,
            RequestResult::NoResponse => self.no_response += 1,
            RequestResult::Unexpected(status) => *self.unexpected.entry(status).or_default() += 1,
        }
    }
}

/// Tracks how well one node responds, so that clients can avoid it if it is down or slow.
#[derive(Debug, Clone, Copy, Default)]
struct NodeHealth {
    /// The uptime in milliseconds at which clients may try the node again, or `None` if the node
    /// responded last time.
    retry_at_ms: Option<u64>,
    /// The number of requests that are waiting for a response from the node.
    in_flight: usize,
}

/// The state that all clients share while they send requests.
struct Workload<'a, 'p> {
    run: &'a Run<'p>,
    counts: RefCell<RequestCounts>,
    nodes: RefCell<Vec<NodeHealth>>,
    /// The uptime at which the clients stop sending requests.
    end_ms: Cell<u64>,
}

/// Runs the clients for the plan's duration, until `stop` completes, or until a node refuses the
/// credentials.
pub(super) async fn run(
    run: &Run<'_>,
    stop: impl Future<Output = ()>,
    progress: &dyn Fn(&str),
) -> RequestCounts {
    let start_ms = run.uptime.now();
    let duration_ms = u64::try_from(run.plan.duration.as_millis()).unwrap_or(u64::MAX);
    let workload = Workload {
        run,
        counts: RefCell::default(),
        nodes: RefCell::new(vec![NodeHealth::default(); run.plan.nodes.len()]),
        end_ms: Cell::new(start_ms.saturating_add(duration_ms)),
    };
    let clients = join_all((0..run.plan.clients).map(|number| workload.client(number)));
    let stopped = async {
        stop.await;
        workload.end_ms.set(run.uptime.now());
        std::future::pending::<()>().await;
    };
    tokio::select! {
        biased;
        _ = clients => {}
        () = stopped => {}
        () = workload.report_progress(start_ms, progress) => {}
    }
    workload.counts.into_inner()
}

impl Workload<'_, '_> {
    async fn client(&self, number: usize) {
        let plan = self.run.plan;
        let mut rng = ChaCha8Rng::seed_from_u64(plan.seed.wrapping_add(number as u64));
        let clients = u32::try_from(plan.clients).unwrap_or(u32::MAX);
        let spacing = Duration::from_secs(1) / u32::try_from(plan.rate.max(1)).unwrap_or(u32::MAX);
        let offset = spacing.saturating_mul(u32::try_from(number).unwrap_or(u32::MAX));
        let mut ticks = interval_at(
            Instant::now() + offset,
            spacing.saturating_mul(clients).max(Duration::from_nanos(1)),
        );
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut retry = None;
        let mut last = None;
        loop {
            ticks.tick().await;
            if self.run.uptime.now() >= self.end_ms.get() || self.run.is_denied() {
                break;
            }
            if self.run.skipped_patches.get().is_none() && rng.random_bool(PATCH_SHARE) {
                let node = self.choose_node(&mut rng);
                let request = self.run.send_and_check(number, &plan.nodes[node], &mut rng);
                self.track(node, request).await;
                continue;
            }
            let (history, planned) = retry
                .take()
                .unwrap_or_else(|| self.plan_request(&mut rng, number, last));
            last = Some((history, planned.key));
            let node = self.choose_node(&mut rng);
            let random = rng.random_range(0..usize::MAX);
            let request = self.run.send_and_record(history, planned, node, random);
            let request = request.map(|result| (result, planned.wait_s.is_some()));
            let result = self.track(node, request).await;
            // Half of the failed requests are retried, most likely at another node.
            if result != RequestResult::Succeeded && rng.random_bool(0.5) {
                retry = Some((history, planned));
            }
        }
    }

    /// Returns a client's next request, and the index of the history that records the request.
    /// `last` is the history and key of the client's previous request.
    fn plan_request(
        &self,
        rng: &mut ChaCha8Rng,
        client: usize,
        last: Option<(usize, usize)>,
    ) -> (usize, PlannedRequest) {
        let plan = self.run.plan;
        let histories = self.run.recorders.len();
        let other = rng.random_range(0..plan.clients);
        let source = match (rng.random_range(0..100), client % 4) {
            // Every fourth client often starts a new session. Such a client has few dependencies
            // and is rarely refused, so it observes faults that refusals hide from other clients.
            (70.., 3) => MetadataSource::Fresh,
            (0..70, _) => MetadataSource::Own,
            (70..80, _) => MetadataSource::Borrowed(other),
            (80..88, _) => MetadataSource::Merged(other),
            (88..96, _) => MetadataSource::Replayed(rng.random_range(0..usize::MAX)),
            _ => MetadataSource::Fresh,
        };
        let random_key = (
            rng.random_range(0..histories),
            rng.random_range(0..plan.keys),
        );
        let (history, key) = match rng.random_range(0..100) {
            0..25 => (random_key.0, 0),
            // Returning to the previous key checks that the client still sees what it wrote or read
            // there.
            25..55 => last.unwrap_or(random_key),
            _ => random_key,
        };
        let verb = match (rng.random_range(0..100), source) {
            // A request that merges two clients' metadata is always a GET.
            (_, MetadataSource::Merged(_)) | (0..44, _) => Verb::Get,
            (44..50, _) => Verb::Snapshot,
            // Keys with an odd index are never deleted. If such a key disappears, the checker thus
            // knows that no delete was the cause.
            (92.., _) if key % 2 == 0 => Verb::Delete,
            _ => Verb::Put,
        };
        let wait_s = rng.random_bool(0.2).then(|| rng.random_range(1..=3));
        (
            history,
            PlannedRequest {
                client,
                key,
                verb,
                source,
                wait_s,
            },
        )
    }

    /// Returns the index of a random node. Avoids nodes that recently failed to respond or have
    /// many requests in flight, so that one paused node cannot block all clients.
    fn choose_node(&self, rng: &mut ChaCha8Rng) -> usize {
        let now = self.run.uptime.now();
        let mut nodes = self.nodes.borrow_mut();
        let in_flight_max = (self.run.plan.clients / nodes.len() / 2).max(1);
        let is_eligible = |node: &NodeHealth| node.retry_at_ms.is_none_or(|until| now >= until);
        let candidates: Vec<usize> = (0..nodes.len())
            .filter(|node| is_eligible(&nodes[*node]) && nodes[*node].in_flight < in_flight_max)
            .collect();
        let least_busy = (0..nodes.len())
            .min_by_key(|node| (!is_eligible(&nodes[*node]), nodes[*node].in_flight))
            .unwrap_or_default();
        let node = match candidates.len() {
            0 => least_busy,
            count => candidates[rng.random_range(0..count)],
        };
        if let Some(until) = &mut nodes[node].retry_at_ms {
            *until = now + RETRY_NODE_AFTER_MS;
        }
        node
    }

    /// Awaits a request to `node`, counts the request and updates the node's health. The future
    /// `request` also returns whether the node was allowed to wait for dependencies.
    async fn track(
        &self,
        node: usize,
        request: impl Future<Output = (RequestResult, bool)>,
    ) -> RequestResult {
        let start = self.run.uptime.now();
        self.nodes.borrow_mut()[node].in_flight += 1;
        let (result, may_wait) = request.await;
        let now = self.run.uptime.now();
        let is_unresponsive = matches!(result, RequestResult::NotSent | RequestResult::NoResponse);
        let health = &mut self.nodes.borrow_mut()[node];
        health.retry_at_ms = is_unresponsive.then_some(now + RETRY_NODE_AFTER_MS);
        health.in_flight -= 1;
        let mut counts = self.counts.borrow_mut();
        counts.count(result);
        let parked = result == RequestResult::Succeeded && may_wait && now > start + 100;
        counts.waited += u64::from(parked);
        result
    }

    /// Returns the suffix of a progress line, which lists the unresponsive nodes. The suffix is
    /// empty if all nodes respond.
    fn unresponsive(&self) -> String {
        let health = self.nodes.borrow();
        let nodes = self.run.plan.nodes.iter().zip(health.iter());
        let names = nodes.filter(|(_, health)| health.retry_at_ms.is_some());
        let names: Vec<String> = names.map(|(node, _)| node.to_string()).collect();
        match names.len() {
            0 => String::new(),
            _ => format!("; not responding: {}", names.join(", ")),
        }
    }

    async fn report_progress(&self, start_ms: u64, progress: &dyn Fn(&str)) {
        let mut before = 0;
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            let counts = self.counts.borrow().clone();
            let rate = (counts.total - before) / PROGRESS_INTERVAL.as_secs();
            before = counts.total;
            let seconds = (self.run.uptime.now() - start_ms) / 1_000;
            let unresponsive = self.unresponsive();
            progress(&format!("{seconds} s: {counts} ({rate}/s){unresponsive}"));
        }
    }
}
