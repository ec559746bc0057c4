//! Writes all keys of a running cluster as JSON lines.
//!
//! The export first takes a [`survey`] of the writes that the reachable members have. It then
//! reads each shard from a [`source`] that has them all. The [`output`] says whether it is
//! complete.

mod destination;
mod error;
mod output;
mod patience;
mod source;
mod survey;

pub(crate) use self::error::ExportError;
pub(crate) use self::output::Output;
use self::patience::Patience;
use self::source::Sources;
use crate::core::id::ShardId;
use crate::core::id::writer::ShardRange;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::{Credentials, Target};

/// Writes the keys of all shards, and returns the number of keys.
pub(crate) async fn export(target: &Target, output: &Output) -> Result<u64, ExportError> {
    let client = &target.client();
    let node = &target.node;
    let mut exporter = Exporter {
        output,
        keys: 0,
        counter: KeyCounter::default(),
        inconsistent: Vec::new(),
    };
    exporter.warn_of_exposure(&target.credentials).await?;
    let (survey, denials) = &survey::take(client, node, exporter.patience()).await?;
    for warning in survey::warnings(survey, denials) {
        output.warn(warning).await?;
    }
    let mut patience = exporter.patience();
    loop {
        let status = client.status(node).await?;
        let sources = Sources {
            client,
            node,
            status,
            survey,
        };
        match exporter.copy_shards(&sources).await {
            // A node that has missed a reshard learns the new map while the export waits for it.
            Err(error @ ExportError::Resharded) if exporter.keys == 0 => {
                patience.wait(error).await?;
            }
            result => break result?,
        }
    }
    for shard in &exporter.inconsistent {
        let warning = format!(
            "shard {shard} is no snapshot: some of its keys depend on writes that its replica lacks"
        );
        output.warn(warning).await?;
    }
    Ok(exporter.keys)
}

/// An export in progress.
struct Exporter<'a> {
    output: &'a Output,
    /// The number of keys written so far.
    keys: u64,
    counter: KeyCounter,
    /// The shards that may show an effect without its cause.
    inconsistent: Vec<ShardId>,
}

impl Exporter<'_> {
    fn patience(&self) -> Patience {
        Patience::new(self.output.is_shared_with_stderr())
    }

    /// Shows the warning about a token on plain HTTP, unless it would land between the keys.
    async fn warn_of_exposure(&self, credentials: &Credentials) -> Result<(), ExportError> {
        let has_room = self.keys == 0 || !self.output.is_shared_with_stderr();
        match credentials.take_exposure_warning() {
            Some(warning) if has_room => self.output.warn(warning).await,
            _ => Ok(()),
        }
    }

    async fn copy_shards(&mut self, sources: &Sources<'_>) -> Result<(), ExportError> {
        let count = sources.status.shard_count;
        for range in (0..count).filter_map(|shard| ShardRange::new(ShardId(shard), count)) {
            // A failure from here on is final: another replica would repeat the written lines.
            let opened = sources.open(range, self.patience()).await;
            self.warn_of_exposure(sources.client.credentials()).await?;
            let (source, mut stream) = opened?;
            self.inconsistent
                .extend(stream.lacks_causes.then_some(range.shard()));
            let interrupted = |cause| ExportError::Interrupted(source.clone(), cause);
            while let Some(batch) = stream.next_batch().await.map_err(interrupted)? {
                self.output.write(batch.bytes).await?;
                self.keys += batch.lines;
                if !self.output.is_shared_with_stderr() {
                    self.counter.update(self.keys);
                }
            }
        }
        Ok(())
    }
}
