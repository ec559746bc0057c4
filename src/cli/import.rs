//! `causet import`: writes lines of JSON into a running cluster.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use tokio::time::Instant;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use tokio::sync::mpsc;

use super::ask::read;
use super::export::{client, progress, say};
use super::node::NodeArgs;
use super::output::typed_or_piped;
use super::variables::Variables;
use super::{FAILED, MISUSED, fail, wait_for};
use crate::core::id::Key;
use crate::time::{SystemClock, WallClock};
use crate::verify::Node;

/// Requests on their way at once.
const AT_ONCE: usize = 32;
/// For so long a line is tried again while the cluster cannot take it.
const TRIED_FOR: Duration = Duration::from_secs(30);
const TRIED_EVERY: Duration = Duration::from_millis(200);
/// Refused lines that are named.
const NAMED: u64 = 10;

/// Write the lines of `causet export` into a running cluster.
///
/// Each line is {"key": KEY, "value": VALUE}, and {…, "expires": SECONDS SINCE 1970} if that is not for ever; other members are ignored. A key that exists gets the value of its line. What has begun can be
/// begun again: the same lines lead to the same keys.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Where the lines are [default: standard input]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
}

const AFTER: &str = "\
Example:

  causet import --node http://127.0.0.1:8082 backup.jsonl

Exit codes: 0 all lines were written, 1 some were not, 2 bad arguments.";

/// What became of the lines.
#[derive(Debug, Default)]
struct Done {
    created: u64,
    replaced: u64,
    refused: u64,
    expired: u64,
}

impl Done {
    fn all(&self) -> u64 {
        self.created + self.replaced + self.refused + self.expired
    }
}

/// What became of one.
enum Line {
    Created,
    Replaced,
    /// Its time is over, and nothing was written.
    Expired,
    /// It cannot be written, whoever is asked.
    Refused(String),
    /// The cluster does not take it.
    Failed(String),
}

/// 0 once all lines were written.
pub(super) fn run(args: &ImportArgs, variables: &Variables) -> ExitCode {
    let node = match wait_for(args.node.chosen(variables)) {
        Ok(node) => node,
        Err(reason) => return fail(MISUSED, &reason),
    };
    let mut done = Done::default();
    let lines: Box<dyn BufRead + Send> = match &args.file {
        None => Box::new(BufReader::new(typed_or_piped())),
        Some(path) => match File::open(path) {
            Ok(file) => Box::new(BufReader::new(file)),
            Err(error) => return fail(MISUSED, &format_args!("{}: {error}", path.display())),
        },
    };
    let ended = wait_for(import(&node, lines, &mut done));
    let Done {
        created,
        replaced,
        refused,
        expired,
    } = &done;
    let expired = match expired {
        0 => String::new(),
        expired => format!(", {expired} had expired"),
    };
    say(&format!(
        "{created} keys created, {replaced} replaced, {refused} lines refused{expired}"
    ));
    match ended {
        Err(reason) => fail(FAILED, &reason),
        Ok(()) if done.all() == 0 => fail(FAILED, &"there are no lines"),
        Ok(()) if *refused > 0 => fail(FAILED, &"not all lines were written"),
        Ok(()) => ExitCode::SUCCESS,
    }
}

async fn import(node: &Node, from: Box<dyn BufRead + Send>, done: &mut Done) -> Result<(), String> {
    // Else it would take long to find out that nobody answers.
    let IgnoredAny = read(node, "/health").await?;
    let (lines, mut read) = mpsc::channel::<(u64, io::Result<String>)>(AT_ONCE);
    // Reading blocks.
    std::thread::spawn(move || {
        for (number, line) in (1..).zip(from.lines()) {
            if lines.blocking_send((number, line)).is_err() {
                break;
            }
        }
    });
    let (ended, mut results) = mpsc::unbounded_channel();
    let (client, mut under_way, mut told) = (client(), 0, None);
    let mut is_read = false;
    while !is_read || under_way > 0 {
        tokio::select! {
            biased;
            Some((number, line)) = results.recv() => {
                under_way -= 1;
                match line {
                    Line::Created => done.created += 1,
                    Line::Replaced => done.replaced += 1,
                    Line::Expired => done.expired += 1,
                    Line::Refused(why) => {
                        done.refused += 1;
                        if done.refused <= NAMED {
                            say(&format!("line {number}: {why}"));
                        }
                    }
                    Line::Failed(why) => {
                        return Err(format!("line {number}: {why}; begin again when that is mended"));
                    }
                }
                progress(&mut told, || format!("{} keys", done.created + done.replaced));
            }
            line = read.recv(), if !is_read && under_way < AT_ONCE => match line {
                None => is_read = true,
                Some((number, Err(error))) => {
                    return Err(format!("what comes after line {} cannot be read: {error}", number - 1));
                }
                Some((_, Ok(line))) if line.trim().is_empty() => {}
                Some((number, Ok(line))) => {
                    under_way += 1;
                    let (client, node, ended) = (client.clone(), node.clone(), ended.clone());
                    actix_rt::spawn(async move {
                        let _ = ended.send((number, write(&client, &node, &line).await));
                    });
                }
            },
        }
    }
    Ok(())
}

async fn write(client: &awc::Client, node: &Node, line: &str) -> Line {
    #[derive(Deserialize)]
    #[serde(expecting = "an object with a key and a value")]
    struct Entry<'a> {
        key: String,
        #[serde(borrow)]
        value: &'a RawValue,
        /// In seconds since 1970.
        expires: Option<f64>,
    }
    #[derive(Deserialize)]
    struct Problem {
        error: String,
    }
    // Windows saves files so.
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
            return Line::Refused(format!("expected {{\"key\": …, \"value\": …}}: {error}"));
        }
    };
    if Key::new(&key).is_none() {
        return Line::Refused(format!("a key has 1 to {} characters", Key::MAX_CHARS));
    }
    let key = utf8_percent_encode(&key, NON_ALPHANUMERIC);
    let url = format!("http://{node}/kvs/{key}");
    let body = match expires {
        None => format!(r#"{{"value":{value}}}"#),
        Some(end) => {
            let left = end - Duration::from_millis(SystemClock.now_ms()).as_secs_f64();
            if left <= 0.0 {
                return Line::Expired;
            }
            format!(r#"{{"value":{value},"ttl":{left}}}"#)
        }
    };
    let began = Instant::now();
    loop {
        let asked = client.put(&url).content_type("application/json");
        let why = match asked.send_body(body.clone()).await {
            Err(error) => format!("{node} does not answer: {error}"),
            Ok(mut answer) => {
                let problem = answer.json::<Problem>().await;
                let problem = problem.map_or_else(|_| String::new(), |problem| problem.error);
                match answer.status().as_u16() {
                    201 => return Line::Created,
                    200 => return Line::Replaced,
                    400 | 413 => return Line::Refused(problem),
                    status => format!("{node} answers {status} {problem}"),
                }
            }
        };
        if began.elapsed() > TRIED_FOR {
            return Line::Failed(why);
        }
        tokio::time::sleep(TRIED_EVERY).await;
    }
}
