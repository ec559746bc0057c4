//! The credentials of `causet cluster --secure`.

use std::io;
use std::path::{self, Path};

use causet_client::{TlsConnector, TokenSource};
use tempfile::TempDir;

use crate::cli::variables::Variables;
use crate::config::SettingSource;
use crate::security::directory::{CredentialsDirectory, DirectoryError};
use crate::security::file::FileSource;
use crate::time::{SystemClock, WallClock};
use crate::tools::admin;

/// The subdirectory of `--data-dir` that keeps the credentials between runs.
pub(super) const DIRECTORY_NAME: &str = "credentials";

/// The replica settings that name the credentials, in the order of [`Credentials::replica_flags`].
pub(super) const SETTINGS: [&str; 4] = [
    "cluster-secret-file",
    "tls-cert-file",
    "tls-key-file",
    "tokens-file",
];

/// The files of a secured cluster. Their paths are absolute, so they work in any terminal.
#[derive(Debug)]
pub(super) struct Credentials {
    pub(super) files: CredentialsDirectory,
    /// The temporary directory that holds the files, and that is deleted on drop. `None` if the
    /// files are in the data directory.
    _temporary: Option<TempDir>,
}

/// The reason why the credentials are unusable. No replica has been started yet.
#[derive(Debug, thiserror::Error)]
pub(super) enum CredentialsError {
    #[error("cannot create a directory for the credentials: {0}")]
    Create(#[from] io::Error),
    #[error(transparent)]
    Files(#[from] DirectoryError),
}

/// Returns an environment variable that is set and would make the replicas require TLS or a token,
/// or `None` if there is no such variable. `causet cluster` could not reach such replicas, because
/// the command lacks the replicas' CA certificate and token. A cluster secret is allowed, because
/// it affects only the traffic between replicas.
pub(super) fn client_facing_variable(variables: &Variables) -> Option<SettingSource> {
    let is_client_facing = |flag| flag != "cluster-secret-file" && names_credentials(flag);
    let found = variables.settings().find(|it| is_client_facing(it.flag));
    found.map(|it| it.source)
}

fn names_credentials(flag: &str) -> bool {
    flag == "credentials" || SETTINGS.contains(&flag)
}

/// Returns a note about each credential that the user has supplied and that this run of
/// `causet cluster` does not use.
pub(super) fn notes(
    is_secure: bool,
    data_dir: Option<&Path>,
    variables: &Variables,
) -> Vec<String> {
    if is_secure {
        let ignored = variables.settings().filter(|it| names_credentials(it.flag));
        let note = |source| format!("{source} is ignored: --secure uses credentials of its own");
        return ignored.map(|it| note(it.source)).collect();
    }
    let has_credentials = data_dir.is_some_and(|it| it.join(DIRECTORY_NAME).exists());
    let note = "the data directory has credentials, but without --secure every client is accepted";
    Vec::from_iter(has_credentials.then(|| note.to_owned()))
}

impl Credentials {
    /// Creates the missing credentials in `data_dir`. If `data_dir` is `None`, creates all
    /// credentials in a temporary directory. Renews a certificate that has expired since an earlier
    /// run.
    pub(super) fn prepare(data_dir: Option<&Path>) -> Result<Self, CredentialsError> {
        let (parent, temporary) = if let Some(data_dir) = data_dir {
            (data_dir.to_owned(), None)
        } else {
            let temporary = TempDir::with_prefix("causet-")?;
            (temporary.path().to_owned(), Some(temporary))
        };
        let files = CredentialsDirectory::at(&path::absolute(parent)?.join(DIRECTORY_NAME));
        files.complete(&[])?;
        let certificate = files.read_certificate().map_err(DirectoryError::from)?;
        if certificate.expiry() < SystemClock.now_ms() / 1000 {
            files.renew(&[])?;
        }
        Ok(Self {
            files,
            _temporary: temporary,
        })
    }

    /// Returns the credentials with which this command reaches the replicas.
    pub(super) fn of_admin(&self) -> Result<admin::Credentials, String> {
        let token_file = self.files.admin_token.path();
        let ca_file = self.files.authority.path();
        let token = TokenSource::file(token_file).map_err(|error| error.to_string())?;
        let trust = TlsConnector::new(Some(ca_file)).map_err(|error| error.to_string())?;
        let credentials = admin::Credentials::default().with_trust(trust);
        Ok(credentials.with_token(token, &token_file.to_string_lossy()))
    }

    /// Returns each flag name in [`SETTINGS`], paired with the path to pass to a replica for that
    /// flag.
    pub(super) fn replica_flags(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let files = &self.files;
        let files = [&files.secret, &files.certificate, &files.key, &files.tokens];
        SETTINGS.into_iter().zip(files.map(FileSource::path))
    }
}
