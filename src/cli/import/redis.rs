//! `causet import redis://…`: its arguments and exit codes.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::builder::NonEmptyStringValueParser;

use crate::cli::node_args::NodeArgs;
use crate::cli::signals::exit_on_stop;
use crate::cli::variables::Variables;
use crate::cli::{FAILED, USAGE_ERROR, block_on, exit_after, fail, output};
use crate::core::accounting::databases::DATABASES;
use crate::security::certificate::{ServerCheck, client_config};
use crate::security::file::{FileError, FileSource};
use crate::terminal::progress::KeyCounter;
use crate::terminal::{confirm, escape};
use crate::tools::admin::Target;
use crate::tools::import::live::{
    self, CopyOptions, Deletion, KeyFilter, SourceAddress, SourceCredentials, SourceTls,
};

#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
#[command(next_help_heading = "Copying a Redis")]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct RedisArgs {
    /// Copy and delete only the keys that match this pattern of Redis, such as "app:*"; may be
    /// repeated
    #[arg(long = "match", value_name = "PATTERN", value_parser = NonEmptyStringValueParser::new())]
    patterns: Vec<String>,
    /// Also delete the earlier copies of keys that the source no longer has; asks first
    #[arg(long)]
    delete: bool,
    /// Do not ask before deleting
    #[arg(long, short, requires = "delete")]
    yes: bool,
    /// Also replace the keys that clients of causet have written or deleted, as after a rehearsal.
    /// For a file, also replace the queues that clients have created since the export
    #[arg(long, conflicts_with_all = ["missing", "merge"])]
    pub(super) overwrite: bool,
    /// Copy the URL's database into this one [default: the same number]
    #[arg(long, value_name = "DATABASE", value_parser = clap::value_parser!(u32).range(..i64::from(DATABASES)))]
    into: Option<u32>,
    /// The CA certificates for the source, or its self-signed certificate, in PEM [default: those
    /// of the system]
    #[arg(long, alias = "cacert", value_name = "FILE")]
    source_ca_file: Option<PathBuf>,
    /// Accept a certificate from --source-ca-file that is for another host, as redis-cli does
    #[arg(long, requires = "source_ca_file")]
    source_skip_name_check: bool,
    /// Accept any certificate; whoever intercepts the connection then gets the password and keys
    #[arg(long)]
    source_insecure: bool,
    /// The client certificate for a source that demands one, in PEM
    #[arg(long, value_name = "FILE", requires = "source_key_file")]
    source_cert_file: Option<PathBuf>,
    /// The private key of that certificate, in PEM
    #[arg(long, value_name = "FILE", requires = "source_cert_file")]
    source_key_file: Option<PathBuf>,
}

impl RedisArgs {
    /// True if a flag is given that does not apply to a file.
    pub(super) fn needs_url(&self) -> bool {
        let for_file = Self {
            overwrite: self.overwrite,
            ..Self::default()
        };
        *self != for_file
    }

    pub(super) fn run(
        &self,
        url: &str,
        is_dry_run: bool,
        node: &NodeArgs,
        variables: &Variables,
    ) -> ExitCode {
        let options = self.options(url, is_dry_run, variables);
        let result = match options.and_then(|it| Ok((it, block_on(node.choose(variables))?))) {
            Err(reason) => return fail(USAGE_ERROR, &reason),
            Ok((options, target)) if is_dry_run => block_on(assess(&target, &options)),
            Ok((options, target)) => copy(&target, &options),
        };
        result.unwrap_or_else(|reason| fail(FAILED, &reason))
    }

    fn options(
        &self,
        url: &str,
        is_dry_run: bool,
        variables: &Variables,
    ) -> Result<CopyOptions, String> {
        let credentials = SourceCredentials {
            password: variables.verbatim("REDISCLI_AUTH").map(str::to_owned),
            tls: self.tls().map_err(|error| error.to_string())?,
        };
        let address = SourceAddress::parse(url, credentials)?;
        if self.into.is_some() && address.database.is_none() {
            return Err("--into needs a URL with one database, such as redis://HOST/0".to_owned());
        }
        let deletion = if !self.delete || is_dry_run {
            Deletion::Never
        } else if self.yes {
            Deletion::Confirmed
        } else if io::stdin().is_terminal() {
            Deletion::AfterQuestion
        } else {
            return Err(confirm::NO_TERMINAL.to_owned());
        };
        Ok(CopyOptions {
            address,
            into: self.into,
            filter: KeyFilter::new(&self.patterns),
            deletion,
            overwrites: self.overwrite,
        })
    }

    fn tls(&self) -> Result<SourceTls, FileError> {
        let read =
            |flag, path: Option<&Path>| path.map(|it| FileSource::new(flag, it).read()).transpose();
        let trusted = read("--source-ca-file", self.source_ca_file.as_deref())?;
        let check = match &trusted {
            _ if self.source_insecure => ServerCheck::Nothing,
            Some(file) if self.source_skip_name_check => ServerCheck::Issuer(file),
            Some(file) => ServerCheck::IssuerAndName(file),
            None => {
                let certificate = self.source_cert_file.clone();
                let identity = certificate.zip(self.source_key_file.clone());
                return Ok(SourceTls::System { identity });
            }
        };
        let chain = read("--source-cert-file", self.source_cert_file.as_deref())?;
        let key = read("--source-key-file", self.source_key_file.as_deref())?;
        client_config(check, chain.as_ref().zip(key.as_ref())).map(SourceTls::Custom)
    }
}

fn copy(target: &Target, options: &CopyOptions) -> Result<ExitCode, String> {
    exit_on_stop(|| {
        KeyCounter::overwrite(
            "interrupted; the pass is incomplete, so repeat it before you switch",
        );
        FAILED
    })
    .map_err(|error| format!("cannot handle signals: {error}"))?;
    block_on(live::copy(target, options))?;
    Ok(ExitCode::SUCCESS)
}

async fn assess(target: &Target, options: &CopyOptions) -> Result<ExitCode, String> {
    let assessment = live::assess(target, options).await?;
    let code = if assessment.has_obstacles() {
        FAILED.into()
    } else {
        ExitCode::SUCCESS
    };
    Ok(exit_after(
        output::print(&escape::lines(&assessment.text())),
        code,
    ))
}
