//! `causet credentials`: creates all files that a secured cluster needs.

use std::fmt::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use super::{FAILED, fail, succeed};
use crate::security::directory::{CredentialsDirectory, DirectoryError, parse_host};
use crate::time::{SystemClock, WallClock};

/// Create a cluster secret, a certificate and an admin token in a directory
///
/// Existing files are kept, so the command may run at every start. The certificate is signed by a
/// new private authority, is valid for two years, and serves all nodes.
#[derive(Debug, clap::Args)]
pub(super) struct CredentialsArgs {
    /// Directory for the files; it is created if it is missing
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Host name or IP address at which clients reach a node; repeat the flag or separate the hosts
    /// with commas. localhost and its addresses are always included
    #[arg(long = "host", value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    hosts: Vec<String>,
    /// Replace the certificate and its key; the authority and the previous hosts stay
    #[arg(long)]
    renew: bool,
}

pub(super) fn run(args: &CredentialsArgs) -> ExitCode {
    match prepare(args) {
        Ok(text) => succeed(&text),
        Err(error) => fail(FAILED, &error),
    }
}

/// Creates the files, and returns their description.
fn prepare(args: &CredentialsArgs) -> Result<String, DirectoryError> {
    let directory = CredentialsDirectory::at(&args.directory);
    if args.renew {
        directory.renew(&args.hosts)?;
    } else {
        directory.complete(&args.hosts)?;
    }
    let certificate = directory.read_certificate()?;
    let hosts = certificate.hosts();
    if let Some(host) = args.hosts.iter().find(|host| !hosts.contains(host)) {
        let cause = format!("it is not valid for {host}; add --renew to replace it");
        return Err(directory.certificate.error(cause).into());
    }
    let left = certificate
        .expiry()
        .saturating_sub(SystemClock.now_ms() / 1000);
    let hosts = hosts.join(", ");
    let days = left / 86_400;
    let files = describe_files(&directory);
    let directory = args.directory.display();
    let next_step = if args.renew {
        "Copy cert.pem and key.pem to every node, which reloads them without a restart.\n"
    } else {
        ""
    };
    Ok(format!(
        "{files}For either, --credentials {directory} stands for these flags.\n\
         The certificate is valid for {days} more days, for {hosts}.\n{next_step}"
    ))
}

fn describe_files(directory: &CredentialsDirectory) -> String {
    let mut text = String::new();
    for (heading, flag, file) in [
        (
            "For every node:\n",
            "--cluster-secret-file",
            &directory.secret,
        ),
        ("", "--tls-cert-file", &directory.certificate),
        ("", "--tls-key-file", &directory.key),
        ("", "--tokens-file", &directory.tokens),
        ("For clients:\n", "--ca-file", &directory.authority),
        ("", "--token-file", &directory.admin_token),
    ] {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "{heading}  {flag} {}", file.path().display());
    }
    text
}
