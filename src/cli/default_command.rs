//! Chooses between `causet replica` and `causet cluster` if the arguments name no command.
//!
//! The default command is `replica` if `--check` or the node's address, view, shard count or
//! configuration file is given. Otherwise the default is `cluster`.
//!
//! A container is an exception, because a local cluster listens on the loopback interface, which is
//! unreachable from outside the container. The container image therefore sets `CAUSET_ALONE_AT`.
//! That variable makes `replica` the default, unless a flag exists only for `cluster`, or `cluster`
//! wrote the data directory.

use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, CommandFactory};

use super::Cli;
use super::variables::{ALONE_VARIABLE, CONFIG_VARIABLE, Variables};
use crate::config::SETTINGS;

/// `causet cluster` creates this subdirectory of its data directory. A replica never does.
const FIRST_REPLICA_DIRECTORY: &str = "replica-1";

/// Inserts the default command if `arguments` name none, so that clap accepts that command's flags.
/// The first argument is the program's name.
pub(super) fn insert(mut arguments: Vec<OsString>, variables: &Variables) -> Vec<OsString> {
    let first = arguments.get(1).map(|argument| argument.to_string_lossy());
    let needs_default = match first.as_deref() {
        None => true,
        Some("-h" | "--help" | "-V" | "--version") => false,
        Some(argument) => argument.starts_with('-'),
    };
    if needs_default {
        let command = choose(&Flags(&arguments), variables);
        arguments.insert(arguments.len().min(1), command.into());
    }
    arguments
}

fn choose(flags: &Flags<'_>, variables: &Variables) -> &'static str {
    let is_given =
        |flag, variable| flags.value(flag).is_some() || variables.text(variable).is_some();
    // The variables without the `CAUSET_` prefix are SOCKET_ADDRESS, VIEW and SHARD_COUNT. Each of
    // them describes a replica's place in a cluster.
    let settings = SETTINGS.iter();
    let mut placement = settings.filter(|setting| !setting.variable.starts_with("CAUSET_"));
    let is_replica = placement.any(|setting| is_given(setting.flag, setting.variable))
        || is_given("config", CONFIG_VARIABLE)
        || flags.value("check").is_some()
        || is_given("alone-at", ALONE_VARIABLE)
            && !has_flag_of_cluster_only(flags)
            && !has_data_of_cluster(flags, variables);
    if is_replica { "replica" } else { "cluster" }
}

fn has_flag_of_cluster_only(flags: &Flags<'_>) -> bool {
    let causet = Cli::command();
    let flags_of = |command| {
        let command = causet.find_subcommand(command).into_iter();
        command.flat_map(|command| command.get_arguments().filter_map(Arg::get_long))
    };
    flags_of("cluster")
        .any(|flag| flags.value(flag).is_some() && flags_of("replica").all(|other| other != flag))
}

/// True if `causet cluster` wrote the data directory. A single replica could not read the keys in
/// such a directory.
fn has_data_of_cluster(flags: &Flags<'_>, variables: &Variables) -> bool {
    let directory = flags.value("data-dir");
    let directory = directory.or_else(|| variables.text("CAUSET_DATA_DIR"));
    directory.is_some_and(|directory| Path::new(directory).join(FIRST_REPLICA_DIRECTORY).is_dir())
}

/// Arguments that clap has not parsed yet.
struct Flags<'a>(&'a [OsString]);

impl Flags<'_> {
    /// Returns the value in `--name VALUE` or `--name=VALUE`. Returns an empty string if the flag
    /// has no value, and `None` if the flag is absent.
    fn value(&self, name: &str) -> Option<&str> {
        let text = |index: usize| self.0.get(index).and_then(|argument| argument.to_str());
        (1..self.0.len()).find_map(|index| {
            match text(index)?.strip_prefix("--")?.strip_prefix(name)? {
                "" => Some(text(index + 1).unwrap_or_default()),
                rest => rest.strip_prefix('='),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IMAGE: &str = "CAUSET_ALONE_AT=127.0.0.1:8090\0";

    /// Returns the arguments after the insertion, without the program's name.
    fn completed(arguments: &str, variables: &str) -> String {
        let arguments = std::iter::once("causet").chain(arguments.split_whitespace());
        let variables = Variables::from_block(variables.as_bytes());
        let completed = insert(arguments.map(OsString::from).collect(), &variables);
        completed[1..].join(" ".as_ref()).into_string().unwrap()
    }

    #[track_caller]
    fn assert_default(arguments: &str, variables: &str, command: &str) {
        let expected = format!("{command} {arguments}");
        assert_eq!(completed(arguments, variables), expected.trim());
    }

    #[test]
    fn nothing_is_inserted_before_a_command_or_a_request_for_help() {
        for variables in ["", IMAGE, "VIEW=a:1\0"] {
            for arguments in [
                "--help",
                "-h",
                "--version",
                "-V",
                "health",
                "cluster --log warn",
            ] {
                assert_eq!(completed(arguments, variables), arguments);
            }
        }
    }

    #[test]
    fn the_default_is_a_cluster_unless_the_place_of_a_replica_is_given() {
        assert_default("", "", "cluster");
        assert_default("--data-dir d", "VIEW=\0", "cluster");
        assert_default("", "SOCKET_ADDRESS=a:1\0", "replica");
        assert_default("--log warn", "SHARD_COUNT=2\0", "replica");
        assert_default("--log warn --view=a:1", "", "replica");
        assert_default("--config causet.toml", "", "replica");
        assert_default("", "CAUSET_CONFIG=causet.toml\0", "replica");
        assert_default("--alone-at 127.0.0.1:1", "", "replica");
    }

    #[test]
    fn in_the_image_flags_mean_one_replica_unless_only_a_cluster_has_them() {
        for arguments in ["", "--data-dir d", "--log=warn", "--sync always", "--typo"] {
            assert_default(arguments, IMAGE, "replica");
        }
        for arguments in ["--nodes 2", "--log warn --shards=1", "--base-port 9000"] {
            assert_default(arguments, IMAGE, "cluster");
        }
    }
}
