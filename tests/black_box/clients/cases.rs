//! Runs the cases of `clients/cases.json` with each client library, against real replicas behind
//! faulty gateways.
//!
//! This module prepares and judges the cases. A driver for each language only turns a script into
//! calls and reports their outcomes. In every case, a metadata token may leave the session only if
//! a replica has served a request that carried it, or if a token that remains has all its entries.
//!
//! These placeholders stand for credentials, in `access_token`, in `files` and in calls:
//!
//! | placeholder | value |
//! |---|---|
//! | `<all>` | An access token for all keys of the `guarded` replica |
//! | `<read>`, `<write>` | One that only reads, or only writes, its keys that start with `in/` |
//! | `<old>` | The only access token that the `outdated` replica knows |
//! | `<ca>`, `<other ca>` | The certificate of the issuer `trusted` or `other` |
//! | `<certificate>` | The certificate of the case's first node with `tls` |
//! | `<token file>`, `<ca file>` | The path of that file of the case |

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use super::rust_driver;
use super::tls_front::{Authorities, FrontSettings, TlsFront};
use crate::support::credentials::{Authority, Credentials};
use crate::support::files::temp_dir;
use crate::support::full_replica::full_replica;
use crate::support::gateway::{Faults, Gateway};
use crate::support::javascript::node_js;
use crate::support::proxy::Proxy;
use crate::support::python::{python, web_python};
use crate::support::{Cluster, Metadata, Process, Replica, Request, TIMEOUT, slots, until};

/// A case has the deadline 60 s unless it expects to reach it, so a slow machine does not fail it.
const DEADLINE_S: f64 = 60.0;
const RUN_TIMEOUT: Duration = Duration::from_secs(120);

/// One case. `$` in a text becomes a prefix that keeps its keys apart from those of other cases.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// The position in the file, which keeps the case's keys and files apart from others.
    #[serde(skip)]
    index: usize,
    name: String,
    nodes: Vec<Node>,
    /// The JSON text of keys that exist at the start. The session has seen them.
    #[serde(default)]
    stored: BTreeMap<String, String>,
    /// The number of other sessions that the session has merged.
    #[serde(default)]
    merged: usize,
    /// The bytes that are added to each of the session's first tokens.
    #[serde(default)]
    padding: usize,
    deadline: Option<f64>,
    #[serde(default)]
    prefer_available: bool,
    access_token: Option<String>,
    /// The first contents of the session's files `token` and `ca`, if it has them.
    #[serde(default)]
    files: BTreeMap<String, String>,
    steps: Vec<Step>,
    /// The number of writes that the replicas must have applied for the client.
    writes: Option<usize>,
    /// The most bytes that the saved session may have after a step.
    session_max_bytes: Option<usize>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Node {
    #[serde(default)]
    replica: Backend,
    #[serde(default)]
    gateway: Faults,
    /// If present, the client reaches the gateway through TLS.
    tls: Option<FrontSettings>,
}

#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Backend {
    #[default]
    Current,
    /// A replica that lacks the stored keys.
    Lagging,
    /// A replica that responds to a PUT with 507.
    Full,
    /// A node of a cluster with two shards. It lacks the stored keys.
    Sharded,
    /// A replica that requires an access token. It lacks the stored keys, as the next one does.
    Guarded,
    /// A replica with another tokens file.
    Outdated,
    /// A replica that cannot allow patches, because its peer is down.
    Blocked,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Step {
    /// `put`, `put_if_absent`, `put_after_conflict`, `put_to_two`, `get`, `delete`,
    /// `delete_if_absent` or `list`; a key; and a value. Or `write_file`, a path and a text. Or
    /// `in_parallel`, a prefix, and the number of keys to write at once and then to read at once.
    /// Or `put_many`, `put_many_if_absent` or `get_many`, a prefix, and the keys' ends. A batch gives
    /// each key its end as the value. Or `count`, `list_reversed` or `delete_prefix`, and a prefix.
    ///
    /// Or a patch: `update_fields`, `add` or `remove`, a key, and the fields or members; `increment`
    /// or `increment_if_absent`, a key, the amount, and optionally an id. Amounts and counters are
    /// texts, which every driver keeps exact. Or `patch_many`, a prefix, and a list of patches with
    /// the keys' ends; its result has a status and a counter for each.
    call: Vec<Value>,
    /// Fields of the outcome. `error` is a part of the message, or several alternatives with `|`.
    expect: BTreeMap<String, Value>,
}

/// Reads the cases, and replaces each `{"repeat": [TEXT, COUNT]}` by that long text.
fn cases() -> Vec<Case> {
    let cases: Vec<Value> =
        serde_json::from_str(include_str!("../../../clients/cases.json")).unwrap();
    let parse = |(index, case): (usize, Value)| {
        let text = case.to_string().replace('$', &format!("{index}/"));
        let mut case: Value = serde_json::from_str(&text).unwrap();
        expand(&mut case);
        let case = serde_json::from_value(case).unwrap();
        Case { index, ..case }
    };
    cases.into_iter().enumerate().map(parse).collect()
}

fn expand(value: &mut Value) {
    if let Some(repeat) = value.get("repeat") {
        let (text, count): (String, usize) = serde_json::from_value(repeat.clone()).unwrap();
        *value = text.repeat(count).into();
    } else if let Some(members) = value.as_object_mut() {
        members.values_mut().for_each(expand);
    } else if let Some(items) = value.as_array_mut() {
        items.iter_mut().for_each(expand);
    }
}

/// The replicas that all cases share.
struct Backends {
    pair: Cluster,
    full: Replica,
    sharded: Cluster,
    _partition: Proxy,
    guarded: Replica,
    outdated: Replica,
    blocked: Cluster,
    authorities: Authorities,
    /// The values of the placeholders that all cases share.
    placeholders: Vec<(String, String)>,
    credentials: [Credentials; 2],
}

/// The servers between the client and the replicas of one case.
struct Paths {
    urls: Vec<String>,
    gateways: Vec<Gateway>,
    fronts: Vec<TlsFront>,
}

/// Raises the level, which needs every node, before the cases meet faults and compete for time.
fn allow_patches(cluster: &Cluster) {
    let raise = Request::new("PUT", "/level").json(&json!({"level": 2}));
    let is_raised = || cluster[0].request(&raise).status == 200;
    until(TIMEOUT, "the level is raised", is_raised);
}

impl Backends {
    fn start() -> Self {
        let (pair, partition) = Cluster::with_proxy_and_settings(2, &[("key-max-chars", "1024")]);
        let sharded = Cluster::with_settings(4, &[("shard-count", "2")]);
        allow_patches(&pair);
        allow_patches(&sharded);
        let mut blocked = Cluster::start(2);
        blocked[1].kill();
        partition.partition();
        pair.await_views(TIMEOUT, &[1], &[1]);
        blocked.await_views(TIMEOUT, &[0], &[0]);
        let credentials = [Credentials::new(), Credentials::new()];
        let [current, old] = &credentials;
        let authorities = Authorities {
            trusted: Authority::new(),
            other: Authority::new(),
        };
        let placeholders = [
            ("<all>", current.token().to_owned()),
            ("<read>", current.add_token("read", &["--read", "in/"])),
            ("<write>", current.add_token("write", &["--write", "in/"])),
            ("<old>", old.token().to_owned()),
            ("<ca>", authorities.trusted.pem()),
            ("<other ca>", authorities.other.pem()),
        ];
        let start = |it: &Credentials| Replica::builder().settings(&it.token_settings()).start();
        Self {
            guarded: start(current),
            outdated: start(old),
            authorities,
            placeholders: placeholders.map(|(name, it)| (name.to_owned(), it)).into(),
            credentials,
            pair,
            blocked,
            full: full_replica(),
            sharded,
            _partition: partition,
        }
    }

    fn gateway(&self, node: &Node) -> Gateway {
        let replica = match node.replica {
            Backend::Current => &self.pair[0],
            Backend::Lagging => &self.pair[1],
            Backend::Full => &self.full,
            Backend::Sharded => &self.sharded[0],
            Backend::Guarded => &self.guarded,
            Backend::Outdated => &self.outdated,
            Backend::Blocked => &self.blocked[0],
        };
        Gateway::start(replica.client_address(), node.gateway.clone())
    }

    fn paths(&self, case: &Case) -> Paths {
        let gateways: Vec<Gateway> = case.nodes.iter().map(|it| self.gateway(it)).collect();
        let (mut urls, mut fronts) = (Vec::new(), Vec::new());
        for (node, gateway) in case.nodes.iter().zip(&gateways) {
            let mut url = gateway.url();
            if let Some(settings) = node.tls {
                let address = url.trim_start_matches("http://").parse().unwrap();
                let front = TlsFront::start(address, settings, &self.authorities);
                url.clone_from(&front.url);
                fronts.push(front);
            }
            urls.push(url);
        }
        Paths {
            urls,
            gateways,
            fronts,
        }
    }

    /// Prepares the keys and files of the case, and returns its script.
    fn script(&self, case: &Case, paths: &Paths) -> Value {
        let path = |name: &str| self.credentials[0].path(&format!("{}.{name}", case.index));
        let mut values = self.placeholders.clone();
        values.extend(["token", "ca"].map(|name| (format!("<{name} file>"), path(name))));
        let certificate = paths.fronts.first().map(|it| it.certificate_pem.clone());
        values.extend(certificate.map(|pem| ("<certificate>".to_owned(), pem)));
        let fill = |text: &str| {
            let replace =
                |text: String, (name, value): &(String, String)| text.replace(name, value);
            values.iter().fold(text.to_owned(), replace)
        };
        let mut files = BTreeMap::new();
        for (name, text) in &case.files {
            fs::write(path(name), fill(text)).unwrap();
            files.insert(name, path(name));
        }
        let argument = |it: &Value| it.as_str().map_or_else(|| it.clone(), |it| fill(it).into());
        let call = |step: &Step| step.call.iter().map(argument).collect();
        json!({
            "nodes": paths.urls,
            "deadline": case.deadline.unwrap_or(DEADLINE_S),
            "prefer_available": case.prefer_available,
            "access_token": case.access_token.as_deref().map(fill),
            "files": files,
            "tokens": self.prepare(case),
            "calls": case.steps.iter().map(call).collect::<Vec<Value>>(),
        })
    }

    /// Writes the stored keys, and returns the tokens that the session starts with.
    fn prepare(&self, case: &Case) -> Vec<Value> {
        let mut tokens: Vec<Value> = (1..=case.merged)
            .map(|stamp| json!({"stamp": stamp, "clocks": {}}))
            .collect();
        let mut seen = Metadata::none();
        for (key, value) in &case.stored {
            let put = self.pair[0].put(&key.replace('/', "%2F"), value, &seen);
            seen = put.expect_status(201).metadata();
        }
        if !case.stored.is_empty() {
            tokens.insert(case.merged / 2, serde_json::from_str(seen.text()).unwrap());
        }
        for token in tokens.iter_mut().filter(|_| case.padding + case.merged > 0) {
            // A node ignores a shard range without entries, and a client does not merge its token.
            token["clocks"]["x".repeat(case.padding.max(1))] = json!({});
        }
        tokens
    }
}

/// Runs all cases. Those with a short deadline do not compete with the others' large values.
fn assert_all_pass(driver: Driver) {
    slots::HEAVY.take_slot();
    let backends = Backends::start();
    let is_short = |case: &Case| case.deadline.is_some_and(|it| it < DEADLINE_S);
    let (short, long): (Vec<Case>, Vec<Case>) = cases().into_iter().partition(is_short);
    let failures = [short, long].map(|cases| failures(&backends, &cases, driver));
    let failures = failures.concat();
    assert!(failures.is_empty(), "\n{}\n", failures.join("\n"));
}

/// Runs the cases together, and describes those that fail.
fn failures(backends: &Backends, cases: &[Case], driver: Driver) -> Vec<String> {
    let paths: Vec<Paths> = cases.iter().map(|case| backends.paths(case)).collect();
    let script = |at: usize| backends.script(&cases[at], &paths[at]);
    let scripts: Vec<Value> = (0..cases.len()).map(script).collect();
    let outcomes = driver(&scripts);
    (0..cases.len())
        .filter_map(|at| {
            let failure =
                judge(&cases[at], &scripts[at], &outcomes[at], &paths[at].gateways).err()?;
            Some(format!("{}: {failure:.400}", cases[at].name))
        })
        .collect()
}

fn judge(
    case: &Case,
    script: &Value,
    outcomes: &[Value],
    gateways: &[Gateway],
) -> Result<(), String> {
    assert_eq!(outcomes.len(), case.steps.len(), "{}", case.name);
    let mut held = token_set(&script["tokens"]);
    for (number, (step, outcome)) in (1..).zip(case.steps.iter().zip(outcomes)) {
        check(step, outcome).map_err(|failure| format!("step {number}: {failure}"))?;
        let kept = token_set(&outcome["session"]);
        let is_delivered = |token: &&String| {
            let mut logs = gateways.iter().map(Gateway::log);
            logs.any(|log| log.delivered.contains(*token))
        };
        let is_merged = |token: &String| kept.iter().any(|it| covers(it, token));
        let mut gone = held.difference(&kept);
        if let Some(lost) = gone.find(|token| !is_delivered(token) && !is_merged(token)) {
            return Err(format!("step {number} lost the token {lost}"));
        }
        let bytes = outcome["session"].to_string().len();
        if case.session_max_bytes.is_some_and(|max| bytes > max) {
            return Err(format!("step {number} left a session of {bytes} bytes"));
        }
        held = kept;
    }
    let writes: usize = gateways.iter().map(|gateway| gateway.log().writes).sum();
    match case.writes {
        Some(expected) if writes != expected => Err(format!("{writes} writes were applied")),
        _ => Ok(()),
    }
}

fn check(step: &Step, outcome: &Value) -> Result<(), String> {
    let error = outcome["error"].as_str();
    if let Some(error) = error.filter(|_| !step.expect.contains_key("error")) {
        return Err(error.to_owned());
    }
    for (field, expected) in &step.expect {
        let matches = match (field.as_str(), expected.as_str(), error) {
            ("error", Some(parts), Some(error)) => parts.split('|').any(|it| error.contains(it)),
            _ => outcome.get(field) == Some(expected),
        };
        if !matches {
            return Err(format!("{field} is {}, not {expected}", outcome[field]));
        }
    }
    Ok(())
}

/// True if `token` has each number of `other`, or a higher one.
fn covers(token: &str, other: &str) -> bool {
    fn has_all(own: &Value, other: &Value) -> bool {
        match other.as_object() {
            Some(members) => members.iter().all(|(name, it)| has_all(&own[name], it)),
            None => own.as_u64() >= other.as_u64(),
        }
    }
    let [token, other] = [token, other].map(|it| serde_json::from_str(it).unwrap());
    has_all(&token, &other)
}

fn token_set(tokens: &Value) -> BTreeSet<String> {
    let tokens = tokens.as_array().expect("a list of tokens");
    tokens.iter().map(Value::to_string).collect()
}

#[test]
fn the_rust_client_passes_the_shared_cases() {
    assert_all_pass(rust_driver::run_all);
}

#[test]
fn the_python_client_passes_the_shared_cases() {
    if python().is_some() {
        assert_all_pass(run_in_python);
    }
}

#[test]
fn the_asyncio_client_passes_the_shared_cases() {
    if web_python().is_some() {
        assert_all_pass(run_in_asyncio);
    }
}

#[test]
fn the_javascript_client_passes_the_shared_cases() {
    if node_js().is_some() {
        assert_all_pass(run_in_javascript);
    }
}

/// Runs scripts with one client library, and returns the outcomes of each.
pub(super) type Driver = fn(&[Value]) -> Vec<Vec<Value>>;

/// Returns the name and driver of each library that this machine can run.
pub(super) fn drivers() -> Vec<(&'static str, Driver)> {
    let mut drivers: Vec<(_, Driver)> = vec![("Rust", rust_driver::run_all)];
    drivers.extend(python().map(|_| ("Python", run_in_python as Driver)));
    drivers.extend(node_js().map(|_| ("JavaScript", run_in_javascript as Driver)));
    drivers
}

fn run_in_javascript(scripts: &[Value]) -> Vec<Vec<Value>> {
    run_driver(node_js().unwrap(), "tests/driver.js", scripts)
}

fn run_in_python(scripts: &[Value]) -> Vec<Vec<Value>> {
    run_driver(python().unwrap(), "tests/driver.py", scripts)
}

fn run_in_asyncio(scripts: &[Value]) -> Vec<Vec<Value>> {
    run_driver(web_python().unwrap(), "tests/driver_aio.py", scripts)
}

/// Runs a program that takes a file of scripts, and returns the outcomes of each.
fn run_driver(mut interpreter: Command, program: &str, scripts: &[Value]) -> Vec<Vec<Value>> {
    let directory = temp_dir();
    let file = directory.path().join("scripts.json");
    fs::write(&file, serde_json::to_vec(scripts).unwrap()).unwrap();
    interpreter.arg(program).arg(file);
    let output = Process::spawn(interpreter).finish_within(RUN_TIMEOUT);
    serde_json::from_str(&output.expect_code(0).stdout).unwrap()
}
