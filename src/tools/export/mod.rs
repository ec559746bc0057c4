//! Writes all keys of a running cluster as JSON lines, or as [`commands`] for Redis.
//!
//! The export first asks the reachable members which writes they have ([`survey`]). It then reads
//! each shard from a replica that has all these writes ([`source`]). The [`output`] is written so
//! that a reader can tell a complete export from an incomplete one.

mod archive;
mod commands;
mod destination;
mod error;
mod filter;
mod output;
mod source;
mod survey;

use time::UtcDateTime;

pub(crate) use self::archive::Archive;
pub(crate) use self::error::ExportError;
use self::filter::LineFilter;
pub(crate) use self::output::{Output, OutputFormat};
use self::source::Sources;
use crate::core::id::ShardId;
use crate::core::id::writer::ShardRange;
use crate::prose::{format_bytes, pluralize};
use crate::terminal::progress::KeyCounter;
use crate::terminal::ticker::Ticker;
use crate::terminal::unused_prefixes::UnusedPrefixes;
use crate::tools::admin::{Credentials, Patience, STALL_TIMEOUT, Target};
pub(crate) use crate::tools::export_format::ExportScope;
use crate::tools::export_format::Origin;

/// Once this many bytes of one key's line have arrived, the export shows the progress of that line.
const LONG_LINE_BYTES: usize = 1 << 20;

/// The result of an export that has succeeded.
#[derive(Debug)]
pub(crate) struct ExportSummary {
    pub(crate) keys: u64,
    /// The number of keys that `--prefix`, `--exclude` or the output format left out.
    pub(crate) left_out: u64,
    /// The prefixes of `--prefix` and `--exclude` that matched no key.
    pub(crate) unused_prefixes: UnusedPrefixes,
    /// True if this export has warnings, has no keys, or has no keys for one of the requested
    /// prefixes. An earlier export may then be the better backup.
    pub(crate) is_partial: bool,
    /// The cluster has no write from before this Unix time in milliseconds.
    pub(crate) first_run_ms: Option<u64>,
}

/// The defects for which an export fails. It records a warning for the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strictness {
    Lenient,
    /// The export may lack writes, for example because a member is down.
    AllWrites,
    /// Also, data is lost, or a key has another name than its application uses. A Redis that takes
    /// over from the cluster would keep each defect for good.
    Exact,
}

/// Writes the keys of all shards that are in `scope`.
pub(crate) async fn export(
    target: &Target,
    output: &Output,
    strictness: Strictness,
    scope: &ExportScope,
) -> Result<ExportSummary, ExportError> {
    let time = rfc_3339(UtcDateTime::now());
    let client = &target.client();
    let node = &target.node;
    let mut exporter = Exporter {
        output,
        strictness,
        keys: 0,
        filter: LineFilter::new(scope, output.format),
        left_out: 0,
        has_warnings: false,
        counter: KeyCounter::default(),
        inconsistent: Vec::new(),
    };
    exporter.warn_of_exposure(&target.credentials).await?;
    let (survey, denials) = &survey::take(client, node, exporter.patience()).await?;
    exporter.report(survey::warnings(survey, denials)).await?;
    let mut patience = exporter.patience();
    loop {
        let status = client.status(node).await?;
        let mut layout = client.layout(node).await?;
        // The export records the shard count of `status`, because the shards are read according to
        // the shard map in `status`. The count in `layout` may be from a later map.
        layout.shard_count = status.shard_count;
        let time = time.clone();
        output
            .begin(Origin {
                time,
                layout,
                scope: scope.clone(),
            })
            .await?;
        let sources = Sources {
            client,
            node,
            status,
            survey,
        };
        match exporter.copy_shards(&sources).await {
            // The shard map changed before any key was written, so the export starts again. This
            // happens when a node that had missed a reshard learns the new map.
            Err(error @ ExportError::Resharded) if exporter.keys == 0 => {
                exporter.left_out = 0;
                patience.wait(error).await?;
            }
            result => break result?,
        }
    }
    let warnings = exporter.inconsistent.iter().map(|shard| {
        format!(
            "shard {shard} is no snapshot: some of its keys depend on writes that its replica lacks"
        )
    });
    exporter.report(warnings.collect()).await?;
    // Lost data does not fail `--require-all`, because the export has all writes that still exist.
    for shard in client.shards_with_losses(node).await.unwrap_or_default() {
        let warning = format!(
            "shard {shard} has lost data: unless it was restored, only an earlier export has \
             that data"
        );
        if strictness == Strictness::Exact {
            return Err(ExportError::Inexact(warning));
        }
        exporter.record_warning(warning).await?;
    }
    if let count @ 1.. = exporter.filter.abbreviated {
        let keys = pluralize(count, "key");
        let warning = format!(
            "causet has only the start and a hash of names beyond 1,024 characters, so \
             applications will not find {keys} in Redis"
        );
        exporter.report(vec![warning]).await?;
    }
    let lacks_keys = exporter.keys == 0
        || scope
            .prefixes
            .iter()
            .any(|it| exporter.filter.unused.contains(it));
    Ok(ExportSummary {
        keys: exporter.keys,
        left_out: exporter.left_out,
        unused_prefixes: exporter.filter.unused,
        is_partial: exporter.has_warnings || lacks_keys,
        first_run_ms: survey.first_run_ms(),
    })
}

fn rfc_3339(time: UtcDateTime) -> String {
    let (hour, minute, second) = time.as_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}Z", time.date())
}

/// An export in progress.
struct Exporter<'a> {
    output: &'a Output,
    strictness: Strictness,
    /// The number of keys written so far.
    keys: u64,
    filter: LineFilter<'a>,
    left_out: u64,
    has_warnings: bool,
    counter: KeyCounter,
    /// The shards in which some exported keys depend on writes that the export lacks.
    inconsistent: Vec<ShardId>,
}

impl Exporter<'_> {
    fn patience(&self) -> Patience {
        let patience = Patience::up_to(STALL_TIMEOUT);
        if self.output.is_shared_with_stderr() {
            // The wait is not announced, because standard error goes to the same place as the
            // exported data.
            return patience;
        }
        patience.announced()
    }

    /// Records `warnings`, the reasons why the export may differ from the cluster. Fails instead
    /// unless the export is lenient.
    async fn report(&mut self, warnings: Vec<String>) -> Result<(), ExportError> {
        match self.strictness {
            _ if warnings.is_empty() => {}
            Strictness::Lenient => {}
            Strictness::AllWrites => return Err(ExportError::NotAll(warnings.join("; "))),
            Strictness::Exact => return Err(ExportError::Inexact(warnings.join("; "))),
        }
        for warning in warnings {
            self.record_warning(warning).await?;
        }
        Ok(())
    }

    async fn record_warning(&mut self, warning: String) -> Result<(), ExportError> {
        self.has_warnings = true;
        self.output.record_warning(warning).await
    }

    /// Warns if the token was sent over plain HTTP, unless the warning would appear among the
    /// exported keys.
    async fn warn_of_exposure(&self, credentials: &Credentials) -> Result<(), ExportError> {
        let has_room = self.keys == 0 || !self.output.is_shared_with_stderr();
        match credentials.take_exposure_warning() {
            Some(warning) if has_room => self.output.warn(warning).await,
            _ => Ok(()),
        }
    }

    /// Returns a function that shows how much of a long line has arrived.
    fn line_progress(&self) -> impl FnMut(usize) + use<> {
        let is_shown = !self.output.is_shared_with_stderr();
        let mut ticker = Ticker::start();
        move |bytes| {
            if is_shown && bytes >= LONG_LINE_BYTES {
                ticker.tick(|| format!("{} of a large key received", format_bytes(bytes as u64)));
            }
        }
    }

    async fn copy_shards(&mut self, sources: &Sources<'_>) -> Result<(), ExportError> {
        let count = sources.status.shard_count;
        for range in (0..count).filter_map(|shard| ShardRange::new(ShardId(shard), count)) {
            // A failure after the stream has opened is not retried at another replica, because a
            // retry would repeat the lines that are already written.
            let opened = sources.open(range, self.patience()).await;
            self.warn_of_exposure(sources.client.credentials()).await?;
            let (source, mut stream) = opened?;
            self.inconsistent
                .extend(stream.lacks_causes.then_some(range.shard()));
            let interrupted = |cause| ExportError::Interrupted(source.clone(), cause);
            while let Some(mut batch) = stream
                .next_batch(self.line_progress())
                .await
                .map_err(interrupted)?
            {
                let left_out = self.filter.apply(&mut batch.bytes);
                if !batch.bytes.is_empty() {
                    self.output.write(batch.bytes).await?;
                }
                self.keys += batch.lines - left_out;
                self.left_out += left_out;
                if !self.output.is_shared_with_stderr() {
                    self.counter.update(self.keys + self.left_out);
                }
            }
        }
        Ok(())
    }
}
