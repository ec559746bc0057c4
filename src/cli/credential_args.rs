//! The flags and variables for the token and the CA file, which all client commands share.
//!
//! No flag takes the token itself, because every user of a machine can read a process's arguments.

use std::path::{Path, PathBuf};

use causet_client::{Session, TlsConnector, TokenSource};

use super::variables::Variables;
use crate::config::resembles_credential;
use crate::security::directory::CredentialsDirectory;
use crate::security::file::FileSource;
use crate::tools::admin::{Credentials, Endpoint};

const TOKEN_VARIABLE: &str = "CAUSET_TOKEN";
const TOKEN_FILE_VARIABLE: &str = "CAUSET_TOKEN_FILE";
const CA_FILE_VARIABLE: &str = "CAUSET_CA_FILE";
pub(super) const DIRECTORY_VARIABLE: &str = "CAUSET_CREDENTIALS";

/// The error message for a user who passes `--token`, a flag that deliberately does not exist.
pub(super) const NO_TOKEN_FLAG: &str = "there is no --token, because other users can read a \
    command's arguments; set CAUSET_TOKEN, or use --token-file";

#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct CredentialArgs {
    #[arg(
        long,
        value_name = "DIR",
        global = true,
        help = "Directory from `causet credentials` or `causet init`; stands for its files admin-token and ca.pem [env: CAUSET_CREDENTIALS]"
    )]
    credentials: Option<PathBuf>,
    #[arg(
        long,
        value_name = "FILE",
        global = true,
        help = "File that holds the token; the variable CAUSET_TOKEN may hold the token instead [env: CAUSET_TOKEN_FILE]"
    )]
    token_file: Option<PathBuf>,
    #[arg(
        long,
        value_name = "FILE",
        global = true,
        help = "PEM file with the certificates to trust for https:// [env: CAUSET_CA_FILE] [default: those of the system]"
    )]
    ca_file: Option<PathBuf>,
}

/// The credentials that the user has selected. No file has been read yet, because a pipe can be
/// read only once.
pub(super) struct CredentialSettings<'a> {
    token: Option<TokenSetting<'a>>,
    /// The file of CA certificates to trust. `None` if the system's certificates are used, or if no
    /// node uses TLS.
    ca_file: Option<PathBuf>,
    /// The first named node that is on another machine and would get the token over plain HTTP.
    pub(super) exposed_to: Option<String>,
}

enum TokenSetting<'a> {
    Text(&'a str),
    File(PathBuf),
}

impl CredentialArgs {
    /// Uses the flags and the environment variables to select the token and the CA file for a
    /// command that contacts `nodes`. With a token, remote nodes without a scheme get TLS. An error
    /// is a usage error, and quotes no credential.
    pub(super) fn resolve<'a>(
        &'a self,
        variables: &'a Variables,
        nodes: &mut [Endpoint],
    ) -> Result<CredentialSettings<'a>, String> {
        let of_flag = DirectoryFiles::of_flag(self.credentials.as_deref())?;
        let of_variable = path_in(variables, DIRECTORY_VARIABLE)?.map(DirectoryFiles::find);
        let of_variable = of_variable.unwrap_or_default();
        let token = match (&self.token_file, of_flag.token) {
            (Some(path), _) => Some(TokenSetting::File(
                checked_path("--token-file", path)?.into(),
            )),
            (None, Some(path)) => Some(TokenSetting::File(path)),
            (None, None) => token_in(variables)?.or(of_variable.token.map(TokenSetting::File)),
        };
        let ca_file = match (&self.ca_file, of_flag.authority) {
            (Some(path), _) => Some(checked_path("--ca-file", path)?.into()),
            (None, Some(path)) => Some(path),
            (None, None) => {
                (path_in(variables, CA_FILE_VARIABLE)?.map(PathBuf::from)).or(of_variable.authority)
            }
        };
        let has_token = token.is_some();
        let is_tls_requested = nodes.iter().any(Endpoint::uses_tls)
            || self.ca_file.is_some()
            || self.has_directory(variables);
        if has_token {
            nodes.iter_mut().for_each(Endpoint::guard_token);
        }
        let uses_tls = nodes.iter().any(Endpoint::uses_tls);
        let mut plain = nodes.iter().filter(|it| has_token && !it.uses_tls());
        // If the user asked for TLS but forgot `https://`, fail rather than send the token in
        // plaintext. `CAUSET_CA_FILE` alone does not count as asking for TLS, because a shell
        // profile may set it for all clusters.
        if is_tls_requested && let Some(node) = plain.next() {
            return Err(format!(
                "TLS was requested, but {node} would get the token without it; write https://{node}"
            ));
        }
        Ok(CredentialSettings {
            token,
            ca_file: ca_file.filter(|_| uses_tls),
            exposed_to: plain.find(|it| !it.is_loopback()).map(Endpoint::to_string),
        })
    }

    /// Returns these flags with `directory` for `--credentials`, if that flag is missing and the
    /// directory exists.
    pub(super) fn with_default_directory(&self, directory: Option<&Path>) -> Self {
        let default = directory.filter(|it| it.is_dir()).map(Path::to_owned);
        Self {
            credentials: self.credentials.clone().or(default),
            ..self.clone()
        }
    }

    /// True if a flag or a variable names a credentials directory. Nodes that use such a directory
    /// require TLS.
    pub(super) fn has_directory(&self, variables: &Variables) -> bool {
        self.credentials.is_some() || variables.text(DIRECTORY_VARIABLE).is_some()
    }
}

/// The paths of the admin token and the CA certificate in a credentials directory. Each is `None`
/// if the file is missing, as it is in a node's copy of the directory.
#[derive(Default)]
struct DirectoryFiles {
    token: Option<PathBuf>,
    authority: Option<PathBuf>,
}

impl DirectoryFiles {
    fn find(directory: &Path) -> Self {
        let files = CredentialsDirectory::at(directory);
        // Assume that the file exists if the check fails, as for lack of permission. Reading the
        // file then reports the error.
        let existing = |file: FileSource| {
            let may_exist = file.path().try_exists().unwrap_or(true);
            may_exist.then(|| file.path().to_owned())
        };
        Self {
            token: existing(files.admin_token),
            authority: existing(files.authority),
        }
    }

    fn of_flag(directory: Option<&Path>) -> Result<Self, String> {
        let Some(directory) = directory else {
            return Ok(Self::default());
        };
        let files = Self::find(checked_path("--credentials", directory)?);
        if files.token.is_none() && files.authority.is_none() {
            return Err(format!(
                "--credentials: {} is no directory with the files admin-token and ca.pem",
                directory.display()
            ));
        }
        Ok(files)
    }
}

fn token_in(variables: &Variables) -> Result<Option<TokenSetting<'_>>, String> {
    let file = path_in(variables, TOKEN_FILE_VARIABLE)?;
    match (variables.text(TOKEN_VARIABLE), file) {
        // Fail instead of preferring one variable. Either choice would sometimes pick a token with
        // more permissions than the user intends.
        (Some(_), Some(_)) => Err(format!(
            "both {TOKEN_VARIABLE} and {TOKEN_FILE_VARIABLE} are set; unset one of them"
        )),
        (Some(text), None) if Path::new(text).is_file() => Err(format!(
            "{TOKEN_VARIABLE} holds the path of a file; set {TOKEN_FILE_VARIABLE} instead"
        )),
        (Some(text), None) => Ok(Some(TokenSetting::Text(text))),
        (None, file) => Ok(file.map(|it| TokenSetting::File(it.into()))),
    }
}

fn path_in<'a>(variables: &'a Variables, name: &str) -> Result<Option<&'a Path>, String> {
    let path = variables.text(name).map(Path::new);
    path.map(|path| checked_path(name, path)).transpose()
}

/// Returns `path`, or fails if the user seems to have given a credential itself in place of a path.
/// `setting` names the flag or variable for the error.
fn checked_path<'a>(setting: &str, path: &'a Path) -> Result<&'a Path, String> {
    if resembles_credential(&path.to_string_lossy()) && !path.exists() {
        return Err(format!(
            "{setting} takes the path of a file, not its contents; a token itself belongs in \
             {TOKEN_VARIABLE}"
        ));
    }
    Ok(path)
}

impl CredentialSettings<'_> {
    /// Returns the variable or file that holds the token, or `None` if there is no token.
    pub(super) fn token_origin(&self) -> Option<String> {
        self.token.as_ref().map(TokenSetting::origin)
    }

    /// Reads the token and CA files, and returns credentials for the admin client. An error is a
    /// usage error.
    pub(super) fn load(&self) -> Result<Credentials, String> {
        let trust =
            TlsConnector::new(self.ca_file.as_deref()).map_err(|error| error.to_string())?;
        let mut credentials = Credentials::default().with_trust(trust);
        if let Some(token) = &self.token {
            credentials = credentials.with_token(token.open()?, &token.origin());
        }
        if let Some(node) = &self.exposed_to {
            credentials.record_exposure(node);
        }
        Ok(credentials)
    }

    /// Reads the token and CA files, and returns a client session for commands such as `get` and
    /// `put`. An error is a usage error.
    pub(super) fn session(&self, nodes: &[&str]) -> Result<Session, String> {
        let mut builder = Session::builder(nodes);
        match &self.token {
            Some(token @ TokenSetting::Text(text)) => {
                // Validate the token here, because the client library's error would not name the
                // environment variable.
                token.open()?;
                builder = builder.token(*text);
            }
            Some(TokenSetting::File(path)) => builder = builder.token_file(path),
            None => {}
        }
        if let Some(path) = &self.ca_file {
            builder = builder.ca_file(path);
        }
        builder.build().map_err(|error| error.to_string())
    }
}

impl TokenSetting<'_> {
    fn origin(&self) -> String {
        match self {
            Self::Text(_) => TOKEN_VARIABLE.to_owned(),
            Self::File(path) => path.display().to_string(),
        }
    }

    fn open(&self) -> Result<TokenSource, String> {
        match self {
            Self::Text(text) => {
                TokenSource::fixed(text).map_err(|error| format!("{TOKEN_VARIABLE}: {error}"))
            }
            Self::File(path) => TokenSource::file(path).map_err(|error| error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the origin of the token and the node to which the token is exposed.
    fn resolve(args: &CredentialArgs, variables: &str, nodes: &str) -> Result<String, String> {
        let variables = Variables::from_block(variables.as_bytes());
        let mut nodes: Vec<Endpoint> = nodes.split(',').map(|it| it.parse().unwrap()).collect();
        let settings = args.resolve(&variables, &mut nodes)?;
        let parts = settings.token_origin().into_iter();
        Ok(parts
            .chain(settings.exposed_to)
            .collect::<Vec<_>>()
            .join(" "))
    }

    #[test]
    fn the_flag_overrides_both_variables_which_exclude_each_other() {
        let no_flags = CredentialArgs::default();
        let node = "https://a:1";
        let both = "CAUSET_TOKEN=t\0CAUSET_TOKEN_FILE=f\0";
        let flag = CredentialArgs {
            token_file: Some("flag".into()),
            ..CredentialArgs::default()
        };
        assert_eq!(resolve(&flag, both, node).unwrap(), "flag");
        assert!(resolve(&no_flags, both, node).unwrap_err().contains("both"));
        let one_is_empty = "CAUSET_TOKEN=\0CAUSET_TOKEN_FILE=f\0";
        assert_eq!(resolve(&no_flags, one_is_empty, node).unwrap(), "f");
    }

    #[test]
    fn a_token_goes_to_no_plain_node_once_tls_was_requested() {
        let no_flags = CredentialArgs::default();
        let token = "CAUSET_TOKEN=t\0";
        let ca_flag = CredentialArgs {
            ca_file: Some("ca.pem".into()),
            ..CredentialArgs::default()
        };
        for (args, nodes) in [
            (&no_flags, "https://a:1,http://b:1"),
            (&ca_flag, "http://b:1"),
        ] {
            let error = resolve(args, token, nodes).unwrap_err();
            assert!(error.ends_with("write https://b:1"), "{error}");
            assert_eq!(resolve(args, "", nodes).unwrap(), "");
        }
    }

    #[test]
    fn a_token_is_exposed_only_by_plain_http_beyond_loopback() {
        let no_flags = CredentialArgs::default();
        let variables = "CAUSET_TOKEN_FILE=f\0";
        for (nodes, expected) in [
            ("localhost:1,http://a:1,http://b:1", "f a:1"),
            ("localhost:1,a:1", "f"),
            ("127.0.0.1:1", "f"),
            ("https://a:1", "f"),
        ] {
            assert_eq!(resolve(&no_flags, variables, nodes).unwrap(), expected);
        }
    }
}
