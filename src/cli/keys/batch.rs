//! `causet batch`: the writes on standard input, in one request.

use std::io::Read;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Duration;

use causet_client::{Batch, Error, WriteResult};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::{CommonArgs, json_line, version_json};
use crate::cli::variables::Variables;
use crate::cli::{USAGE_ERROR, fail};
use crate::encoding;
use crate::terminal::{escape, stdin_with_hint};

/// Write and delete several keys in order. A batch is not atomic.
///
/// Standard input has one JSON object for each write, with "key" and either "value" or "delete":
/// true, and optionally "ttl" and "if-unchanged". A reader that sees one write also sees those before
/// it. The batch stops at its first failure. The output has the status of each write.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(in crate::cli) struct BatchArgs {
    /// Write the shards in parallel, and go on after a failure; allows 1,000 writes instead of 100
    #[arg(long)]
    unordered: bool,
    /// Wait about a second for this many replicas to have the writes, and warn if fewer do
    #[arg(long, value_name = "COUNT")]
    replicas: Option<NonZeroUsize>,
    #[command(flatten)]
    common: CommonArgs,
}

const AFTER_HELP: &str = "\
Example:

  echo '{\"key\": \"album\", \"value\": [1]} {\"key\": \"draft\", \"delete\": true}' | causet batch

A token needs the grant write on every key.

Exit codes: 0 all written, 1 failure, 2 bad arguments or input, 4 a key has changed (if-unchanged).";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct InputWrite {
    key: String,
    #[serde(default, deserialize_with = "present_even_if_null")]
    value: Option<Box<RawValue>>,
    #[serde(default)]
    delete: bool,
    ttl: Option<f64>,
    #[serde(default, deserialize_with = "present_even_if_null")]
    if_unchanged: Option<Box<RawValue>>,
}

fn present_even_if_null<'de, D: Deserializer<'de>>(
    json: D,
) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(json).map(Some)
}

pub(in crate::cli) fn run(args: &BatchArgs, variables: &Variables) -> ExitCode {
    let writes = match read_writes() {
        Ok(writes) => writes,
        Err(reason) => {
            return fail(
                USAGE_ERROR,
                &format_args!("cannot read the writes: {reason}"),
            );
        }
    };
    args.common.run(variables, async |invocation| {
        let mut batch = writes.iter().try_fold(invocation.session.batch(), add)?;
        if args.unordered {
            batch = batch.unordered();
        }
        if let Some(count) = args.replicas {
            batch = batch.replicas(count.get());
        }
        let outcome = batch.await;
        if let Ok(results) | Err(Error::Incomplete(results)) = &outcome {
            let lines = results.iter().map(|it| result_line(it, args.common.json));
            invocation.print(&lines.collect::<String>())?;
        }
        Ok(outcome.map(drop)?)
    })
}

/// Reads objects one after another, or one array of them.
fn read_writes() -> Result<Vec<InputWrite>, Box<dyn std::error::Error>> {
    let mut bytes = Vec::new();
    stdin_with_hint().read_to_end(&mut bytes)?;
    let text = encoding::decode(&bytes)?;
    let writes: Vec<InputWrite> = if text.trim_start().starts_with('[') {
        serde_json::from_str(&text)?
    } else {
        let objects = serde_json::Deserializer::from_str(&text).into_iter();
        objects.collect::<Result<_, _>>()?
    };
    if writes.is_empty() {
        return Err("standard input has none".into());
    }
    Ok(writes)
}

fn add<'a>(batch: Batch<'a>, write: &InputWrite) -> Result<Batch<'a>, Error> {
    let mistake = |text: &str| Error::Input(format!("the write of {:?} {text}", write.key));
    let mut batch = match (&write.value, write.delete) {
        (Some(value), false) => batch.put(&write.key, value),
        (None, true) => batch.delete(&write.key),
        _ => return Err(mistake("needs either \"value\" or \"delete\": true")),
    };
    if let Some(seconds) = write.ttl {
        let ttl = Duration::try_from_secs_f64(seconds);
        batch = batch.ttl(ttl.map_err(|_| mistake("has a ttl that is no number of seconds"))?);
    }
    if let Some(version) = &write.if_unchanged {
        batch = batch.if_unchanged(&version.get().parse()?);
    }
    Ok(batch)
}

fn result_line(result: &WriteResult, as_json: bool) -> String {
    #[derive(Serialize)]
    struct Line<'a> {
        key: &'a str,
        status: u16,
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<Box<RawValue>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<String>,
    }
    let doubt = if result.is_in_doubt {
        "; the write may have been done"
    } else {
        ""
    };
    let error = result.error.as_ref().map(|text| format!("{text}{doubt}"));
    let (key, status) = (&result.key, result.status);
    if as_json {
        let version = result.version.as_ref().and_then(version_json);
        return json_line(&Line {
            key,
            status,
            version,
            error,
        });
    }
    let error = error.map(|text| format!(" {}", escape::line(&text)));
    format!(
        "{}\t{status}{}\n",
        escape::key(key),
        error.unwrap_or_default()
    )
}
