//! `causet hot-keys`: lists the Redis keys that clients use most.

use std::collections::BTreeMap;
use std::process::ExitCode;

use futures::future::join_all;
use serde_json::json;

use super::node_args::NodeArgs;
use super::output::{Colours, Table, Tone};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::core::redis::hot_keys::{HotKeys, SAMPLE_MAX_MS};
use crate::prose::pluralize;
use crate::terminal::{eprint_line, escape};
use crate::tools::admin::{Target, with_hint};

/// Print the Redis keys that clients use most, with their rates.
///
/// Each node counts its own clients' commands for a few seconds, and does no such work otherwise. A
/// script counts for the keys that it declares.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct HotKeysArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// How long to count
    #[arg(long, value_name = "NUMBER", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=SAMPLE_MAX_MS / 1_000))]
    seconds: u64,
    /// The most keys to print
    #[arg(long, value_name = "NUMBER", default_value_t = 20)]
    limit: usize,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
Example:
  causet hot-keys --seconds 10

A token needs the grant monitor, and sees only the keys that it may read.
Exit codes: 0 success, 1 no node with a Redis port responds or all keys are hidden, 2 bad arguments.";

pub(super) fn run(args: &HotKeysArgs, variables: &Variables) -> ExitCode {
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let mut sum = match block_on(sample(&target, args.seconds)) {
        Ok(reports) => add_up(reports),
        Err(reason) => return fail(FAILED, &reason),
    };
    if sum.hidden > 0 {
        let warning = "some keys are hidden, because the token lacks the grant read on them";
        if sum.keys.is_empty() {
            return fail(FAILED, &warning);
        }
        eprint_line(&format!("warning: {warning}"));
    }
    sum.keys.truncate(args.limit);
    #[expect(clippy::cast_precision_loss, reason = "the counts are far below 2^52")]
    let ratio = |count: u64, of: u64| count as f64 / of as f64;
    let rate = |count| ratio(count, args.seconds);
    if args.json {
        let keys = sum
            .keys
            .iter()
            .map(|(key, count)| json!({ "key": key, "per-second": rate(*count) }));
        let report = json!({ "per-second": rate(sum.uses), "keys": keys.collect::<Vec<_>>() });
        return succeed(&(escape::json(&report.to_string()) + "\n"));
    }
    let mut table = Table::new(&["PER SECOND", "SHARE", "KEY"]);
    let rows = sum
        .keys
        .iter()
        .map(|(key, count)| (escape::key(key), *count));
    for (name, count) in rows.chain([("(all keys)".to_owned(), sum.uses)]) {
        let share = 100.0 * ratio(count, sum.uses.max(1));
        let cells = [format!("{:.1}", rate(count)), format!("{share:.1}%"), name];
        table.row(cells.map(|it| (it, Tone::Plain)).into());
    }
    succeed(&table.text(Colours::for_stdout(variables)))
}

/// Has all nodes count at once, and warns of each that does not respond.
async fn sample(target: &Target, seconds: u64) -> Result<Vec<HotKeys>, String> {
    let client = target.client();
    let view = client
        .view(&target.node)
        .await
        .map_err(|it| with_hint(&it))?;
    // A node that runs alone may not know the address at which its clients reach it.
    let nodes = match view[..] {
        [_] => vec![target.node.clone()],
        _ => view.iter().map(|it| target.node.of_member(*it)).collect(),
    };
    let [count, time] =
        [(nodes.len() as u64, "node"), (seconds, "second")].map(|it| pluralize(it.0, it.1));
    eprint_line(&format!("counting at {count} for {time}"));
    let mut reports = Vec::new();
    for result in join_all(nodes.iter().map(|it| client.hot_keys(it, 1_000 * seconds))).await {
        match result {
            Ok(report) => reports.extend(report),
            Err(error) => eprint_line(&format!("warning: a node's clients are left out: {error}")),
        }
    }
    if reports.is_empty() {
        return Err("no node with a Redis port has responded".to_owned());
    }
    Ok(reports)
}

fn add_up(reports: Vec<HotKeys>) -> HotKeys {
    let mut sum = HotKeys::default();
    let mut counts = BTreeMap::<_, u64>::new();
    for report in reports {
        sum.uses += report.uses;
        sum.hidden += report.hidden;
        for (key, count) in report.keys {
            *counts.entry(key).or_default() += count;
        }
    }
    sum.keys.extend(counts);
    sum.keys.sort_by_key(|it| std::cmp::Reverse(it.1));
    sum
}
