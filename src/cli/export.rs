//! `causet export`: all keys of a running cluster, as lines of JSON.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::Instant;

use awc::http::StatusCode;
use futures::StreamExt;
use serde::Deserialize;

use super::ask::{ANSWER_WITHIN, Standing, read};
use super::node::NodeArgs;
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, wait_for};
use crate::verify::Node;

/// A replica that is catching up is asked again for so long.
const READY_WITHIN: Duration = Duration::from_secs(10);
const ASKED_EVERY: Duration = Duration::from_millis(250);

const RESHARDED: &str =
    "the shards have changed during the export, so keys may be missing; export again";

/// Write all keys of a running cluster to standard output, as lines of JSON.
///
/// Each line is {"key": KEY, "value": VALUE}, and {…, "expires": SECONDS SINCE 1970} if that is not for ever. What a line depends on, of the keys of its shard, is there, too: each shard is written as
/// one replica had it at one moment. Of a cluster with shards others than --node are asked, too. Writes go on meanwhile. `causet import` reads the lines.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    node: NodeArgs,
}

const AFTER: &str = "\
Example:

  causet export --node http://127.0.0.1:8082 > backup.jsonl

Exit codes: 0 all keys were written, 1 some are missing, 2 bad arguments.";

/// 0 once all keys were written.
pub(super) fn run(args: &ExportArgs, variables: &Variables) -> ExitCode {
    let node = match wait_for(args.node.chosen(variables)) {
        Ok(node) => node,
        Err(reason) => return fail(MISUSED, &reason),
    };
    match wait_for(export(&node)) {
        Ok(keys) => {
            say(&format!("{keys} keys written"));
            ExitCode::SUCCESS
        }
        Err(reason) => fail(FAILED, &reason),
    }
}

async fn export(node: &Node) -> Result<u64, String> {
    #[derive(Deserialize)]
    struct Ids {
        #[serde(rename = "shard-ids")]
        ids: Vec<String>,
    }
    #[derive(Deserialize)]
    struct Own {
        #[serde(rename = "node-shard-id")]
        id: Option<String>,
    }
    #[derive(Deserialize)]
    struct Members {
        #[serde(rename = "shard-members")]
        members: Vec<String>,
    }
    let client = client();
    let mut written = Written {
        map: map_of(node).await?,
        ..Written::default()
    };
    let Ids { ids } = read(node, "/shard/ids").await?;
    let Own { id: own } = read(node, "/shard/node-shard-id").await?;
    for id in ids {
        if own.as_ref() == Some(&id) {
            written.take(&client, node).await?;
            continue;
        }
        let Members { members } = read(node, &format!("/shard/members/{id}")).await?;
        let mut failed = format!("shard {id} has no member that is up");
        let before = written.keys;
        for member in members {
            let member: Node = member.parse().map_err(|_| format!("{member} is no node"))?;
            match written.take(&client, &member).await {
                Ok(()) => {
                    failed.clear();
                    break;
                }
                // Lines that were written cannot be taken back.
                Err(error) if written.keys > before || error == RESHARDED => return Err(error),
                Err(error) => {
                    failed = format!(
                        "shard {id} is missing: {error}. Run this where the replicas reach each other, such as in one of their containers"
                    );
                }
            }
        }
        if !failed.is_empty() {
            return Err(failed);
        }
    }
    let Standing { nodes, .. } = read(node, "/shard/status").await?;
    for down in nodes.iter().filter(|node| !node.up) {
        let down = down.socket_address;
        say(&format!(
            "{down} is down: what only it has is not in this export"
        ));
    }
    Ok(written.keys)
}

/// The shard map that this node goes by.
async fn map_of(node: &Node) -> Result<String, String> {
    #[derive(Deserialize)]
    struct Status {
        map: String,
    }
    let Status { map } = read(node, "/shard/status").await?;
    Ok(map)
}

pub(super) fn client() -> awc::Client {
    let connector = awc::Connector::new().timeout(ANSWER_WITHIN).limit(0);
    let client = awc::Client::builder().connector(connector);
    client.disable_timeout().disable_redirects().finish()
}

/// The last line of what a replica sends.
#[derive(Deserialize)]
struct End {
    end: u64,
}

/// What was written so far.
#[derive(Debug, Default)]
struct Written {
    /// Shards add up to all keys only if all are of this one map.
    map: String,
    keys: u64,
    told: Option<Instant>,
}

impl Written {
    async fn check_map(&self, node: &Node) -> Result<(), String> {
        let is_same = map_of(node).await? == self.map;
        is_same.then_some(()).ok_or_else(|| RESHARDED.to_owned())
    }

    /// Writes all keys that this node keeps.
    async fn take(&mut self, client: &awc::Client, node: &Node) -> Result<(), String> {
        self.check_map(node).await?;
        let began = tokio::time::Instant::now();
        let answer = loop {
            let asked = client.get(format!("http://{node}/internal/v1/export"));
            let answer = asked.send().await;
            let answer = answer.map_err(|error| format!("{node} does not answer: {error}"))?;
            match answer.status() {
                StatusCode::OK => break answer,
                StatusCode::SERVICE_UNAVAILABLE if began.elapsed() < READY_WITHIN => {
                    tokio::time::sleep(ASKED_EVERY).await;
                }
                status => return Err(format!("{node} answers {status}")),
            }
        };
        // Its keys are those of a moment between the two checks.
        self.check_map(node).await?;
        let broken = |error: &dyn std::fmt::Display| format!("{node} has broken off: {error}");
        let (mut answer, mut line, mut keys) = (answer, Vec::new(), 0);
        while let Some(bytes) = answer.next().await {
            let bytes = bytes.map_err(|error| broken(&error))?;
            line.extend_from_slice(&bytes);
            // The last line waits: it may be the end.
            let Some(last) = line[..line.len().saturating_sub(1)]
                .iter()
                .rposition(|byte| *byte == b'\n')
            else {
                continue;
            };
            let rest = line.split_off(last + 1);
            let whole = std::mem::replace(&mut line, rest);
            keys += self.write(&whole)?;
        }
        let end = serde_json::from_slice::<End>(&line);
        match end {
            Ok(End { end }) if end == keys => Ok(()),
            _ => Err(broken(&"the end is missing")),
        }
    }

    fn write(&mut self, lines: &[u8]) -> Result<u64, String> {
        let keys = lines.split_inclusive(|byte| *byte == b'\n').count() as u64;
        let mut out = io::stdout().lock();
        let written = out.write_all(lines).and_then(|()| out.flush());
        written.map_err(|error| format!("cannot write to standard output: {error}"))?;
        self.keys += keys;
        progress(&mut self.told, || format!("{} keys", self.keys));
        Ok(keys)
    }
}

/// Says once a second how far it is, if somebody watches.
pub(super) fn progress(told: &mut Option<Instant>, text: impl FnOnce() -> String) {
    let is_due = told.is_none_or(|told| told.elapsed() >= Duration::from_secs(1));
    if is_due && io::stderr().is_terminal() {
        *told = Some(Instant::now());
        let _ = write!(io::stderr(), "\r{} ", text());
    }
}

pub(super) fn say(text: &str) {
    let begin = if io::stderr().is_terminal() { "\r" } else { "" };
    let _ = writeln!(io::stderr(), "{begin}{text}");
}
