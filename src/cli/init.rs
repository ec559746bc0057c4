//! `causet init` writes all files of a secured cluster with a Redis port. `causet node` and `causet
//! region` later [`change`] them.

mod balancer;
pub(super) mod change;
mod files;
mod instructions;
mod plan;

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;

pub(super) use self::plan::InitArgs;
use self::plan::{APP_TOKEN_FILE, CONFIG_FILE, CREDENTIALS_DIRECTORY, Deployment};
use super::{FAILED, USAGE_ERROR, fail, succeed};
use crate::config::REDIS_KEY_ROOT;
use crate::prose::and_list;
use crate::security::directory::CredentialsDirectory;
use crate::security::tokens::{self, Grant};

const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

pub(super) fn run(args: &InitArgs) -> ExitCode {
    let deployment = match Deployment::new(args) {
        Ok(deployment) => deployment,
        Err(reason) => return fail(USAGE_ERROR, &reason),
    };
    let mut existing = deployment.file_names();
    existing.retain(|it| Path::new(it).symlink_metadata().is_ok());
    if !existing.is_empty() {
        let existing = and_list(existing);
        let reason = format!("this directory already has {existing}; run init in an empty one");
        return fail(FAILED, &reason);
    }
    let mut created = Vec::new();
    match write_all(&deployment, &mut created) {
        Ok(()) => succeed(&instructions::text(&deployment)),
        Err(reason) => {
            // Remove the files created so far, because they would make the next `causet init` fail.
            for name in created {
                let _ = fs::remove_file(&name).or_else(|_| fs::remove_dir_all(&name));
            }
            fail(FAILED, &reason)
        }
    }
}

/// Writes all files of the deployment. Appends the name of each new file or directory to `created`,
/// so that the caller can remove them after an error.
fn write_all(deployment: &Deployment, created: &mut Vec<String>) -> Result<(), String> {
    // Creating this file fails if it exists, so only one of two concurrent `causet init` commands
    // continues.
    create(CONFIG_FILE, &files::config(deployment), PUBLIC, created)?;
    created.push(CREDENTIALS_DIRECTORY.to_owned());
    let credentials = CredentialsDirectory::at(Path::new(CREDENTIALS_DIRECTORY));
    (credentials.complete(&deployment.hosts)).map_err(|it| it.to_string())?;
    let grants = [
        Grant::Read(REDIS_KEY_ROOT.to_owned()),
        Grant::Write(REDIS_KEY_ROOT.to_owned()),
        Grant::Script,
    ];
    let token = tokens::add(&credentials.tokens, "app", grants.into_iter().collect());
    let token = token.map_err(|it| it.to_string())?;
    create(APP_TOKEN_FILE, &(token + "\n"), PRIVATE, created)?;
    for (region, nodes) in deployment.regions.iter() {
        let text = balancer::new_file(region, nodes, deployment.redis_port);
        create(&plan::haproxy_file(region), &text, PUBLIC, created)?;
    }
    Ok(())
}

fn create(name: &str, text: &str, mode: u32, created: &mut Vec<String>) -> Result<(), String> {
    let mut options = OpenOptions::new();
    let opened = options.write(true).create_new(true).mode(mode).open(name);
    let written = opened.and_then(|mut file| {
        created.push(name.to_owned());
        file.write_all(text.as_bytes())?;
        file.sync_all()
    });
    written.map_err(|error| format!("cannot write {name}: {error}"))
}
