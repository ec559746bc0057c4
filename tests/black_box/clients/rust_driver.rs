//! Runs the scripts of the shared cases with the Rust client. `clients/python/tests/driver.py` does
//! the same with the Python client.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{fs, thread};

use causet_client::{Batch, Error, Fate, Rejection, Session, SessionBuilder, Version};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

use super::scripted_network::ScriptedNetwork;
use crate::support::client_cases::Mode;
use crate::support::rust_library::patient;

/// The number of scripts that run at once. Most only wait, but all of them together would time out
/// on a busy machine.
const CONCURRENCY: usize = 20;

pub(super) fn run_all(mode: Mode, scripts: &[Value]) -> Vec<Vec<Value>> {
    let next = AtomicUsize::new(0);
    let run_next = || {
        let index = next.fetch_add(1, Ordering::Relaxed);
        let script = scripts.get(index)?;
        let mut runtime = Builder::new_current_thread();
        runtime.enable_all().start_paused(mode == Mode::Scripted);
        let runtime = runtime.build().expect("a runtime");
        Some((index, runtime.block_on(run(mode, script))))
    };
    let outcomes: BTreeMap<_, _> = thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| std::iter::from_fn(run_next).collect::<Vec<_>>());
        let threads: Vec<_> = (0..CONCURRENCY).map(spawn).collect();
        threads
            .into_iter()
            .flat_map(|it| it.join().unwrap())
            .collect()
    });
    outcomes.into_values().collect()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}

async fn run(mode: Mode, script: &Value) -> Vec<Value> {
    let builder = Session::builder(items(&script["nodes"]).filter_map(Value::as_str));
    let session = match mode {
        Mode::Unchanged => start(builder, script),
        Mode::Patient => start(patient(builder), script),
        Mode::Scripted => return run_scripted(builder, script).await,
    };
    let mut outcomes = Vec::new();
    for call in items(&script["calls"]) {
        outcomes.push(outcome(&session, call).await);
    }
    outcomes
}

async fn run_scripted(builder: SessionBuilder, script: &Value) -> Vec<Value> {
    let network = ScriptedNetwork::new(&script["network"]);
    let session = start(network.attach(builder), script);
    let mut outcomes = Vec::new();
    for call in items(&script["calls"]) {
        let began = Instant::now();
        let mut outcome = outcome(&session, call).await;
        outcome["ms"] = json!(began.elapsed().as_millis());
        outcome["requests"] = network.take_requests(began);
        outcomes.push(outcome);
    }
    outcomes
}

fn start(mut builder: SessionBuilder, script: &Value) -> Session {
    if let Some(text) = script["access_token"].as_str() {
        builder = builder.token(text);
    }
    if let Some(path) = script["files"]["token"].as_str() {
        builder = builder.token_file(path);
    }
    if let Some(path) = script["files"]["ca"].as_str() {
        builder = builder.ca_file(path);
    }
    let session = builder.build().unwrap();
    let deadline = Duration::from_secs_f64(script["deadline"].as_f64().unwrap());
    let session = session.with_deadline(deadline);
    let session = session.prefer_available(script["prefer_available"] == true);
    for token in items(&script["tokens"]) {
        let other = session.another();
        other.restore(&token.to_string()).unwrap();
        session.merge(&other);
    }
    session
}

async fn outcome(session: &Session, call: &Value) -> Value {
    let mut outcome = match execute(session, call).await {
        Ok(result) => json!({"result": result, "missing": session.report().missing.is_some()}),
        Err(error) => failure(&error),
    };
    outcome["session"] = serde_json::from_str(&session.save()).unwrap();
    outcome
}

async fn execute(session: &Session, call: &Value) -> Result<Value, Error> {
    let key = call[1].as_str().unwrap();
    let value = &call[2];
    let absent = Version::absent();
    let ends = || value.as_array().unwrap().iter().filter_map(Value::as_str);
    Ok(match call[0].as_str().unwrap() {
        "get" => json!(session.get::<Value>(key).await?.map(|entry| entry.value)),
        "put" => json!(session.put(key, value).await.map(drop)?),
        "put_if_absent" => json!(
            session
                .put(key, value)
                .if_unchanged(&absent)
                .await
                .map(drop)?
        ),
        "get_ttl" => json!(
            session
                .get::<Value>(key)
                .await?
                .map(|it| hours(it.expires_in))
        ),
        "touch" => json!(
            session
                .touch(key, seconds(value))
                .await?
                .map(|it| hours(it.expires_in))
        ),
        "delete" => json!(match value.as_bool() {
            Some(force) => session.delete(key).force(force).await?,
            None => session.delete(key).await?,
        }),
        "delete_if_absent" => json!(session.delete(key).if_unchanged(&absent).await?),
        "list" => list(session, key).await?,
        "put_after_conflict" => put_after_conflict(session, key, value).await?,
        "put_to_two" => json!(session.put(key, value).replicas(2).await?.1),
        "in_parallel" => json!(in_parallel(session, key, value.as_u64().unwrap()).await?),
        name @ ("put_many" | "put_many_if_absent") => {
            let mut batch = session.batch();
            for end in ends() {
                batch = batch.put(&format!("{key}{end}"), end);
                if name == "put_many_if_absent" {
                    batch = batch.if_unchanged(&absent);
                }
            }
            batch.await?.iter().map(|it| it.status).collect()
        }
        "get_many" => {
            let entries = session.get_many::<Value>(ends().map(|end| format!("{key}{end}")));
            entries
                .await?
                .into_iter()
                .map(|it| it.map(|it| it.value))
                .collect()
        }
        "count" => json!(session.count(key).await?),
        "list_reversed" => {
            let mut keys = session.list(key).reversed();
            let mut listed = Vec::new();
            while let Some(key) = keys.next().await? {
                listed.push(key);
            }
            json!(listed)
        }
        "delete_prefix" => json!(match value.as_bool() {
            Some(force) => session.delete_prefix_with_force(key, force, |_| {}).await?,
            None => session.delete_prefix(key, |_| {}).await?,
        }),
        "write_file" => json!(fs::write(key, value.as_str().unwrap()).unwrap()),
        "sleep" => json!(sleep(Duration::from_millis(key.parse().unwrap())).await),
        "patch_many" => {
            let patches = value.as_array().unwrap().iter();
            let batch = patches.fold(session.batch(), |batch, it| with_patch(batch, key, it));
            let results = batch.await?.into_iter();
            results
                .map(|it| json!([it.status, digits(it.value)]))
                .collect()
        }
        _ => patch(session, key, call).await?,
    })
}

/// Applies the options of a call to an `Increment`, a `Patch` or a `Batch`, which share no trait.
macro_rules! with_options {
    ($builder:expr, $call:expr) => {{
        let mut builder = $builder;
        if let Some(ttl) = $call[3].get("expire") {
            builder = builder.expire(seconds(ttl));
        }
        if $call[3]["if_exists"] == true {
            builder = builder.if_exists();
        }
        builder
    }};
}

async fn patch(session: &Session, key: &str, call: &Value) -> Result<Value, Error> {
    let patch = match call[0].as_str().unwrap() {
        "update_fields" => session.update_fields(key, &call[2]),
        "add" => session.add(key, members(call)),
        "remove" => session.remove(key, members(call)),
        name @ ("increment" | "increment_if_absent") => {
            let mut increment = with_options!(session.increment(key, amount(call)), call);
            if let Some(id) = call[3].as_str() {
                increment = increment.id(id);
            }
            if name == "increment_if_absent" {
                increment = increment.if_unchanged(&Version::absent());
            }
            return Ok(digits(increment.await?.value));
        }
        other => panic!("unknown call {other}"),
    };
    with_options!(patch, call).await.map(|_| Value::Null)
}

fn with_patch<'a>(batch: Batch<'a>, prefix: &str, call: &Value) -> Batch<'a> {
    let key = format!("{prefix}{}", call[1].as_str().unwrap());
    let batch = match (call[0].as_str().unwrap(), call[3].as_str()) {
        ("increment", None) => batch.increment(&key, amount(call)),
        ("increment", Some(id)) => batch.increment(&key, amount(call)).id(id),
        ("update_fields", _) => batch.update_fields(&key, &call[2]),
        ("add", _) => batch.add(&key, members(call)),
        ("remove", _) => batch.remove(&key, members(call)),
        ("touch", _) => batch.touch(&key, seconds(&call[2])),
        ("delete", _) => match call[2].as_bool() {
            Some(force) => batch.delete(&key).force(force),
            None => batch.delete(&key),
        },
        (other, _) => panic!("unknown patch {other}"),
    };
    with_options!(batch, call)
}

fn seconds(ttl: &Value) -> Option<Duration> {
    ttl.as_f64().map(Duration::from_secs_f64)
}

fn hours(ttl: Option<Duration>) -> Value {
    json!({"hours": ttl.map(|it| (it.as_secs() + 1_800) / 3_600)})
}

fn amount(call: &Value) -> i64 {
    call[2].as_str().unwrap().parse().unwrap()
}

fn members(call: &Value) -> impl Iterator<Item = &str> {
    call[2].as_array().unwrap().iter().filter_map(Value::as_str)
}

fn digits(counter: Option<i128>) -> Value {
    json!(counter.map(|it| it.to_string()))
}

/// Writes an existing key with the version from a conflict. Returns the value in that conflict.
async fn put_after_conflict(session: &Session, key: &str, value: &Value) -> Result<Value, Error> {
    let put = |version: &Version| session.put(key, value).if_unchanged(version);
    match put(&Version::absent()).await {
        Err(Error::Changed(changed)) => {
            put(&changed.version).await?;
            Ok(json!(changed.value::<Value>()?))
        }
        other => other.map(|_| json!("no conflict")),
    }
}

/// Writes keys all at once, and then reads them. Returns the number of right values.
async fn in_parallel(session: &Session, prefix: &str, count: u64) -> Result<usize, Error> {
    let put = async |number| session.put(&format!("{prefix}{number}"), &number).await;
    try_join_all((0..count).map(put)).await?;
    let get = async |number| session.get::<u64>(&format!("{prefix}{number}")).await;
    let entries = try_join_all((0..count).map(get))
        .await?
        .into_iter()
        .flatten();
    Ok(entries.zip(0..).filter(|(it, at)| it.value == *at).count())
}

async fn list(session: &Session, prefix: &str) -> Result<Value, Error> {
    let mut entries = session.list(prefix).with_values();
    let mut listed = Vec::new();
    loop {
        listed.push(match entries.next::<Value>().await {
            Ok(None) => return Ok(listed.into()),
            Err(Error::OtherType { key, .. }) => json!({"undecodable": key}),
            entry => json!(entry?),
        });
    }
}

fn failure(error: &Error) -> Value {
    let write = match error.write() {
        Fate::DidNotHappen => "no",
        Fate::MayHaveHappened => "maybe",
        Fate::Happened => "yes",
    };
    let kind = match error {
        Error::Denied { .. } => Some("denied"),
        Error::Tls { .. } => Some("tls"),
        Error::NeedsUpgrade { .. } => Some("needs_upgrade"),
        Error::Rejected { cause, .. } => match cause {
            Rejection::WrongType => Some("wrong_type"),
            Rejection::Overflow => Some("overflow"),
            Rejection::KeyFull => Some("key_full"),
            Rejection::KeyAbsent => Some("key_absent"),
            _ => None,
        },
        _ => error.is_unsatisfied().then_some("unsatisfied"),
    };
    json!({"error": error.to_string(), "write": write, "status": error.status(), "kind": kind})
}
