//! Runs the cases of `clients/cases.json`, against real replicas behind faulty gateways.
//!
//! No case depends on how much happens before a deadline, and the libraries wait for a silent node
//! until then. In every case, a metadata token may leave the session only if a replica has served
//! a request that carried it, or if a token that remains has all its entries.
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

use serde::Deserialize;
use serde_json::{Value, json};

use super::tls_front::{Authorities, FrontSettings, TlsFront};
use super::{Driver, Mode, Step, assert_none_failed, read_file};
use crate::support::credentials::{Authority, Credentials};
use crate::support::full_replica::full_replica;
use crate::support::gateway::{Faults, Gateway};
use crate::support::proxy::Proxy;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, slots, timeouts};

/// The deadline of a case that does not expect to reach it. A call may need dozens of requests,
/// while it shares its thread with other cases.
const DEADLINE_S: f64 = 480.0;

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
    /// A case may set a short deadline only if its outcome is the same at any speed.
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
}

fn cases(library: &str) -> Vec<Case> {
    let cases: Vec<Value> = read_file("cases.json", library);
    let parse = |(index, case): (usize, Value)| {
        let text = case.to_string().replace('$', &format!("{index}/"));
        let case = serde_json::from_str(&text).unwrap();
        Case { index, ..case }
    };
    cases.into_iter().enumerate().map(parse).collect()
}

/// The replicas that all cases share.
struct Backends {
    pair: Cluster,
    full: Replica,
    sharded: Cluster,
    _partition: Proxy,
    guarded: Replica,
    outdated: Replica,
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

impl Backends {
    fn start() -> Self {
        let sharded = Cluster::with_settings(4, &[("shard-count", "2")]);
        // Only the nodes that start from here on need to notice a partition.
        timeouts::detect_silence();
        let (pair, partition) = Cluster::with_proxy_and_settings(2, &[("key-max-chars", "1024")]);
        partition.partition();
        pair.await_views(TIMEOUT, &[1], &[1]);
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
        };
        Gateway::start(replica.client_address(), node.gateway.clone())
    }

    fn paths(&self, case: &Case) -> Paths {
        let gateways: Vec<Gateway> = case.nodes.iter().map(|it| self.gateway(it)).collect();
        let mut urls = Vec::new();
        let mut fronts = Vec::new();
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

/// Runs all cases with one library.
pub(crate) fn assert_all_pass(driver: Driver) {
    slots::HEAVY.take_slot();
    let backends = Backends::start();
    let cases = cases(driver.library);
    let paths: Vec<Paths> = cases.iter().map(|case| backends.paths(case)).collect();
    let script = |case: &Case| backends.script(case, &paths[case.index]);
    let scripts: Vec<Value> = cases.iter().map(script).collect();
    let outcomes = (driver.run)(Mode::Patient, &scripts);
    assert_none_failed(cases.iter().map(|case| {
        let at = case.index;
        let verdict = judge(case, &scripts[at], &outcomes[at], &paths[at].gateways);
        (case.name.as_str(), verdict)
    }));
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
        step.check(outcome)
            .map_err(|failure| format!("step {number}: {failure}"))?;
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
