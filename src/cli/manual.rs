//! `causet completions` and `causet man`: shell completions and manual pages, generated from the
//! definition of the command line.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::CommandFactory;
use clap_complete::Shell;

use super::{Cli, FAILED, USAGE_ERROR, fail, succeed};

/// Print a completion script for a shell
#[derive(Debug, clap::Args)]
#[command(after_long_help = COMPLETIONS_AFTER_HELP)]
pub(super) struct CompletionsArgs {
    /// The shell to generate the script for
    shell: Shell,
}

const COMPLETIONS_AFTER_HELP: &str = "\
Examples:

  source <(causet completions bash)                                       in ~/.bashrc
  causet completions zsh > \"${fpath[1]}/_causet\"
  causet completions fish > ~/.config/fish/completions/causet.fish";

/// Print the manual page of causet, or of one of its commands
#[derive(Debug, clap::Args)]
#[command(after_long_help = MAN_AFTER_HELP)]
pub(super) struct ManArgs {
    /// The command, such as status [default: causet itself]
    command: Option<String>,
    /// Write all pages into this directory instead
    #[arg(long, value_name = "DIR", conflicts_with = "command")]
    dir: Option<PathBuf>,
}

const MAN_AFTER_HELP: &str = "\
Examples:

  causet man status | man -l -
  causet man --dir /usr/local/share/man/man1";

/// Runs `causet completions`.
pub(super) fn complete(args: &CompletionsArgs) -> ExitCode {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "causet", &mut script);
    succeed(&String::from_utf8_lossy(&script))
}

/// Runs `causet man`.
pub(super) fn man(args: &ManArgs) -> ExitCode {
    let mut causet = Cli::command();
    if let Some(dir) = &args.dir {
        let written = fs::create_dir_all(dir).and_then(|()| clap_mangen::generate_to(causet, dir));
        return match written {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => fail(FAILED, &format_args!("{}: {error}", dir.display())),
        };
    }
    causet.build();
    let name = args.command.as_deref();
    let Some(page) = name.map_or(Some(&causet), |name| causet.find_subcommand(name)) else {
        let name = name.unwrap_or_default();
        let reason = format!("unknown command {name}; see causet --help");
        return fail(USAGE_ERROR, &reason);
    };
    let mut text = Vec::new();
    match clap_mangen::Man::new(page.clone()).render(&mut text) {
        Ok(()) => succeed(&String::from_utf8_lossy(&text)),
        Err(error) => fail(FAILED, &error),
    }
}
