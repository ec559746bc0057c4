//! `causet export`: writes all keys of a running cluster as JSON lines.
//!
//! The command reads each shard from one of its replicas. It fails if the shard map changes during
//! the export, because shards from different maps could omit or repeat keys.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::node_args::{NODE_HINT, NodeArgs};
use super::progress::KeyCounter;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::admin_client::{AdminClient, AdminError, Endpoint, ExportStream, RequestError};

/// How long the export retries a replica that returns 503. A replica does so while it catches up.
const READY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Write all keys of a running cluster to standard output, as JSON lines.
///
/// Each line is {"key": KEY, "value": VALUE}; a key that expires also has "expires", in seconds
/// since 1970. Each shard is a snapshot of one replica, so it includes the dependencies of its keys
/// within that shard. In a sharded cluster, the command also contacts replicas other than --node.
/// The cluster keeps accepting writes. `causet import` reads the output.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    node: NodeArgs,
}

const AFTER_HELP: &str = "\
Example:

  causet export --node http://127.0.0.1:8082 > backup.jsonl

Exit codes: 0 all keys were written, 1 some are missing, 2 bad arguments.";

/// The reason why an export failed. Standard output may already hold part of the export.
#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error("{0}; {NODE_HINT}")]
    Query(#[from] AdminError),
    #[error(transparent)]
    NotStarted(AdminError),
    #[error("{0} refused the export with status {1}")]
    Refused(Endpoint, u16),
    #[error("the export from {0} was interrupted: {1}")]
    Interrupted(Endpoint, RequestError),
    #[error("the shards changed during the export, so keys may be missing; export again")]
    Resharded,
    #[error("no replica of shard {0} is up")]
    ShardDown(String),
    #[error(
        "shard {0} is missing: {1}. Run this command where all replicas are reachable, such as in \
         one of their containers"
    )]
    ShardUnreachable(String, Box<Self>),
    #[error("cannot write to standard output: {0}")]
    Output(#[from] io::Error),
}

pub(super) fn run(args: &ExportArgs, variables: &Variables) -> ExitCode {
    let node = match block_on(args.node.choose(variables)) {
        Ok(node) => node,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    match block_on(export(&node)) {
        Ok(keys) => {
            KeyCounter::overwrite(&format!("{keys} keys written"));
            ExitCode::SUCCESS
        }
        Err(error) => fail(FAILED, &error),
    }
}

/// Writes the keys of all shards to standard output, and returns the number of keys.
async fn export(node: &Endpoint) -> Result<u64, ExportError> {
    let client = AdminClient::new();
    let mut exporter = Exporter {
        client: &client,
        map: client.active_map(node).await?,
        keys: 0,
        counter: KeyCounter::default(),
    };
    let shards = client.shard_ids(node).await?;
    let own_shard = client.own_shard(node).await?;
    for shard in shards {
        if own_shard.as_ref() == Some(&shard) {
            exporter.copy_from(node).await?;
        } else {
            exporter.copy_other_shard(node, shard).await?;
        }
    }
    let status = client.status(node).await?;
    for member in status.members.iter().filter(|member| !member.up) {
        KeyCounter::overwrite(&format!(
            "{} is down: writes that only it has are not in this export",
            member.address
        ));
    }
    Ok(exporter.keys)
}

/// An export in progress.
struct Exporter<'a> {
    client: &'a AdminClient,
    /// The shard map at the start of the export. The export fails if a replica reports another map.
    map: String,
    /// The number of keys written so far.
    keys: u64,
    counter: KeyCounter,
}

impl Exporter<'_> {
    /// Exports a shard that `node` does not own. Asks `node` for the shard's replicas, and tries
    /// them in turn.
    async fn copy_other_shard(
        &mut self,
        node: &Endpoint,
        shard: String,
    ) -> Result<(), ExportError> {
        let keys_before = self.keys;
        let mut last_error = None;
        for owner in self.client.shard_members(node, &shard).await? {
            match self.copy_from(&owner.into()).await {
                Ok(()) => return Ok(()),
                Err(ExportError::Resharded) => return Err(ExportError::Resharded),
                // Another replica would repeat the lines that were already written.
                Err(error) if self.keys > keys_before => return Err(error),
                Err(error) => last_error = Some(error),
            }
        }
        Err(match last_error {
            Some(error) => ExportError::ShardUnreachable(shard, Box::new(error)),
            None => ExportError::ShardDown(shard),
        })
    }

    /// Writes all keys that `node` owns to standard output.
    async fn copy_from(&mut self, node: &Endpoint) -> Result<(), ExportError> {
        // The node takes its snapshot between the two checks, and therefore under the same map.
        self.check_map(node).await?;
        let mut stream = self.start_stream(node).await?;
        self.check_map(node).await?;
        let interrupted = |cause| ExportError::Interrupted(node.clone(), cause);
        while let Some(batch) = stream.next_batch().await.map_err(interrupted)? {
            let mut out = io::stdout().lock();
            out.write_all(&batch.bytes).and_then(|()| out.flush())?;
            self.keys += batch.lines;
            self.counter.update(self.keys);
        }
        Ok(())
    }

    async fn check_map(&self, node: &Endpoint) -> Result<(), ExportError> {
        let is_same = self.client.active_map(node).await? == self.map;
        is_same.then_some(()).ok_or(ExportError::Resharded)
    }

    /// Asks `node` to stream its keys. Retries for up to `READY_TIMEOUT` while the node returns
    /// 503.
    async fn start_stream(&self, node: &Endpoint) -> Result<ExportStream, ExportError> {
        let start = Instant::now();
        loop {
            let status = match self.client.export(node).await {
                Ok(stream) => return Ok(stream),
                Err(AdminError::Unexpected { response, .. }) => response.status,
                Err(error) => return Err(ExportError::NotStarted(error)),
            };
            if status != 503 || start.elapsed() >= READY_TIMEOUT {
                return Err(ExportError::Refused(node.clone(), status));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}
