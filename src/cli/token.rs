//! `causet token`: adds, lists and removes the tokens of a tokens file. It contacts no node.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use serde::Serialize;
use serde_json::json;

use super::credential_args::DIRECTORY_VARIABLE;
use super::output::{Colours, OutputError, Table, Tone};
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, fail, succeed};
use crate::config::{RawSetting, SettingSource, prefix_defect};
use crate::security::directory::CredentialsDirectory;
use crate::security::file::FileSource;
use crate::security::tokens::{self, Grant, Grants, Token, Tokens};
use crate::terminal::{eprint_line, escape};

const FILE_FLAG: &str = "tokens-file";
const FILE_VARIABLE: &str = "CAUSET_TOKENS_FILE";

/// Add, list or remove the tokens in a tokens file
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP, arg_required_else_help = false)]
pub(super) struct TokenArgs {
    #[command(subcommand)]
    action: Action,
    /// The file that the nodes read [env: CAUSET_TOKENS_FILE]
    #[arg(long, global = true, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    #[expect(clippy::doc_markdown, reason = "clap prints this comment as it is")]
    tokens_file: Option<String>,
    /// The directory whose file tokens the nodes read [env: CAUSET_CREDENTIALS]
    #[arg(long, global = true, value_name = "DIR", value_hint = clap::ValueHint::DirPath)]
    #[expect(clippy::doc_markdown, reason = "clap prints this comment as it is")]
    credentials: Option<PathBuf>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Create a token and print it; it cannot be shown again
    Add {
        /// The name that logs show for the token
        name: String,
        #[command(flatten)]
        grants: GrantArgs,
    },
    /// Print the name and the grants of each token
    List {
        /// Print JSON instead of a table
        #[arg(long)]
        json: bool,
    },
    /// Revoke a token
    Remove {
        /// The name, as causet token list prints it
        name: String,
    },
}

/// The grants as flags, and as the fields of `list --json`.
#[derive(Debug, Default, clap::Args, Serialize)]
#[group(required = true, multiple = true)]
#[serde(rename_all = "kebab-case")]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
struct GrantArgs {
    /// Allow reading and listing the keys that start with PREFIX; may be repeated
    #[arg(long, value_name = "PREFIX")]
    read: Vec<String>,
    /// Allow writing and deleting, but not reading, the keys that start with PREFIX; may be repeated
    #[arg(long, value_name = "PREFIX")]
    write: Vec<String>,
    /// Allow reading and listing all keys
    #[arg(long)]
    read_all: bool,
    /// Allow writing and deleting all keys
    #[arg(long)]
    write_all: bool,
    /// Allow reading the metrics, the status, the view and the shards
    #[arg(long)]
    monitor: bool,
    /// Allow changing the view and the shards, and exporting all data; includes --monitor
    #[arg(long)]
    admin: bool,
    /// Allow running Redis scripts on the granted keys
    #[arg(long)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    script: bool,
}

const AFTER_HELP: &str = "\
Examples:

  causet token add shop --read cart/ --write cart/ --tokens-file tokens > shop.token
  causet token list --tokens-file tokens
  causet token remove shop --tokens-file tokens

The file holds only hashes. Every node needs a copy of it, and applies a change within about a \
second.

Exit codes: 0 success, 1 failure, 2 bad arguments.";

pub(super) fn run(args: &TokenArgs, variables: &Variables) -> ExitCode {
    let file = match args.check().and_then(|()| args.file(variables)) {
        Ok(file) => file,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let output = match &args.action {
        Action::Add { name, grants } => add(&file, name, grants).map(|()| String::new()),
        Action::List { json } => list(&file, *json, Colours::for_stdout(variables)),
        Action::Remove { name } => tokens::remove(&file, name)
            .map(|()| format!("{name} is removed from {}\n", shown(&file)))
            .map_err(|error| error.to_string()),
    };
    match output {
        Ok(text) => succeed(&text),
        Err(reason) => fail(FAILED, &reason),
    }
}

impl TokenArgs {
    fn check(&self) -> Result<(), String> {
        match &self.action {
            Action::Add { name, grants } => tokens::check_name(name).and_then(|()| grants.check()),
            Action::Remove { name } => tokens::check_name(name),
            Action::List { .. } => Ok(()),
        }
    }

    fn file(&self, variables: &Variables) -> Result<FileSource, String> {
        let from_flag = self.tokens_file.as_deref();
        let name = from_flag.map_or(FILE_VARIABLE, |_| "--tokens-file");
        let from_flag =
            from_flag.map(|text| RawSetting::new(FILE_FLAG, SettingSource::Flag(FILE_FLAG), text));
        let setting = variables.flag_or(from_flag.as_ref(), FILE_FLAG, FILE_VARIABLE);
        let directory = match (&self.tokens_file, &self.credentials, &setting) {
            (None, Some(directory), _) => Some(directory.as_path()),
            (_, _, None) => variables.text(DIRECTORY_VARIABLE).map(Path::new),
            _ => None,
        };
        if let Some(directory) = directory {
            return Ok(CredentialsDirectory::at(directory).tokens);
        }
        let setting = setting
            .ok_or("name the file with --credentials, --tokens-file or CAUSET_TOKENS_FILE")?;
        let path = setting.credential_path().map_err(|it| it.to_string())?;
        Ok(FileSource::new(name, &path))
    }
}

impl GrantArgs {
    fn check(&self) -> Result<(), String> {
        for (flag, prefixes) in [("--read", &self.read), ("--write", &self.write)] {
            if prefixes.iter().any(String::is_empty) {
                return Err(format!(
                    "{flag} has an empty prefix; to grant all keys, use {flag}-all"
                ));
            }
            for prefix in prefixes {
                if let Some(defect) = prefix_defect(prefix) {
                    return Err(format!(
                        "{flag}: {} {defect}; repeat the flag with the start of each group of keys",
                        json!(prefix)
                    ));
                }
            }
        }
        Ok(())
    }

    fn grants(&self) -> Grants {
        let flags = [
            self.read_all.then_some(Grant::ReadAll),
            self.write_all.then_some(Grant::WriteAll),
            self.monitor.then_some(Grant::Monitor),
            self.admin.then_some(Grant::Admin),
            self.script.then_some(Grant::Script),
        ];
        let read = self.read.iter().cloned().map(Grant::Read);
        let write = self.write.iter().cloned().map(Grant::Write);
        let grants = read.chain(write).chain(flags.into_iter().flatten());
        grants.collect()
    }

    fn of(grants: &Grants) -> Self {
        let mut flags = Self::default();
        for grant in grants.as_slice() {
            match grant {
                Grant::Read(prefix) => flags.read.push(prefix.clone()),
                Grant::Write(prefix) => flags.write.push(prefix.clone()),
                Grant::ReadAll => flags.read_all = true,
                Grant::WriteAll => flags.write_all = true,
                Grant::Monitor => flags.monitor = true,
                Grant::Admin => flags.admin = true,
                Grant::Script => flags.script = true,
            }
        }
        flags
    }
}

fn add(file: &FileSource, name: &str, grants: &GrantArgs) -> Result<(), String> {
    let output = open_output(file).map_err(|cause| format!("{cause}; no token was added"))?;
    let print = |token: &str| print_token(&output, token).map_err(|error| error.to_string());
    tokens::add_and_deliver(file, name, grants.grants(), print).map_err(|it| it.to_string())?;
    let mut prefixes: Vec<_> = grants.read.iter().chain(&grants.write).collect();
    prefixes.sort_unstable();
    prefixes.dedup();
    for prefix in prefixes {
        if let Some(note) = note_on(prefix) {
            eprint_line(&format!("note: the prefix {} {note}", json!(prefix)));
        }
    }
    Ok(())
}

/// Returns standard output, for printing a new token. Fails if standard output is `/dev/null`,
/// where the token would be lost, or is the tokens file, which the token would corrupt.
fn open_output(tokens_file: &FileSource) -> Result<File, String> {
    let failure = |error| OutputError::Failed(error).to_string();
    let output = io::stdout().as_fd().try_clone_to_owned();
    let output = File::from(output.map_err(failure)?);
    let own = output.metadata().map_err(failure)?;
    let is =
        |path| fs::metadata(path).is_ok_and(|it| (it.dev(), it.ino()) == (own.dev(), own.ino()));
    // Rust's runtime replaces a closed standard output with /dev/null.
    if is(Path::new("/dev/null")) {
        return Err("standard output is closed or /dev/null, so the token would be lost".into());
    }
    if is(tokens_file.path()) {
        return Err("standard output is the tokens file, which holds only hashes".into());
    }
    Ok(output)
}

fn print_token(mut output: &File, token: &str) -> Result<(), OutputError> {
    output.write_all(format!("{token}\n").as_bytes())?;
    // Sync the file, because some file systems report a full disk only at the sync.
    if output.metadata()?.is_file() {
        output.sync_all()?;
    }
    Ok(())
}

/// Returns a note if `prefix` is valid, but probably matches other keys than its author expects.
fn note_on(prefix: &str) -> Option<&'static str> {
    if prefix.contains(char::is_whitespace) {
        Some("is taken for one prefix; repeat the flag for each further one")
    } else if prefix.to_uppercase().contains("%2F") || prefix.starts_with("/kvs/") {
        Some("looks like part of a URL, but is compared with the decoded key")
    } else {
        None
    }
}

fn list(file: &FileSource, json: bool, colours: Colours) -> Result<String, String> {
    let tokens = file.read().and_then(|text| Tokens::parse(&text));
    let tokens = tokens.map_err(|error| error.to_string())?;
    let tokens = tokens.sorted();
    if json {
        return Ok(as_json(&tokens));
    }
    if tokens.is_empty() {
        eprint_line(&format!("{} has no tokens", shown(file)));
        return Ok(String::new());
    }
    let mut table = Table::new(&["NAME", "GRANTS"]);
    for token in tokens {
        let cells = [token.name().to_owned(), token.grants().to_string()];
        table.row(cells.map(|cell| (cell, Tone::Plain)).into());
    }
    Ok(table.text(colours))
}

fn as_json(tokens: &[&Token]) -> String {
    let entry = |it: &&Token| json!({"name": it.name(), "grants": GrantArgs::of(it.grants())});
    let tokens: Vec<_> = tokens.iter().map(entry).collect();
    escape::json(&json!({ "tokens": tokens }).to_string()) + "\n"
}

fn shown(file: &FileSource) -> String {
    escape::line(&file.path().to_string_lossy())
}
