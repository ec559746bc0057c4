//! Opens the byte stream to a node: TCP, and TLS for an `https://` address.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::Fate;
use crate::dialer::Dialer;
use crate::metered::{Metered, NodeProgress, Traffic};
use crate::overrides::Network;
use crate::patience::{Limits, Patience};
use crate::request_failure::{Failure, FailureKind};
use crate::stream::Stream;
use crate::tls::TlsConnector;

/// The means to connect to one node.
#[derive(Debug)]
pub struct Endpoint {
    host: String,
    dialer: Dialer,
    tls: Option<TlsConnector>,
    progress: Option<NodeProgress>,
    /// If present, it takes the place of the dialer and of TLS.
    network: Option<Arc<dyn Network>>,
}

/// An open stream that has carried no request yet.
#[derive(Debug)]
pub struct Socket {
    /// The stream, after any TLS handshake.
    pub stream: Box<dyn Stream>,
    /// The address that accepted the connection, or `None` if it has already been reset.
    pub peer: Option<IpAddr>,
    pub(crate) traffic: Arc<Traffic>,
}

impl Endpoint {
    /// Returns the endpoint at `authority`, which is `HOST:PORT`. It uses TLS if given a connector.
    pub fn new(authority: &str, tls: Option<TlsConnector>) -> Self {
        let (host, _port) = authority.rsplit_once(':').unwrap_or((authority, ""));
        Self {
            host: host.to_owned(),
            dialer: Dialer::new(authority),
            tls,
            progress: None,
            network: None,
        }
    }

    pub(crate) fn on(self, network: Option<Arc<dyn Network>>) -> Self {
        Self { network, ..self }
    }

    /// Lets a request wait for as long as any connection of this endpoint makes progress. This
    /// suits a caller that has no other node to try, and whose requests queue on a slow network.
    #[must_use]
    pub fn sharing_progress(mut self) -> Self {
        self.progress = Some(NodeProgress::default());
        self
    }

    /// Opens a stream. Connecting may take one step, and the TLS handshake another.
    ///
    /// # Errors
    /// If either fails or takes too long. No request was sent.
    pub async fn connect(&self, limits: Limits) -> Result<Socket, Failure> {
        if let Some(network) = &self.network {
            let stream = within_step(limits, network.connect(&self.host)).await?;
            let (stream, traffic) = Metered::new(stream, self.progress.clone());
            return Ok(Socket {
                stream: Box::new(stream),
                peer: None,
                traffic,
            });
        }
        let stream = within_step(limits, self.dial()).await?;
        let peer = stream.peer_addr().ok().map(|peer| peer.ip());
        // The meter is beneath TLS, so that a part of a record counts as progress.
        let (stream, traffic) = Metered::new(stream, self.progress.clone());
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(within_step(limits, tls.connect(&self.host, stream)).await?),
            None => Box::new(stream),
        };
        // The bytes of the handshake are no progress of the first request.
        traffic.take();
        Ok(Socket {
            stream,
            peer,
            traffic,
        })
    }

    async fn dial(&self) -> io::Result<TcpStream> {
        let stream = self.dialer.connect().await?;
        stream.set_nodelay(true)?;
        // With zero linger, closing resets the connection, so the kernel does not send the rest of
        // an abandoned request.
        stream.set_zero_linger()?;
        // The kernel would otherwise accept megabytes at once, even for a frozen node, and the
        // count of sent bytes would say nothing about progress. The option is not essential.
        #[cfg(target_os = "linux")]
        let _ = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(64 << 10);
        Ok(stream)
    }
}

/// Awaits one stage of opening a connection, for at most one step.
async fn within_step<T>(
    limits: Limits,
    stage: impl Future<Output = io::Result<T>>,
) -> Result<T, Failure> {
    match timeout_at(Patience::new(limits, Instant::now()).expires(), stage).await {
        Ok(Ok(opened)) => Ok(opened),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => Err(Failure {
            kind: FailureKind::Tls,
            ..Failure::broken(Fate::DidNotHappen, &error)
        }),
        Ok(Err(error)) => Err(Failure::broken(Fate::DidNotHappen, &error)),
        Err(_) => Err(Failure::timeout(Fate::DidNotHappen)),
    }
}
