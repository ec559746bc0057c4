//! `causet usage`: shows the key prefixes and the keys that take the most space.

use std::process::ExitCode;

use super::node_args::NodeArgs;
use super::output::{Colours, Table, Tone};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::core::accounting::usage::{UsageFigures, UsageReport};
use crate::prose::{format_bytes, pluralize};
use crate::terminal::escape;
use crate::terminal::progress::KeyCounter;
use crate::tools::admin::{AdminClient, DEFAULT_TIMEOUT, Endpoint, with_hint};

/// Print keys and bytes by prefix, and the largest keys.
///
/// Both / and : end a level. The figures cover one replica of each shard, and are those that count
/// against --store-max-bytes.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct UsageArgs {
    /// Show the level below this prefix [default: the top level]
    prefix: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
    /// Sum up all but this many prefixes in one row
    #[arg(long, value_name = "NUMBER", default_value_t = 25)]
    limit: usize,
    /// Print JSON instead of tables
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
Example:
  causet usage redis/1/

A token needs the grant read on the prefix.
Exit codes: 0 success, 1 a shard does not respond, 2 bad arguments.";

pub(super) fn run(args: &UsageArgs, variables: &Variables) -> ExitCode {
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let counted = block_on(async {
        let client = AdminClient::pooled(DEFAULT_TIMEOUT, &target.credentials);
        let mut counter = KeyCounter::default();
        client
            .usage(&target.node, prefix, |keys| counter.update(keys))
            .await
    });
    let mut tally = match counted {
        Ok(tally) => tally,
        Err(error) => return fail(FAILED, &with_hint(&error)),
    };
    let hint = if tally.total.keys == 0 && prefix.contains('*') {
        "; a prefix has no wildcards"
    } else {
        ""
    };
    KeyCounter::overwrite(&format!(
        "{} counted{hint}",
        pluralize(tally.total.keys, "key")
    ));
    tally.keep_largest(args.limit);
    let report = UsageReport::from(tally);
    if args.json {
        let json = serde_json::to_string(&report).expect("a report has only string keys");
        return succeed(&(escape::json(&json) + "\n"));
    }
    let colours = Colours::for_stdout(variables);
    let collections = block_on(async {
        let client = AdminClient::pooled(DEFAULT_TIMEOUT, &target.credentials);
        collection_table(&client, &target.node, &report).await
    });
    let mut tables = vec![as_text(&report, colours)];
    tables.extend(collections.map(|it| it.text(colours)));
    succeed(&tables.join("\n"))
}

/// Lists the Redis collections among the largest keys, if there are any.
async fn collection_table(
    client: &AdminClient,
    node: &Endpoint,
    report: &UsageReport,
) -> Option<Table> {
    let mut table = None;
    for size in &report.largest_keys {
        if let Ok(Some(found)) = client.collection_size(node, &size.key).await {
            let row = [
                escape::key(&found.kind),
                found.parts.to_string(),
                escape::key(&size.key),
            ];
            table
                .get_or_insert_with(|| Table::new(&["TYPE", "PARTS", "LARGEST REDIS COLLECTIONS"]))
                .row(row.map(|it| (it, Tone::Plain)).into());
        }
    }
    table
}

fn as_text(report: &UsageReport, colours: Colours) -> String {
    let mut rows: Vec<_> = report
        .prefixes
        .iter()
        .map(|it| (it.prefix.as_str(), it.figures))
        .collect();
    rows.push(("(no further level)", report.direct));
    rows.sort_by_key(|(_, figures)| std::cmp::Reverse(figures.bytes));
    rows.push(("(smaller prefixes)", report.other));
    rows.retain(|(_, figures)| figures.bytes > 0);
    rows.push(("(total)", report.total));
    let mut table = Table::new(&[
        "PREFIX",
        "KEYS",
        "BYTES",
        "SHARE",
        "EXPIRING",
        "EVICTABLE",
        "TOMBSTONES",
    ]);
    for (name, figures) in rows {
        table.row(
            cells(name, figures, report.total.bytes)
                .map(|it| (it, Tone::Plain))
                .into(),
        );
    }
    if report.largest_keys.is_empty() {
        return table.text(colours);
    }
    let mut largest = Table::new(&["BYTES", "LARGEST KEYS"]);
    for size in &report.largest_keys {
        largest.row(
            [format_bytes(size.bytes), escape::key(&size.key)]
                .map(|it| (it, Tone::Plain))
                .into(),
        );
    }
    format!("{}\n{}", table.text(colours), largest.text(colours))
}

fn cells(name: &str, figures: UsageFigures, total_bytes: u64) -> [String; 7] {
    [
        escape::key(name),
        figures.keys.to_string(),
        format_bytes(figures.bytes),
        percent(figures.bytes, total_bytes),
        percent(figures.expiring_bytes, figures.bytes),
        percent(figures.evictable_bytes, figures.bytes),
        percent(figures.tombstone_bytes, figures.bytes),
    ]
}

fn percent(part: u64, whole: u64) -> String {
    format!("{}%", (100 * part + whole / 2) / whole.max(1))
}
