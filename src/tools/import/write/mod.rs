//! The second pass over the input, which writes the entries. Several batch requests are in flight
//! at a time.
//!
//! An entry gets requests of its own if it is large, has increment IDs or ordered members, or was
//! not written by its batch. Only these individual requests are retried and report the exact reason
//! for a refusal.

mod batches;
pub(super) mod kept;
pub(super) mod put;
pub(super) mod restore;
mod slices;
pub(super) mod write_method;

use std::collections::VecDeque;
use std::rc::Rc;

use tokio::task::JoinSet;
use tokio::task::coop::consume_budget;

use self::batches::{Batch, Written};
use self::kept::KeptKeys;
use super::destination::Destination;
use super::destination::limit::{Limit, Quantity};
use super::entry::ImportEntry;
use super::entry::collection::is_sorted_set;
use super::input::records::Place;
use super::plan::pending::Pending;
use super::report::{ImportOutcome, Report};
use crate::tools::admin::{AdminClient, DEFAULT_TIMEOUT, Target};

/// The maximum number of PUTs in flight.
const CONCURRENCY: usize = 32;
/// A batch counts as this many PUTs towards [`CONCURRENCY`].
const BATCH_SHARE: usize = 8;
/// No further request starts while the values in flight have this size. The limit bounds the
/// memory, and lets each large body arrive within the replica's timeout.
const IN_FLIGHT_MAX_BYTES: usize = 4 << 20;
/// The largest value that is sent in a batch. A larger value gains nothing from batching.
const BATCHED_VALUE_MAX_BYTES: usize = 32 << 10;

/// Writes all pending entries. With `spared`, newer collections are not replaced. Fails if the
/// cluster stops accepting them.
pub(super) async fn write_all(
    target: &Target,
    kept: Option<KeptKeys>,
    spared: Option<KeptKeys>,
    mut pending: Pending<'_>,
    report: &mut Report,
) -> Result<(), String> {
    let mut writes = Writes {
        destination: Destination {
            client: AdminClient::pooled(DEFAULT_TIMEOUT, &target.credentials).without_timeout(),
            node: target.node.clone(),
            only_missing: kept.is_some(),
            merges: kept.is_some_and(|it| it.merges),
            body_bytes: Rc::new(Limit::unknown(Quantity::BodyBytes).into()),
        },
        kept,
        spared,
        tasks: JoinSet::new(),
        load: Load::default(),
    };
    let mut batch = Batch::default();
    let mut singles = VecDeque::new();
    loop {
        if !writes.is_full() {
            if let Some((place, entry)) = singles.pop_front() {
                writes.start_put(place, entry);
                continue;
            } else if batch.is_full() || pending.is_done() && !batch.is_empty() {
                writes.start_batch(std::mem::take(&mut batch));
                continue;
            } else if !pending.is_done() {
                match pending.read_record(report)? {
                    Some(it) if !suits_batch(&it.1) => singles.push_back(it),
                    Some((place, entry)) => batch.push(place, entry),
                    None => {}
                }
                // This yields to the runtime now and then, so that reading the input does not
                // starve the requests in flight.
                consume_budget().await;
                continue;
            }
        }
        let Some(written) = writes.next_result().await? else {
            return Ok(());
        };
        for (place, outcome) in written.outcomes {
            report.add(place, outcome);
        }
        singles.extend(written.left);
    }
}

fn suits_batch(entry: &ImportEntry) -> bool {
    entry.value.len() <= BATCHED_VALUE_MAX_BYTES
        && entry.ids.is_empty()
        && entry.elements.is_none()
        && !is_sorted_set(&entry.key, &entry.value)
}

/// The amounts that requests count towards [`CONCURRENCY`] and [`IN_FLIGHT_MAX_BYTES`].
#[derive(Debug, Clone, Copy, Default)]
struct Load {
    requests: usize,
    bytes: usize,
}

/// A fatal error: the position in the input at which the import stops, and the reason.
type Stop = (Place, String);

/// The requests in flight.
struct Writes {
    destination: Destination,
    /// The treatment of keys that already exist. `None` if such keys are overwritten.
    kept: Option<KeptKeys>,
    /// Set if keys are overwritten, apart from the collections that are newer than the export.
    spared: Option<KeptKeys>,
    tasks: JoinSet<(Load, Result<Written, Stop>)>,
    load: Load,
}

impl Writes {
    fn is_full(&self) -> bool {
        self.load.requests >= CONCURRENCY || self.load.bytes >= IN_FLIGHT_MAX_BYTES
    }

    fn start_put(&mut self, place: Place, entry: ImportEntry) {
        let destination = self.destination.clone();
        let bytes = entry.value.len();
        let spared = self.spared;
        self.start(Load { requests: 1, bytes }, async move {
            let outcome = match spared {
                Some(it) => Box::pin(it.write_unless_newer(&destination, &entry)).await,
                None => restore::write(&destination, &entry).await,
            };
            let mut written = Written::default();
            match outcome.map_err(|reason| (place, reason))? {
                ImportOutcome::Kept => written.kept.push((place, entry)),
                doubt @ ImportOutcome::KeptInDoubt(_) => {
                    written.kept.push((place, entry));
                    written.doubt = Some(doubt);
                }
                outcome => written.outcomes.push((place, outcome)),
            }
            Ok(written)
        });
    }

    fn start_batch(&mut self, batch: Batch) {
        let destination = self.destination.clone();
        let load = Load {
            requests: BATCH_SHARE,
            bytes: batch.bytes(),
        };
        let spares_collections = self.spared.is_some();
        self.start(load, async move {
            batches::write(&destination, batch, spares_collections).await
        });
    }

    fn start(
        &mut self,
        load: Load,
        request: impl Future<Output = Result<Written, Stop>> + 'static,
    ) {
        self.load.requests += load.requests;
        self.load.bytes += load.bytes;
        let kept = self.kept;
        let destination = self.destination.clone();
        self.tasks.spawn_local(async move {
            let mut result = request.await;
            if let (Ok(written), Some(kept)) = (&mut result, kept) {
                let metadata = written.metadata.as_ref().map_or("null", |it| it.get());
                for (place, outcome) in kept.examine(&destination, &written.kept, metadata).await {
                    let doubt = written.doubt.take_if(|_| {
                        matches!(
                            outcome,
                            ImportOutcome::Kept | ImportOutcome::KeptUnexamined(_)
                        )
                    });
                    written.outcomes.push((place, doubt.unwrap_or(outcome)));
                }
            }
            (load, result)
        });
    }

    /// Waits until one of the requests ends. Returns `None` if there is none.
    async fn next_result(&mut self) -> Result<Option<Written>, String> {
        let Some(ended) = self.tasks.join_next().await else {
            return Ok(None);
        };
        let (load, result) = ended.map_err(|error| error.to_string())?;
        self.load.requests -= load.requests;
        self.load.bytes -= load.bytes;
        let stop = |(place, reason)| format!("{place}: {reason}; fix that, then import again");
        result.map(Some).map_err(stop)
    }
}
