//! Runs the cases of `clients/scripted-cases.json`, whose subject is a library's retries, failover
//! and deadlines. Each driver runs them in virtual time, against nodes inside its own process.
//!
//! The nodes of a case are named `a`, `b` and so on. Besides the usual fields, a step expects:
//!
//! | field | value |
//! |---|---|
//! | `requests` | Each request and each failed connection, as `NODE@MS`, separated by spaces |
//! | `ms` | The duration of the call |
//! | `prefer` | Optionally, the `Prefer` header of each request |
//!
//! Times count from the start of the step. They are rounded down to 10 ms, because a library allows
//! a millisecond or two for the bytes of a request, whose number differs among libraries.
//!
//! A driver finds each node under its host in the script's `network`. A node is the text `refuses`
//! or `stalls`, or a list of replies whose last one repeats. A reply is a list of pieces
//! `[PAUSE_MS, TEXT]`, where the text `null` closes the connection. To each outcome, the driver
//! adds `ms`, and `requests` as a list of objects with `host`, `ms` and `prefer`.

use std::collections::BTreeMap;
use std::iter;

use serde::Deserialize;
use serde_json::{Value, json};

use super::{Driver, Mode, Step, assert_none_failed, read_file};

/// An endless reply sends a byte after each such pause.
const ENDLESS_PAUSE_MS: u64 = 100;
/// The number of those bytes, which outlast the deadline of every case.
const ENDLESS_BYTES: usize = 200;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    replies: BTreeMap<String, Reply>,
    cases: Vec<Case>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    name: String,
    nodes: Vec<Node>,
    /// In seconds.
    deadline: f64,
    #[serde(default)]
    prefer_available: bool,
    steps: Vec<Step>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Node {
    /// The names of the replies to its requests, in turn.
    Replies(Vec<String>),
    /// `refuses` if the node refuses connections, or `stalls` if it never completes a handshake.
    Unconnected(String),
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Reply {
    status: u16,
    /// Lines such as `Retry-After: 1`.
    headers: Vec<String>,
    /// A node's JSON without its metadata. If it is absent, the reply is a proxy's page.
    body: Option<Value>,
    /// The pause before the first byte.
    after_ms: u64,
    /// The time over which the bytes of the body are spread.
    body_ms: u64,
    fault: Option<Fault>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Fault {
    HangsUp,
    Silent,
    EndlessHead,
    EndlessBody,
}

type Piece = (u64, Option<String>);

impl Reply {
    fn pieces(&self) -> Vec<Piece> {
        let endless = |start: &str| {
            let rest = iter::repeat_n((ENDLESS_PAUSE_MS, Some("x".to_owned())), ENDLESS_BYTES);
            let first = (self.after_ms, Some(start.to_owned()));
            iter::once(first).chain(rest).collect()
        };
        match self.fault {
            Some(Fault::HangsUp) => vec![(self.after_ms, None)],
            Some(Fault::Silent) => Vec::new(),
            Some(Fault::EndlessHead) => endless("HTTP/1.1 200 OK\r\nX-Padding: "),
            Some(Fault::EndlessBody) => endless("HTTP/1.1 200 OK\r\nContent-Length: 999\r\n\r\n"),
            None => self.response(),
        }
    }

    fn response(&self) -> Vec<Piece> {
        let mut head = vec![format!("HTTP/1.1 {} Status", self.status)];
        head.extend(self.headers.iter().cloned());
        let body = match self.body.clone() {
            Some(mut body) if self.status < 300 => {
                head.push("Causal-Metadata: {}".to_owned());
                body["causal-metadata"] = json!({"stamp": 1, "clocks": {}});
                body.to_string()
            }
            Some(body) => body.to_string(),
            None => "<html>gateway</html>".to_owned(),
        };
        head.push(format!("Content-Length: {}\r\n\r\n", body.len()));
        let head = head.join("\r\n");
        if self.body_ms == 0 {
            return vec![(self.after_ms, Some(head + &body))];
        }
        let due = |bytes: u64| self.body_ms * bytes / body.len() as u64;
        let piece = |(sent, byte): (u64, char)| (due(sent + 1) - due(sent), Some(byte.to_string()));
        let first = (self.after_ms, Some(head));
        iter::once(first)
            .chain((0..).zip(body.chars()).map(piece))
            .collect()
    }
}

/// Returns the name and the host of each possible node. No packet is ever sent to these hosts.
fn hosts() -> impl Iterator<Item = (char, String)> {
    ('a'..='z').zip((1..).map(|number| format!("127.0.0.{number}")))
}

fn script(case: &Case, replies: &BTreeMap<String, Reply>) -> Value {
    let mut urls = Vec::new();
    let mut network = BTreeMap::new();
    for (node, (_, host)) in case.nodes.iter().zip(hosts()) {
        urls.push(format!("http://{host}:1"));
        let behaviour = match node {
            Node::Replies(names) => names.iter().map(|it| json!(replies[it].pieces())).collect(),
            Node::Unconnected(how) => json!(how),
        };
        network.insert(host, behaviour);
    }
    json!({
        "nodes": urls,
        "network": network,
        "deadline": case.deadline,
        "prefer_available": case.prefer_available,
        "access_token": null,
        "files": {},
        "tokens": [],
        "calls": case.steps.iter().map(|step| &step.call).collect::<Vec<_>>(),
    })
}

/// Puts the requests and times of an outcome into the form that the cases have.
fn summarized(outcome: &Value) -> Value {
    let rounded_ms = |it: &Value| it["ms"].as_u64().unwrap() / 10 * 10;
    let describe = |request: &Value| {
        let (name, _) = hosts().find(|(_, host)| request["host"] == *host).unwrap();
        format!("{name}@{}", rounded_ms(request))
    };
    let requests = outcome["requests"].as_array().unwrap();
    let mut summary = outcome.clone();
    summary["ms"] = rounded_ms(outcome).into();
    summary["requests"] = json!(requests.iter().map(describe).collect::<Vec<_>>().join(" "));
    summary["prefer"] = requests.iter().map(|it| it["prefer"].clone()).collect();
    summary
}

fn judge(case: &Case, outcomes: &[Value]) -> Result<(), String> {
    assert_eq!(outcomes.len(), case.steps.len(), "{}", case.name);
    for (number, (step, outcome)) in (1..).zip(case.steps.iter().zip(outcomes)) {
        let verdict = step.check(&summarized(outcome));
        verdict.map_err(|failure| format!("step {number}: {failure}"))?;
    }
    Ok(())
}

/// Runs all cases with one library.
pub(crate) fn assert_all_pass(driver: Driver) {
    let File { replies, cases } = read_file("scripted-cases.json", driver.library);
    let scripts: Vec<Value> = cases.iter().map(|case| script(case, &replies)).collect();
    let outcomes = (driver.run)(Mode::Scripted, &scripts);
    assert_eq!(outcomes.len(), cases.len());
    let runs = cases.iter().zip(&outcomes);
    assert_none_failed(runs.map(|(case, outcomes)| (case.name.as_str(), judge(case, outcomes))));
}
