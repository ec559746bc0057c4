//! `causet batch`: reads writes from standard input, and sends them in one request.

use std::io::Read;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Duration;

use causet_client::{Batch, Error, WriteResult};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::{CHANGED, CommonArgs, REJECTED, json_line, version_json};
use crate::cli::variables::Variables;
use crate::cli::{FAILED, USAGE_ERROR, fail};
use crate::encoding::{self, ZERO_BYTES_ADVICE};
use crate::terminal::{escape, stdin_with_hint};

/// Write and delete several keys in order. A batch is not atomic.
///
/// Standard input has one JSON object for each write. It has "key" and one of "value", "delete":
/// true (optionally with "force"), "increment" (optionally with "id"), "fields", "add" and
/// "remove", and optionally "ttl" and "if-unchanged". A patch may have "expire" and "if-exists",
/// and "expire" alone is a touch. A reader that sees one write also sees those before it. The batch
/// stops at its first failure. The output has the status of each write, and the counter after an
/// increment.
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

Exit codes: 0 all written, 1 failure, 2 bad arguments or input, 4 a key has changed (if-unchanged), \
5 a patch does not fit its key.";

const ONE_CHANGE: &str = r#"needs either "value", or "delete": true, or one of "increment", "fields", "add" and "remove", or "expire""#;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct InputWrite {
    key: String,
    #[serde(default, deserialize_with = "present_even_if_null")]
    value: Option<Box<RawValue>>,
    #[serde(default)]
    delete: bool,
    increment: Option<i64>,
    id: Option<String>,
    fields: Option<Box<RawValue>>,
    add: Option<Vec<String>>,
    remove: Option<Vec<String>>,
    ttl: Option<f64>,
    #[serde(default, deserialize_with = "present_even_if_null")]
    expire: Option<Box<RawValue>>,
    #[serde(default)]
    if_exists: bool,
    force: Option<bool>,
    #[serde(default, deserialize_with = "present_even_if_null")]
    if_unchanged: Option<Box<RawValue>>,
}

impl InputWrite {
    /// True if the write is a touch: it changes no value, and can only set the key's expiry.
    fn is_touch(&self) -> bool {
        let has_set = self.add.is_some() || self.remove.is_some();
        let has_patch = has_set || self.increment.is_some() || self.fields.is_some();
        !has_patch && !self.delete && self.value.is_none()
    }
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

/// Reads the writes from standard input, as either a sequence of JSON objects or one JSON array.
fn read_writes() -> Result<Vec<InputWrite>, Box<dyn std::error::Error>> {
    let mut bytes = Vec::new();
    stdin_with_hint().read_to_end(&mut bytes)?;
    let text = encoding::decode(&bytes)?;
    if text.contains('\0') {
        return Err(format!("standard input has zero bytes; {ZERO_BYTES_ADVICE}").into());
    }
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
    let parse_expire = |json: &RawValue| {
        let seconds: Option<f64> = serde_json::from_str(json.get()).ok()?;
        seconds.map(Duration::try_from_secs_f64).transpose().ok()
    };
    let expire = write.expire.as_deref().map(|json| {
        parse_expire(json).ok_or_else(|| mistake("has an expire that is neither seconds nor null"))
    });
    let mut batch = match (expire.transpose()?, write.is_touch()) {
        (Some(ttl), true) => batch.touch(&write.key, ttl),
        (expire, _) => {
            let batch = add_change(batch, write).ok_or_else(|| mistake(ONE_CHANGE))?;
            expire.into_iter().fold(batch, Batch::expire)
        }
    };
    if write.if_exists {
        batch = batch.if_exists();
    }
    if let Some(force) = write.force {
        batch = batch.force(force);
    }
    match (&write.id, write.increment) {
        (Some(id), Some(_)) => batch = batch.id(id),
        (Some(_), None) => return Err(mistake("has an id, but is no increment")),
        (None, _) => {}
    }
    if let Some(seconds) = write.ttl {
        let ttl = Duration::try_from_secs_f64(seconds);
        batch = batch.ttl(ttl.map_err(|_| mistake("has a ttl that is no number of seconds"))?);
    }
    if let Some(version) = &write.if_unchanged {
        batch = batch.if_unchanged(&version.get().parse()?);
    }
    Ok(batch)
}

/// Adds the put, delete or patch in `write` to `batch`. Returns `None` unless `write` specifies
/// exactly one kind of change.
fn add_change<'a>(batch: Batch<'a>, write: &InputWrite) -> Option<Batch<'a>> {
    let key = &write.key;
    let set = (&write.add, &write.remove);
    Some(
        match (
            &write.value,
            write.delete,
            write.increment,
            &write.fields,
            set,
        ) {
            (Some(value), false, None, None, (None, None)) => batch.put(key, value),
            (None, true, None, None, (None, None)) => batch.delete(key),
            (None, false, Some(amount), None, (None, None)) => batch.increment(key, amount),
            (None, false, None, Some(fields), (None, None)) => batch.update_fields(key, fields),
            (None, false, None, None, (Some(members), None)) => batch.add(key, members),
            (None, false, None, None, (None, Some(members))) => batch.remove(key, members),
            _ => return None,
        },
    )
}

/// Returns the exit code of a batch in which some writes failed. The order of precedence is a
/// node's failure, then a rejected patch, then a failed `if-unchanged` condition.
pub(super) fn exit_code(results: &[WriteResult]) -> u8 {
    let is_rejected = |it: &WriteResult| it.rejection.is_some();
    if results
        .iter()
        .any(|it| it.status >= 500 && !is_rejected(it))
    {
        FAILED
    } else if results.iter().any(is_rejected) {
        REJECTED
    } else {
        CHANGED
    }
}

fn result_line(result: &WriteResult, as_json: bool) -> String {
    #[derive(Serialize)]
    struct Line<'a> {
        key: &'a str,
        status: u16,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<i128>,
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
    let key = &result.key;
    let status = result.status;
    if as_json {
        let version = result.version.as_ref().and_then(version_json);
        return json_line(&Line {
            key,
            status,
            value: result.value,
            version,
            error,
        });
    }
    let remark = error.or_else(|| result.value.map(|counter| counter.to_string()));
    let remark = remark.map(|text| format!(" {}", escape::line(&text)));
    format!(
        "{}\t{status}{}\n",
        escape::key(key),
        remark.unwrap_or_default()
    )
}
