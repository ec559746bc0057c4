//! Opens the admin client's connections with the dialer and the TLS connector of `causet-client`.
//!
//! awc's own connector would keep the process from exiting during a name lookup, and would spend
//! the whole time limit on an address that does not answer.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use actix_rt::net::{ActixStream, Ready};
use actix_service::{Service, always_ready};
use actix_tls::connect::{ConnectError, ConnectInfo, Connection};
use awc::http::{Method, Uri};
use awc::{ClientRequest, Connector};
use causet_client::{Dialer, TlsConnector, TlsStream};
use futures::future::LocalBoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::credentials::Credentials;
use super::denial::Denial;
use super::endpoint::Endpoint;
use super::error::RequestError;
use super::progress::{Progress, Watched};

/// The kernel accepts no more of a request while this many bytes wait to be sent. Without the limit
/// it queues megabytes, which hide whether an upload is moving.
#[cfg(target_os = "linux")]
const UNSENT_MAX_BYTES: u32 = 64 << 10;

/// The client closes a pooled connection that has been idle for this long. A replica would close it
/// later.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// One connection pool for each scheme. awc finds a pooled connection by host and port alone, so a
/// shared pool could send a request for `https://` over a plain connection.
#[derive(Clone)]
pub(super) struct Pools {
    plain: awc::Client,
    tls: awc::Client,
    targets: Targets,
}

impl Pools {
    pub(super) fn new(connect_timeout: Duration, credentials: &Credentials) -> Self {
        let targets = Targets::default();
        let pool = |layer| {
            let targets = targets.clone();
            let connector = Connector::new()
                .connector(Opener { targets, layer })
                .limit(0)
                .timeout(connect_timeout)
                .conn_keep_alive(IDLE_TIMEOUT);
            // awc's own timeout ends at the response head, so the client applies its own.
            awc::Client::builder()
                .connector(connector)
                .disable_timeout()
                .disable_redirects()
                .no_default_headers()
                .finish()
        };
        Self {
            plain: pool(Layer::Plain(credentials.clone())),
            tls: pool(Layer::Tls(credentials.tls())),
            targets,
        }
    }

    pub(super) fn request(&self, method: Method, node: &Endpoint, path: &str) -> ClientRequest {
        let pool = if node.uses_tls() {
            &self.tls
        } else {
            &self.plain
        };
        // awc is built without TLS and would refuse the scheme `https`. The pool adds the TLS.
        pool.request(method, format!("http://{node}{path}"))
    }

    /// Returns the progress of the replica that `uri` names.
    pub(super) fn progress(&self, uri: &Uri) -> Progress {
        self.targets.get(uri).progress.clone()
    }
}

/// Holds the state of each `HOST:PORT` that the command has contacted.
#[derive(Debug, Clone, Default)]
struct Targets(Rc<RefCell<HashMap<String, Rc<Target>>>>);

#[derive(Debug)]
struct Target {
    dialer: Dialer,
    progress: Progress,
}

impl Targets {
    fn get(&self, uri: &Uri) -> Rc<Target> {
        let mut targets = self.0.borrow_mut();
        let entry = targets.entry(authority(uri).to_owned());
        Rc::clone(entry.or_insert_with_key(|authority| {
            let (dialer, progress) = (Dialer::new(authority), Progress::default());
            Rc::new(Target { dialer, progress })
        }))
    }
}

fn authority(uri: &Uri) -> &str {
    uri.authority().map_or("", |authority| authority.as_str())
}

/// The protocol between TCP and HTTP.
#[derive(Debug, Clone)]
enum Layer {
    /// None. The credentials record a connection that exposes their token.
    Plain(Credentials),
    Tls(TlsConnector),
}

impl Layer {
    /// Prepares a new connection for HTTP. A handshake that cannot succeed fails with a [`Denial`]
    /// inside the error.
    async fn wrap(&self, stream: TcpStream, uri: &Uri) -> io::Result<Box<dyn Stream>> {
        match self {
            Self::Plain(credentials) => {
                let peer = stream.peer_addr();
                if peer.is_ok_and(|peer| !peer.ip().to_canonical().is_loopback()) {
                    credentials.record_exposure(authority(uri));
                }
                Ok(Box::new(stream))
            }
            Self::Tls(tls) => match tls.connect(uri.host().unwrap_or_default(), stream).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    Err(io::Error::other(Denial::of_handshake(&error.to_string())))
                }
                Err(error) => Err(error),
            },
        }
    }
}

/// Opens connections to one node, for a caller that speaks HTTP itself.
#[derive(Debug)]
pub(crate) struct NodeConnector {
    uri: Uri,
    dialer: Dialer,
    layer: Layer,
}

impl NodeConnector {
    pub(crate) fn new(node: &Endpoint, credentials: &Credentials) -> Self {
        let uri = format!("http://{node}/").parse();
        Self {
            uri: uri.expect("an endpoint is the authority of a URI"),
            dialer: Dialer::new(&node.to_string()),
            layer: if node.uses_tls() {
                Layer::Tls(credentials.tls())
            } else {
                Layer::Plain(credentials.clone())
            },
        }
    }

    /// Opens a connection. The caller sets the time limit.
    pub(crate) async fn connect(&self) -> Result<Box<dyn Stream>, RequestError> {
        let stream = async {
            let stream = self.dialer.connect().await?;
            stream.set_nodelay(true)?;
            self.layer.wrap(stream, &self.uri).await
        };
        stream.await.map_err(RequestError::of_connecting)
    }
}

/// A TCP connection, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + std::fmt::Debug {
    fn socket(&self) -> &TcpStream;
}

impl Stream for TcpStream {
    fn socket(&self) -> &TcpStream {
        self
    }
}

impl Stream for TlsStream<TcpStream> {
    fn socket(&self) -> &TcpStream {
        self.get_ref().0
    }
}

impl ActixStream for Watched<Box<dyn Stream>> {
    fn poll_read_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<Ready>> {
        ActixStream::poll_read_ready(self.get_ref().socket(), context)
    }

    fn poll_write_ready(&self, context: &mut Context<'_>) -> Poll<io::Result<Ready>> {
        ActixStream::poll_write_ready(self.get_ref().socket(), context)
    }
}

/// Opens the connections of one pool.
#[derive(Debug, Clone)]
struct Opener {
    targets: Targets,
    layer: Layer,
}

impl Service<ConnectInfo<Uri>> for Opener {
    type Response = Connection<Uri, Watched<Box<dyn Stream>>>;
    type Error = ConnectError;
    type Future = LocalBoxFuture<'static, Result<Self::Response, ConnectError>>;

    always_ready!();

    fn call(&self, info: ConnectInfo<Uri>) -> Self::Future {
        let (uri, layer) = (info.request().clone(), self.layer.clone());
        let target = self.targets.get(&uri);
        Box::pin(async move {
            let stream = target.dialer.connect().await.map_err(ConnectError::Io)?;
            // Some sandboxed kernels lack this option, and the connection works without it.
            #[cfg(target_os = "linux")]
            let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_MAX_BYTES);
            let stream = layer.wrap(stream, &uri).await.map_err(ConnectError::Io)?;
            let stream = Watched::new(stream, target.progress.clone());
            Ok(Connection::new(uri, stream))
        })
    }
}
