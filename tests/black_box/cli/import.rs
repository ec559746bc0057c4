//! `causet import`: the inputs that it reads, and those that it refuses.

mod collections;
mod completeness;
mod drill;
mod entries;
mod formats;
mod merges;
mod other_stores;
mod restores;
mod stalls;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::process::Command;
use std::{fs, thread};

use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::support::files::{path_in, temp_dir};
use crate::support::process::COMMAND_TIMEOUT;
use crate::support::{Finished, Process, Replica, causet, run};

/// Keys with the JSON text of their values.
type Contents = BTreeMap<String, String>;

fn command(replica: &Replica, flags: &[&str]) -> Command {
    let mut command = causet(&["import", "--node", &replica.url()]);
    command.args(flags);
    command
}

/// Imports `input` from a file.
fn import(replica: &Replica, flags: &[&str], input: impl AsRef<[u8]>) -> Finished {
    let dir = temp_dir();
    let path = path_in(&dir, "input");
    fs::write(&path, input).unwrap();
    // The largest inputs take seconds of CPU time, which dozens of other tests compete for.
    Process::spawn(command(replica, &[flags, &[&path]].concat())).finish_within(3 * COMMAND_TIMEOUT)
}

/// Runs `command` with a pipe that delivers `input` as its standard input.
fn run_piped(mut command: Command, input: impl AsRef<[u8]>) -> Finished {
    let (reader, mut writer) = io::pipe().unwrap();
    let input = input.as_ref().to_vec();
    thread::spawn(move || writer.write_all(&input));
    command.stdin(reader);
    run(command)
}

/// Returns the contents of the replica's cluster, as `causet export` writes them.
fn contents(replica: &Replica) -> Contents {
    #[derive(Deserialize)]
    struct Line {
        key: String,
        value: Box<RawValue>,
    }
    let export = replica.cli(&["export"]).expect_code(0).stdout;
    let lines = export
        .lines()
        .map(|line| serde_json::from_str(line).unwrap());
    lines
        .map(|line: Line| (line.key, line.value.get().to_owned()))
        .collect()
}

fn pairs(pairs: &[(&str, &str)]) -> Contents {
    let owned = |&(key, value): &(&str, &str)| (key.to_owned(), value.to_owned());
    pairs.iter().map(owned).collect()
}

fn gzip(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes.as_ref()).unwrap();
    encoder.finish().unwrap()
}

#[track_caller]
fn assert_says(output: &Finished, text: &str) {
    assert!(output.stderr.contains(text), "no {text:?} in {output:?}");
}

/// Asserts that an import into an empty replica writes nothing, and that its error has `cause`.
#[track_caller]
fn assert_refused_whole(replica: &Replica, input: impl AsRef<[u8]>, cause: &str) -> Finished {
    let output = import(replica, &[], input).expect_code(1);
    assert!(
        output.last_stderr_line().contains(cause),
        "no {cause:?} in {output:?}"
    );
    assert_eq!(contents(replica), Contents::new(), "{cause}");
    output
}
