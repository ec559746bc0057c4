//! The address of a Redis server, the credentials for it, and the opening of a connection.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use redis_client::aio::MultiplexedConnection;
use redis_client::{
    AsyncConnectionConfig, Client, ClientTlsConfig, ConnectionAddr, ProtocolVersion, RedisResult,
    TlsCertificates,
};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::url::{self, SourceUrl};
use crate::terminal::eprint_line;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit for a reply. A string of 8 MiB takes half of this time on the slowest supported
/// network.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(70);

/// The credentials for the source Redis that the user gives outside its URL.
pub(crate) struct SourceCredentials {
    /// Used only if the URL has no password before its host.
    pub(crate) password: Option<String>,
    pub(crate) tls: SourceTls,
}

/// The TLS settings for connecting to the source Redis.
pub(crate) enum SourceTls {
    /// The system's certificates are trusted.
    System {
        /// The files of the client's certificate and private key.
        identity: Option<(PathBuf, PathBuf)>,
    },
    /// A TLS configuration with the certificate checks that the user has chosen.
    Custom(Arc<ClientConfig>),
}

/// The address and connection settings of a Redis server. `Display` omits the credentials.
pub(crate) struct SourceAddress {
    client: Client,
    /// A TLS configuration to use instead of the one in `client`, because the Redis client library
    /// does not accept custom certificate checks.
    custom_tls: Option<Arc<ClientConfig>>,
    /// The database to copy. `None` stands for all databases.
    pub(crate) database: Option<u32>,
}

impl SourceAddress {
    /// True if `text` looks like a server's URL, even a mistyped one, instead of a file name.
    pub(crate) fn is_url(text: &str) -> bool {
        url::is_url(text)
    }

    /// Parses the URL `text`, and prints a warning for each part that is ignored. Reads the
    /// certificate files that `credentials` names, but contacts no server.
    pub(crate) fn parse(text: &str, credentials: SourceCredentials) -> Result<Self, String> {
        let url = SourceUrl::parse(text)?;
        for warning in &url.warnings {
            eprint_line(&format!("warning: {warning}"));
        }
        let mut settings = (url.info.redis_settings().clone())
            .set_db(0)
            .set_protocol(ProtocolVersion::RESP2)
            .set_skip_set_lib_name();
        if let (None, Some(user)) = (settings.username(), url.user) {
            settings = settings.set_username(user);
        }
        if let (None, Some(password)) = (settings.password(), credentials.password.or(url.password))
        {
            settings = settings.set_password(password);
        }
        let info = url.info.set_redis_settings(settings);
        let uses_tls = matches!(info.addr(), ConnectionAddr::TcpTls { .. });
        let (client, custom_tls) = match credentials.tls {
            SourceTls::System { identity } if uses_tls => {
                let certificates = system_certificates(identity.as_ref())?;
                (Client::build_with_tls(info, certificates), None)
            }
            SourceTls::Custom(config) if uses_tls => (Client::open(info), Some(config)),
            SourceTls::System { identity: None } => (Client::open(info), None),
            _ => return Err("certificates need a URL that starts with rediss://".to_owned()),
        };
        Ok(Self {
            client: client.map_err(|error| format!("cannot use the certificates: {error}"))?,
            custom_tls,
            database: url.database,
        })
    }

    /// Returns the address of another server, which is reached with the same credentials and TLS.
    pub(super) fn of_peer(&self, peer_host: &str, peer_port: u16) -> Result<Self, String> {
        let info = self.client.get_connection_info().clone();
        let mut address = info.addr().clone();
        if let ConnectionAddr::TcpTls { host, port, .. } = &mut address {
            peer_host.clone_into(host);
            *port = peer_port;
        } else {
            address = ConnectionAddr::Tcp(peer_host.to_owned(), peer_port);
        }
        Ok(Self {
            client: Client::open(info.set_addr(address)).map_err(|error| error.to_string())?,
            custom_tls: self.custom_tls.clone(),
            database: self.database,
        })
    }

    pub(super) fn has_custom_tls(&self) -> bool {
        self.custom_tls.is_some()
    }

    pub(super) async fn open(&self) -> RedisResult<MultiplexedConnection> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(CONNECT_TIMEOUT))
            .set_response_timeout(Some(RESPONSE_TIMEOUT));
        let info = self.client.get_connection_info();
        let (Some(tls), ConnectionAddr::TcpTls { host, port, .. }) =
            (&self.custom_tls, info.addr())
        else {
            let client = &self.client;
            return Box::pin(client.get_multiplexed_async_connection_with_config(&config)).await;
        };
        let connecting = async {
            let name = ServerName::try_from(host.clone()).map_err(io::Error::other)?;
            let socket = TcpStream::connect((host.as_str(), *port)).await?;
            socket.set_nodelay(true)?;
            let stream = TlsConnector::from(tls.clone())
                .connect(name, socket)
                .await?;
            MultiplexedConnection::new_with_config(info.redis_settings(), stream, config).await
        };
        let connected = timeout(CONNECT_TIMEOUT, Box::pin(connecting)).await;
        let (connection, driver) = connected.map_err(io::Error::from)??;
        // The task ends once the connection and its clones are dropped.
        actix_rt::spawn(driver);
        Ok(connection)
    }
}

impl fmt::Display for SourceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.client.get_connection_info().addr().fmt(f)
    }
}

fn system_certificates(identity: Option<&(PathBuf, PathBuf)>) -> Result<TlsCertificates, String> {
    let read = |path: &PathBuf| {
        std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
    };
    let client_tls = match identity {
        Some((certificate, key)) => Some(ClientTlsConfig {
            client_cert: read(certificate)?,
            client_key: read(key)?,
        }),
        None => None,
    };
    Ok(TlsCertificates {
        client_tls,
        root_cert: None,
    })
}
