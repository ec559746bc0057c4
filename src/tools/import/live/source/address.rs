//! The URL of a Redis server, and the credentials for it.

use std::fmt;
use std::path::{Path, PathBuf};

use redis_client::{
    Client, ClientTlsConfig, ConnectionAddr, IntoConnectionInfo, ProtocolVersion, TlsCertificates,
    parse_redis_url,
};

const SCHEMES: &[&str] = &[
    "redis",
    "rediss",
    "valkey",
    "valkeys",
    "unix",
    "redis+unix",
    "tcp",
    "tls",
];

/// The message cannot quote the URL, which may hold a password.
const MALFORMED: &str = "the URL is malformed; expected redis[s]://[USER:PASSWORD@]HOST[:PORT]\
    [/DATABASE]; if the password has characters such as / # or ?, give it as REDISCLI_AUTH";

/// The credentials that the URL does not hold.
#[derive(Debug)]
pub(crate) struct SourceCredentials {
    /// A password in the URL takes precedence.
    pub(crate) password: Option<String>,
    /// `None` trusts the system's certificates.
    pub(crate) ca_file: Option<PathBuf>,
    /// The files of the client's certificate and of its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
}

/// A Redis server. It is displayed without its credentials.
pub(crate) struct SourceAddress {
    pub(crate) client: Client,
    /// `None` stands for all databases.
    pub(crate) database: Option<u32>,
}

impl SourceAddress {
    /// True if the user has meant a server instead of a file, even if the URL is mistyped.
    pub(crate) fn is_url(text: &str) -> bool {
        let start = text.trim().split([':', '/']).next().unwrap_or_default();
        let has_scheme = SCHEMES.contains(&&*start.to_lowercase())
            && (text.contains(':') || text.contains("//"));
        let has_port = text
            .rsplit_once(':')
            .is_some_and(|it| it.1.parse::<u16>().is_ok());
        (has_scheme || has_port) && !Path::new(text).exists()
    }

    /// Reads the files of `credentials`, and contacts no server.
    pub(crate) fn parse(text: &str, credentials: &SourceCredentials) -> Result<Self, String> {
        let url = parse_redis_url(text).filter(|it| it.fragment().is_none());
        let url = url.ok_or(MALFORMED)?;
        let path = url.path().trim_matches('/');
        let number = match url
            .query_pairs()
            .find(|it| it.0 == "db" || it.0 == "database")
        {
            Some((_, number)) => Some(number),
            None if path.is_empty() || url.scheme().ends_with("unix") => None,
            None => Some(path.into()),
        };
        let database = number.map(|it| it.parse().or(Err(MALFORMED))).transpose()?;
        let info = url.into_connection_info().or(Err(MALFORMED))?;
        let mut settings = (info.redis_settings().clone())
            .set_db(0)
            .set_protocol(ProtocolVersion::RESP2)
            .set_skip_set_lib_name();
        if let (None, Some(password)) = (settings.password(), &credentials.password) {
            settings = settings.set_password(password);
        }
        let info = info.set_redis_settings(settings);
        let client = if matches!(info.addr(), ConnectionAddr::TcpTls { .. }) {
            Client::build_with_tls(info, credentials.certificates()?)
        } else if credentials.ca_file.is_some() || credentials.identity.is_some() {
            return Err("certificates need a URL that starts with rediss://".to_owned());
        } else {
            Client::open(info)
        };
        let client = client.map_err(|error| format!("cannot use the certificates: {error}"))?;
        Ok(Self { client, database })
    }
}

impl fmt::Display for SourceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.get_connection_info().addr().fmt(f)
    }
}

impl SourceCredentials {
    fn certificates(&self) -> Result<TlsCertificates, String> {
        let read = |path: &PathBuf| {
            std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        };
        let client_tls = match &self.identity {
            Some((certificate, key)) => Some(ClientTlsConfig {
                client_cert: read(certificate)?,
                client_key: read(key)?,
            }),
            None => None,
        };
        let root_cert = self.ca_file.as_ref().map(read).transpose()?;
        Ok(TlsCertificates {
            client_tls,
            root_cert,
        })
    }
}
