//! Prepares and judges the cases that all client libraries share.
//!
//! [`real`] has the cases that need the semantics of a replica, and [`scripted`] has those about
//! retries and deadlines, in virtual time. A driver for each library only turns a script into calls
//! and reports their outcomes.
//!
//! Both files of cases can have these forms in place of any value:
//!
//! | form | value |
//! |---|---|
//! | `{"repeat": [TEXT, COUNT]}` | That long text |
//! | `{"rust": A, "others": B}` | `A` for the library `rust`, `python` or `javascript`, else `B` |

pub(crate) mod real;
pub(crate) mod scripted;
mod tls_front;

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::Process;
use super::files::temp_dir;

const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// The means to run scripts with one client library.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Driver {
    /// The name of the library in the files of cases.
    pub(crate) library: &'static str,
    /// Returns the outcomes of each script.
    pub(crate) run: fn(Mode, &[Value]) -> Vec<Vec<Value>>,
}

/// The clock and the transport of a run. The drivers match the names of the variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The library runs as in a program, and gives up on a node after 2 s of silence.
    Unchanged,
    /// The library waits for a silent node for a minute, so a busy machine causes no failover.
    Patient,
    /// The library runs in virtual time, against the scripted nodes in the script's `network`.
    Scripted,
}

/// Runs a driver that is a program. It takes the mode and a file of scripts, and prints outcomes.
pub(crate) fn run_program(mut driver: Command, mode: Mode, scripts: &[Value]) -> Vec<Vec<Value>> {
    let directory = temp_dir();
    let file = directory.path().join("scripts.json");
    fs::write(&file, serde_json::to_vec(scripts).unwrap()).unwrap();
    driver.arg(format!("{mode:?}").to_lowercase()).arg(file);
    let output = Process::spawn(driver).finish_within(RUN_TIMEOUT);
    serde_json::from_str(&output.expect_code(0).stdout).unwrap()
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
    /// Or, in virtual time, `sleep` and a text with the milliseconds.
    ///
    /// Or a patch: `update_fields`, `add` or `remove`, a key, and the fields or members; `increment`
    /// or `increment_if_absent`, a key, the amount, and optionally an id. Amounts and counters are
    /// texts, which every driver keeps exact. Or `patch_many`, a prefix, and a list of patches with
    /// the keys' ends; its result has a status and a counter for each. That list may also have
    /// `touch` and `delete`. In place of an id, any patch may have an object with the options
    /// `expire` and `if_exists`.
    ///
    /// Or `touch`, a key, and the seconds or `null`; or `get_ttl` and a key. Their result is `null`
    /// for an absent key, and otherwise has the remaining `hours`, rounded, or `null` in their
    /// place. `delete` and `delete_prefix` may have the option `force` as their value.
    call: Vec<Value>,
    /// Fields of the outcome. `error` is a part of the message.
    expect: BTreeMap<String, Value>,
}

impl Step {
    fn check(&self, outcome: &Value) -> Result<(), String> {
        let error = outcome["error"].as_str();
        if let Some(error) = error.filter(|_| !self.expect.contains_key("error")) {
            return Err(error.to_owned());
        }
        for (field, expected) in &self.expect {
            let matches = match (field.as_str(), expected.as_str(), error) {
                ("error", Some(part), Some(error)) => error.contains(part),
                _ => outcome.get(field) == Some(expected),
            };
            if !matches {
                return Err(format!("{field} is {}, not {expected}", outcome[field]));
            }
        }
        Ok(())
    }
}

/// Reads a file of `clients/`, with the values that it has for `library`.
fn read_file<T: DeserializeOwned>(name: &str, library: &str) -> T {
    let path = format!("{}/clients/{name}", env!("CARGO_MANIFEST_DIR"));
    let mut contents = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
    expand(&mut contents, library);
    serde_json::from_value(contents).unwrap()
}

fn expand(value: &mut Value, library: &str) {
    if let Some(repeat) = value.get("repeat") {
        let (text, count): (String, usize) = serde_json::from_value(repeat.clone()).unwrap();
        *value = text.repeat(count).into();
    } else if let Some(others) = value.get("others") {
        *value = value.get(library).unwrap_or(others).clone();
    } else if let Some(members) = value.as_object_mut() {
        members.values_mut().for_each(|it| expand(it, library));
    } else if let Some(items) = value.as_array_mut() {
        for item in items {
            expand(item, library);
        }
    }
}

/// Takes the name and the verdict of each case, and panics with all failures.
fn assert_none_failed<'a>(verdicts: impl Iterator<Item = (&'a str, Result<(), String>)>) {
    let failures: Vec<String> = verdicts
        .filter_map(|(name, verdict)| Some(format!("{name}: {:.400}", verdict.err()?)))
        .collect();
    assert!(failures.is_empty(), "\n{}\n", failures.join("\n"));
}
