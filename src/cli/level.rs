//! `causet level`: prints or raises a cluster's level, which sets the kinds of writes that the
//! cluster allows.

use std::process::ExitCode;

use serde_json::json;

use super::node_args::NodeArgs;
use super::variables::Variables;
use super::{FAILED, USAGE_ERROR, block_on, fail, succeed};
use crate::prose::and_list;
use crate::status::level::{LEVEL_MAX, LEVEL_MIN};
use crate::tools::admin::{AdminError, LevelOutcome, Target, with_hint};

/// Print the level of the cluster, or raise it.
///
/// Level 1 has puts and deletes. Level 2 adds patches, and refuses nodes before release 0.2.0.
/// Level 3 adds touches and --if-exists, and refuses nodes before 0.3.0. Level 4 stores the strings
/// of the Redis port compactly, merges them better, and refuses nodes before 0.5.0. Level 5 adds the
/// remaining Redis data commands, and refuses nodes before 0.6.0. A level cannot
/// be lowered.
///
/// A new cluster takes level 5 by itself. In an upgraded one, the level rises only while every
/// member is up and upgraded. The first write that needs level 2 or 3 raises it too, but fails if a
/// member is down at that time. So raise it at the end of an upgrade.
#[derive(Debug, clap::Args)]
#[command(after_long_help = AFTER_HELP)]
pub(super) struct LevelArgs {
    /// The level to raise the cluster to [default: print the level]
    #[arg(value_parser = clap::value_parser!(u64).range(LEVEL_MIN..=LEVEL_MAX))]
    level: Option<u64>,
    #[command(flatten)]
    node: NodeArgs,
    /// Print JSON, on one line
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
Examples:

  causet level
  causet level 5 --node http://127.0.0.1:8082

A token needs the grant monitor to print the level, and admin to raise it.

Exit codes: 0 success, also if the cluster has that level or a higher one, 1 failure, 2 bad arguments.";

pub(super) fn run(args: &LevelArgs, variables: &Variables) -> ExitCode {
    let target = match block_on(args.node.choose(variables)) {
        Ok(target) => target,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let output = match args.level {
        None => block_on(read(&target, args.json)),
        Some(level) => block_on(raise(&target, level, args.json)),
    };
    match output {
        Ok(text) => succeed(&format!("{text}\n")),
        Err(reason) => fail(FAILED, &reason),
    }
}

/// Returns the level as the text to print.
async fn read(target: &Target, as_json: bool) -> Result<String, String> {
    let level = target.client().level(&target.node).await;
    let level = level.map_err(|error| with_hint(&error))?;
    Ok(if as_json {
        json!({"level": level}).to_string()
    } else {
        level.to_string()
    })
}

/// Raises the level, and returns the text to print.
async fn raise(target: &Target, level: u64, as_json: bool) -> Result<String, String> {
    let outcome = target.client().raise_level(&target.node, level).await;
    let outcome = outcome.map_err(|error| match error {
        AdminError::Unexpected { response, .. } => {
            format!("cannot set the level to {level}: {}", response.summary())
        }
        AdminError::NoResponse { .. } | AdminError::Denied { .. } => with_hint(&error),
    })?;
    let (result, level, text) = match outcome {
        LevelOutcome::Raised => ("raised", level, format!("the level is raised to {level}")),
        LevelOutcome::Unchanged(level) => {
            ("unchanged", level, format!("the level is already {level}"))
        }
        LevelOutcome::Blocked(nodes) => {
            return Err(format!(
                "the level was not raised: {} must be up and upgraded; for a node that is gone for \
                 good, run causet forget",
                and_list(nodes)
            ));
        }
        LevelOutcome::Outdated => {
            return Err(format!(
                "the level was not raised: {} runs a release without levels; upgrade it",
                target.node
            ));
        }
    };
    Ok(if as_json {
        json!({"result": result, "level": level}).to_string()
    } else {
        text
    })
}
