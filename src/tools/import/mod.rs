//! Writes the keys of an export into a running cluster. [`live`] copies a running Redis instead.
//!
//! The import reads its input twice. The first pass ([`check`]) refuses an incomplete export or an
//! unsupported format before any key is written, and finds repeated keys. The second pass
//! ([`mod@write`]) sends the keys in batches. Both passes stream the input.
//!
//! | module | job |
//! |---|---|
//! | [`input`] | turns a file or pipe, perhaps gzip or UTF-16, into single JSON objects |
//! | [`entry`] | turns an object of causet or another store into a key and its value |
//! | [`report`] | counts the outcomes, and names the refused entries |
//! | [`plan`] | the first pass, and the entries that it leaves to be written |
//! | [`destination`] | the node that takes the keys, and its limits |
//! | [`mod@write`], [`dry_run`] | the second pass, or a prediction of it |

mod destination;
mod dry_run;
mod entry;
mod input;
pub(crate) mod live;
mod plan;
mod report;
mod write;

use std::collections::BTreeSet;
use std::fs::File;

use self::destination::check_access;
pub(crate) use self::entry::Format;
use self::input::Input;
pub(crate) use self::input::open;
use self::plan::pending::Pending;
use self::plan::selection::Selection;
use self::plan::{check, origin};
use self::report::Report;
use self::write::kept::KeptKeys;
use crate::core::id::ShardId;
use crate::prose::and_list;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::{Target, with_hint};

/// The user's choices for one import.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct ImportOptions {
    /// The format of the input. `None` if it is guessed from each entry's members.
    pub(crate) format: Option<Format>,
    /// Only the keys of these shards are written. If the list is empty, all shards are selected.
    pub(crate) shards: Vec<ShardId>,
    /// Only the keys with these prefixes are written. If the list is empty, keys are not filtered
    /// by prefix.
    pub(crate) prefixes: Vec<String>,
    /// True if no existing key is overwritten.
    pub(crate) only_missing: bool,
    /// True if the import adds lost fields, members and increments to existing keys. Implies
    /// `only_missing`.
    pub(crate) merges: bool,
    /// True if the import also replaces the queues that clients have created since the export.
    pub(crate) overwrites: bool,
    /// True if the import only reports what it would refuse.
    pub(crate) dry_run: bool,
    /// True if an export that failed, is cut off or was altered is imported anyway.
    pub(crate) allow_incomplete: bool,
}

/// Imports `file`, and reports progress and refused entries on standard error. Fails unless every
/// entry was written.
pub(crate) async fn import(
    target: &Target,
    file: File,
    options: &ImportOptions,
) -> Result<(), String> {
    let mut report = Report::default();
    let result = run_passes(target, file, options, &mut report).await;
    report.print_totals(options.dry_run);
    result.and_then(|()| report.verdict(options.dry_run))
}

async fn run_passes(
    target: &Target,
    file: File,
    options: &ImportOptions,
    report: &mut Report,
) -> Result<(), String> {
    // Without this check, a wrong address would only be reported after all retries.
    let absence = match check_access(target).await {
        Ok(()) => None,
        Err(error) if options.dry_run && error.denial().is_none() => Some(error),
        Err(error) => return Err(with_hint(&error)),
    };
    let mut input = Input::new(file)?;
    let plan = check::check(&mut input, options)?;
    if plan.is_blank {
        return Err("the input has no lines".to_owned());
    }
    let layout = match absence {
        None => target.client().layout(&target.node).await.ok(),
        Some(_) => None,
    };
    origin::print_comparison(&plan.origins, layout.as_ref());
    let selection = Selection::new(options, layout.as_ref(), &plan.origins)?;
    if options.merges && plan.exported_ms == 0 {
        return Err("--merge needs the time of the export, which --output and --directory record since 0.3.0; use --missing".to_owned());
    }
    if options.only_missing {
        KeyCounter::overwrite(
            "note: keys that were deleted since the export return, which can undo logouts; \
             --prefix selects the keys to restore",
        );
    }
    if options.only_missing && layout.is_some() {
        check_owners(target, options).await?;
    }
    if !options.shards.is_empty() && layout.is_some() {
        compare_with_losses(target, &options.shards).await;
    }
    let pending = Pending::new(input.records()?, &plan, options.format, selection);
    let kept = KeptKeys {
        exported_ms: plan.exported_ms,
        merges: options.merges,
        is_dry_run: options.dry_run,
    };
    let spares_queues = !options.only_missing && !options.overwrites && plan.exported_ms > 0;
    let spared = spares_queues.then_some(kept);
    let kept = options.only_missing.then_some(kept);
    if options.dry_run {
        dry_run::predict_all(target, absence, kept, spared, pending, report).await?;
    } else {
        write::write_all(target, kept, spared, pending, report).await?;
    }
    input.check_unchanged()
}

/// Warns if an owner of a selected shard is down. If `--merge` is given, returns an error instead.
/// The keys that only this owner has would seem to be missing, and the import would replace them.
async fn check_owners(target: &Target, options: &ImportOptions) -> Result<(), String> {
    let status = target
        .client()
        .status(&target.node)
        .await
        .map_err(|error| with_hint(&error))?;
    let is_selected = |shard: &String| {
        options.shards.is_empty() || options.shards.iter().any(|it| it.to_string() == *shard)
    };
    let mut down = status.members.iter().filter(|it| !it.up);
    let Some(owner) = down.find(|it| it.shard_id.as_ref().is_some_and(is_selected)) else {
        return Ok(());
    };
    let risk = format!(
        "{} is down, and the import would replace the keys that only it has",
        owner.address
    );
    if options.merges {
        return Err(format!("{risk}; start or forget it first"));
    }
    KeyCounter::overwrite(&format!("warning: {risk}"));
    Ok(())
}

/// Warns if `shards` differ from the shards that the cluster reports as having lost data. A
/// mismatch is no error, because the cluster does not notice every loss.
async fn compare_with_losses(target: &Target, shards: &[ShardId]) {
    let named: BTreeSet<String> = shards.iter().map(ToString::to_string).collect();
    if let Ok(lost) = target.client().shards_with_losses(&target.node).await
        && !lost.is_empty()
        && lost != named
    {
        KeyCounter::overwrite(&format!(
            "warning: --shard names {}, but the cluster reports lost data in {}",
            and_list(named),
            and_list(lost)
        ));
    }
}
