//! `causet import`: writes JSON lines into a running cluster, one PUT for each line.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use awc::http::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::node_args::{NodeArgs, with_hint};
use super::output::stdin_with_hint;
use super::progress::KeyCounter;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail};
use crate::admin_client::{AdminClient, DEFAULT_TIMEOUT, Endpoint, KeyRequest, KeyResponse};
use crate::core::id::Key;
use crate::time::{SystemClock, WallClock};

/// The maximum number of PUTs in flight.
const CONCURRENCY: usize = 32;
/// How long the import retries a line that the cluster cannot accept yet. Then the import stops.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum number of invalid lines that the import reports individually. It counts the rest.
const REPORTED_REFUSALS_MAX: u64 = 10;

/// Write the output of `causet export` into a running cluster.
///
/// Each line is {"key": KEY, "value": VALUE}, with an optional "expires" in seconds since 1970.
/// Other fields are ignored. Existing keys are overwritten. It is safe to repeat an interrupted
/// import: the same lines produce the same keys.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// The file to read [default: standard input]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

const AFTER_HELP: &str = "\
Example:

  causet import --node http://127.0.0.1:8082 backup.jsonl

Exit codes: 0 all lines were written, 1 some were not, 2 bad arguments.";

/// The number of lines with each outcome.
#[derive(Debug, Default)]
struct Totals {
    created: u64,
    replaced: u64,
    refused: u64,
    expired: u64,
}

impl Totals {
    fn all(&self) -> u64 {
        self.created + self.replaced + self.refused + self.expired
    }

    /// Adds the outcome of line `number` to the totals. Returns an error if the import must stop.
    fn record(&mut self, number: u64, outcome: LineOutcome) -> Result<(), String> {
        match outcome {
            LineOutcome::Created => self.created += 1,
            LineOutcome::Replaced => self.replaced += 1,
            LineOutcome::Expired => self.expired += 1,
            LineOutcome::Refused(reason) => {
                self.refused += 1;
                if self.refused <= REPORTED_REFUSALS_MAX {
                    KeyCounter::overwrite(&format!("line {number}: {reason}"));
                }
            }
            LineOutcome::Failed(reason) => {
                return Err(format!(
                    "line {number}: {reason}; fix that, then import again"
                ));
            }
        }
        Ok(())
    }
}

/// The outcome of importing one line.
enum LineOutcome {
    Created,
    Replaced,
    /// The key has already expired. Nothing was written.
    Expired,
    /// The line is invalid, so no replica would accept it. The import continues.
    Refused(String),
    /// The cluster did not accept the line before the retries ran out. The import stops.
    Failed(String),
}

pub(super) fn run(args: &ImportArgs, variables: &Variables) -> ExitCode {
    let node = match block_on(args.node.choose(variables)) {
        Ok(node) => node,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let mut totals = Totals::default();
    let lines: Box<dyn BufRead + Send> = match &args.file {
        None => Box::new(BufReader::new(stdin_with_hint())),
        Some(path) => match File::open(path) {
            Ok(file) => Box::new(BufReader::new(file)),
            Err(error) => return fail(USAGE_ERROR, &format_args!("{}: {error}", path.display())),
        },
    };
    let result = block_on(import(&node, lines, &mut totals));
    let Totals {
        created,
        replaced,
        refused,
        expired,
    } = &totals;
    let expired = match expired {
        0 => String::new(),
        expired => format!(", {expired} had expired"),
    };
    KeyCounter::overwrite(&format!(
        "{created} keys created, {replaced} replaced, {refused} lines refused{expired}"
    ));
    match result {
        Err(reason) => fail(FAILED, &reason),
        Ok(()) if totals.all() == 0 => fail(FAILED, &"the input has no lines"),
        Ok(()) if *refused > 0 => fail(FAILED, &"not all lines were written"),
        Ok(()) => ExitCode::SUCCESS,
    }
}

/// Returns a channel that yields the lines of `input`, numbered from 1. A separate thread reads
/// them, because reading blocks.
fn read_in_background(input: Box<dyn BufRead + Send>) -> mpsc::Receiver<(u64, io::Result<String>)> {
    let (sender, lines) = mpsc::channel(CONCURRENCY);
    std::thread::spawn(move || {
        for numbered in (1..).zip(input.lines()) {
            if sender.blocking_send(numbered).is_err() {
                break;
            }
        }
    });
    lines
}

async fn import(
    node: &Endpoint,
    input: Box<dyn BufRead + Send>,
    totals: &mut Totals,
) -> Result<(), String> {
    // Without this check, a wrong address would only be reported after all retries.
    let check = AdminClient::new().check_is_replica(node).await;
    check.map_err(with_hint)?;
    let client = AdminClient::pooled(DEFAULT_TIMEOUT).without_timeout();
    let mut lines = read_in_background(input);
    let (sender, mut outcomes) = mpsc::unbounded_channel();
    let mut counter = KeyCounter::default();
    let (mut in_flight, mut is_at_end) = (0, false);
    while !is_at_end || in_flight > 0 {
        tokio::select! {
            biased;
            Some((number, outcome)) = outcomes.recv() => {
                in_flight -= 1;
                totals.record(number, outcome)?;
                counter.update(totals.created + totals.replaced);
            }
            line = lines.recv(), if !is_at_end && in_flight < CONCURRENCY => match line {
                None => is_at_end = true,
                Some((number, Err(error))) => {
                    return Err(format!("cannot read the input after line {}: {error}", number - 1));
                }
                Some((_, Ok(line))) if line.trim().is_empty() => {}
                Some((number, Ok(line))) => {
                    in_flight += 1;
                    let (client, node, sender) = (client.clone(), node.clone(), sender.clone());
                    actix_rt::spawn(async move {
                        let _ = sender.send((number, import_line(&client, &node, &line).await));
                    });
                }
            },
        }
    }
    Ok(())
}

async fn import_line(client: &AdminClient, node: &Endpoint, line: &str) -> LineOutcome {
    #[derive(Deserialize)]
    #[serde(expecting = "an object with a key and a value")]
    struct Entry<'a> {
        key: String,
        #[serde(borrow)]
        value: &'a RawValue,
        /// The expiry time, in seconds since the Unix epoch.
        expires: Option<f64>,
    }
    // Files saved on Windows may start with a byte order mark.
    let Entry {
        key,
        value,
        expires,
    } = match serde_json::from_str(line.trim_start_matches('\u{feff}')) {
        Ok(entry) => entry,
        Err(error) => {
            let error = error
                .to_string()
                .replace(" at line 1 column ", " at character ");
            return LineOutcome::Refused(format!("expected {{\"key\": …, \"value\": …}}: {error}"));
        }
    };
    if Key::new(&key).is_none() {
        return LineOutcome::Refused(format!("a key has 1 to {} characters", Key::MAX_CHARS));
    }
    let now_s = Duration::from_millis(SystemClock.now_ms()).as_secs_f64();
    let ttl_s = expires.map(|expires| expires - now_s);
    if ttl_s.is_some_and(|ttl_s| ttl_s <= 0.0) {
        return LineOutcome::Expired;
    }
    let request = KeyRequest {
        value: Some(value.get()),
        ttl_s,
        metadata: None,
        ..KeyRequest::new(Method::PUT, &key)
    };
    put_with_retries(client, node, &request).await
}

async fn put_with_retries(
    client: &AdminClient,
    node: &Endpoint,
    request: &KeyRequest<'_>,
) -> LineOutcome {
    let start = Instant::now();
    loop {
        let reason = match client.send_key_request(node, request).await {
            Err(error) => format!("no response from {node}: {error}"),
            Ok(KeyResponse { http, .. }) => {
                let error = || http.error_text().unwrap_or_default();
                match http.status {
                    201 => return LineOutcome::Created,
                    200 => return LineOutcome::Replaced,
                    400 | 413 => return LineOutcome::Refused(error()),
                    status => format!("{node} returned {status} {}", error()),
                }
            }
        };
        if start.elapsed() > RETRY_TIMEOUT {
            return LineOutcome::Failed(reason);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
