//! The `causet` command as an operator uses it: processes, exit codes and output.

mod bench;
mod changes;
mod chunked;
mod cluster;
mod config_file;
mod default_command;
mod demo;
mod dns;
mod export;
mod first_start;
mod foreign_cluster;
mod forget;
mod gateways;
mod health;
mod help;
mod import;
mod init;
mod keys;
mod logging;
mod mistakes;
mod outages;
mod output;
mod redirect;
mod removed;
mod replica;
mod scripted_node;
mod settings;
mod starting;
mod status;
mod status_at_distance;
mod usage;
mod verify;
mod view_and_shards;
mod watch;

use crate::support::process::COMMAND_TIMEOUT;
use crate::support::{Finished, Replica, eventually};

/// Repeats a command against `replica` until it exits with `code` and prints `text`.
#[track_caller]
fn await_output(replica: &Replica, arguments: &[&str], code: i32, text: &str) -> Finished {
    eventually(COMMAND_TIMEOUT, text, || {
        let output = replica.cli(arguments);
        if output.code == Some(code) && output.stdout.contains(text) {
            Ok(output)
        } else {
            Err(output)
        }
    })
}
