//! Creates a directory with all credentials of a cluster.
//!
//! Only missing files are created, so a script may run this at every start. The one exception is a
//! renewal, which replaces the certificate and its key. Each file appears complete or not at all,
//! because running nodes may reload the file at any time.

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use rustls::pki_types::ServerName;
use tempfile::NamedTempFile;

use super::certificate::{Authority, Certificate, IssueError};
use super::file::{FileError, FileSource};
use super::secret;
use super::tokens::{self, Grants};
use crate::config::NODE_FILES;
use crate::time::{SystemClock, WallClock};

/// Every certificate is valid for these hosts, so that clients can connect through a container's
/// published port.
pub const LOCAL_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// The paths of the files in a directory of cluster credentials.
#[derive(Debug)]
pub struct CredentialsDirectory {
    path: PathBuf,
    /// The file for `--cluster-secret-file`.
    pub secret: FileSource,
    /// The file for `--tls-cert-file`.
    pub certificate: FileSource,
    /// The file for `--tls-key-file`.
    pub key: FileSource,
    /// The file for `--tokens-file`.
    pub tokens: FileSource,
    /// The certificate of the certificate authority (CA), which clients must trust.
    pub authority: FileSource,
    /// The key that signs certificates. Only a renewal of the certificate reads this key.
    pub authority_key: FileSource,
    /// A token with all grants, for clients.
    pub admin_token: FileSource,
}

/// The reason why a directory is incomplete. The files that were already created are valid.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// An existing file is invalid, or a file could not be written.
    #[error(transparent)]
    File(#[from] FileError),
    /// No certificate could be created.
    #[error(transparent)]
    Issue(#[from] IssueError),
}

/// Parses a host name, a wildcard such as `*.example.com`, or an IP address, and returns it in
/// canonical form.
///
/// # Errors
/// A description of the valid values.
pub fn parse_host(text: &str) -> Result<String, &'static str> {
    let text = text.trim();
    match ServerName::try_from(text.trim_prefix("*.")) {
        Ok(ServerName::DnsName(_)) => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
        Ok(ip) if !text.starts_with('*') => Ok(ip.to_str().into_owned()),
        _ => Err("expected a host name or an IP address, without a scheme or a port"),
    }
}

impl CredentialsDirectory {
    /// Returns the files in the directory at `path`, which need not exist.
    pub fn at(path: &Path) -> Self {
        let file = |role, name| FileSource::new(role, &path.join(name));
        let [secret, certificate, key, tokens] = NODE_FILES.map(|(_, name)| name);
        Self {
            path: path.to_owned(),
            secret: file("the secret", secret),
            certificate: file("the certificate", certificate),
            key: file("the key", key),
            tokens: file("the tokens", tokens),
            authority: file("the CA certificate", "ca.pem"),
            authority_key: file("the CA key", "ca-key.pem"),
            admin_token: file("the admin token", "admin-token"),
        }
    }

    /// Creates the directory and its missing files. A new certificate is valid for `hosts` and for
    /// this machine's loopback names.
    ///
    /// # Errors
    /// [`DirectoryError`] if a file cannot be written.
    pub fn complete(&self, hosts: &[String]) -> Result<(), DirectoryError> {
        let mut builder = DirBuilder::new();
        let created = builder.recursive(true).mode(0o700).create(&self.path);
        created.map_err(|error| {
            write_failure(&FileSource::new("the directory", &self.path), &error)
        })?;
        if is_missing(&self.secret) {
            write(&self.secret, &(secret::generate() + "\n"), PRIVATE)?;
        }
        // Create an authority only if none of the TLS files exists. Otherwise clients may already
        // trust an earlier authority, and would refuse the certificates of a new authority.
        let tls = [
            &self.authority,
            &self.authority_key,
            &self.certificate,
            &self.key,
        ];
        if tls.into_iter().all(is_missing) {
            let authority = Authority::create(now())?;
            write(&self.authority_key, &authority.key, PRIVATE)?;
            write(&self.authority, &authority.certificate, PUBLIC)?;
        }
        if is_missing(&self.certificate) {
            self.issue(hosts)?;
        }
        // Create an admin token only if the tokens file is missing. If just the `admin-token` file
        // is missing, that token may have been revoked or moved away on purpose.
        if is_missing(&self.tokens) {
            self.create_tokens()?;
        }
        Ok(())
    }

    /// Replaces the certificate and its key. The new certificate has the same authority, and is
    /// valid for the hosts of the old certificate and for `hosts`.
    ///
    /// # Errors
    /// [`DirectoryError`] if the old certificate or the authority is unusable.
    pub fn renew(&self, hosts: &[String]) -> Result<(), DirectoryError> {
        self.issue(&[&self.read_certificate()?.hosts(), hosts].concat())
    }

    /// True if the directory has an authority with which [`Self::set_hosts`] can sign.
    pub fn has_authority(&self) -> bool {
        self.read_authority().is_ok()
    }

    fn read_authority(&self) -> Result<Authority, FileError> {
        Authority::parse(&self.authority.read()?, &self.authority_key.read()?)
    }

    /// Reads the certificate and its key.
    ///
    /// # Errors
    /// [`FileError`] if a node would refuse them.
    pub fn read_certificate(&self) -> Result<Certificate, FileError> {
        Certificate::parse(&self.certificate.read()?, &self.key.read()?)
    }

    /// Replaces the certificate by one for `hosts` and for this machine's loopback names. The key
    /// stays, so that the two files match at every moment.
    ///
    /// # Errors
    /// [`DirectoryError`] if the authority or the key is unusable, or the file cannot be written.
    pub fn set_hosts(&self, hosts: &[String]) -> Result<(), DirectoryError> {
        let key = self.key.read()?;
        let issued = (self.read_authority()?).reissue(key.text(), &with_local(hosts), now())?;
        Ok(write(&self.certificate, &issued.certificate, PUBLIC)?)
    }

    fn issue(&self, hosts: &[String]) -> Result<(), DirectoryError> {
        let issued = self.read_authority()?.issue(&with_local(hosts), now())?;
        write(&self.key, &issued.key, PRIVATE)?;
        Ok(write(&self.certificate, &issued.certificate, PUBLIC)?)
    }

    fn create_tokens(&self) -> Result<(), FileError> {
        let token = tokens::add(&self.tokens, "admin", Grants::all())?;
        let written = write(&self.admin_token, &(token + "\n"), PRIVATE);
        // If the admin token was not saved, remove the tokens file. The next attempt then creates a
        // new token, instead of keeping the entry of the lost token.
        written.inspect_err(|_| drop(fs::remove_file(self.tokens.path())))
    }
}

fn with_local(hosts: &[String]) -> Vec<String> {
    let mut hosts = [hosts, &LOCAL_HOSTS.map(str::to_owned)].concat();
    hosts.sort_unstable();
    hosts.dedup();
    hosts
}

fn write(file: &FileSource, text: &str, mode: u32) -> Result<(), FileError> {
    replace_file(file.path(), text, mode).map_err(|error| write_failure(file, &error))
}

/// Writes the file at `path` atomically. A new file gets `mode`. A replaced file keeps its owner
/// and mode, so its readers keep access.
///
/// # Errors
/// If the file or its directory cannot be written. The file is then unchanged.
pub fn replace_file(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let directory = Path::new(".").join(path).with_file_name("");
    let mut next = NamedTempFile::new_in(&directory)?;
    next.write_all(text.as_bytes())?;
    let permissions = match path.metadata() {
        Ok(old) => {
            fchown(&next, Some(old.uid()), Some(old.gid()))?;
            old.permissions()
        }
        Err(_) => Permissions::from_mode(mode),
    };
    next.as_file().set_permissions(permissions)?;
    next.as_file().sync_all()?;
    next.persist(path)?;
    fs::File::open(directory)?.sync_all()
}

/// True only if nothing exists at the path. False for an unreadable file or a dangling link.
fn is_missing(file: &FileSource) -> bool {
    let metadata = file.path().symlink_metadata();
    metadata.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

fn write_failure(file: &FileSource, error: &io::Error) -> FileError {
    let user = rustix::process::geteuid().as_raw();
    file.error(format!("cannot create it as user {user}: {}", error.kind()))
}

fn now() -> u64 {
    SystemClock.now_ms() / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_a_name_a_wildcard_or_an_address() {
        for (text, host) in [
            ("Alice.Example.", "alice.example"),
            ("*.causet.svc", "*.causet.svc"),
            ("0:0::1", "::1"),
        ] {
            assert_eq!(parse_host(text).as_deref(), Ok(host));
        }
        for text in ["", "alice:8090", "https://alice", "a b", "*", "*.10.0.0.1"] {
            assert!(parse_host(text).is_err(), "{text}");
        }
    }
}
