//! An HTTP/1 connection to one node.
//!
//! No background task drives the connection: it makes progress only while the caller awaits a
//! request or the next part of an event stream. Cancelling the request drops the connection.

use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::{fmt, io};

use http_body_util::{BodyExt, Full};
use hyper::StatusCode;
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{AGE, CONNECTION, CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::Fate;
use crate::dialer::Dialer;
use crate::metered::{Metered, Traffic};
use crate::nodes::Address;
use crate::patience::{Limits, Patience};
use crate::tls::TlsConnector;

pub(crate) type Request = hyper::Request<Full<Bytes>>;

/// The header that carries metadata tokens, separated by commas.
pub(crate) const CAUSAL_METADATA: &str = "causal-metadata";

/// The media type of server-sent events.
pub(crate) const EVENT_STREAM: &str = "text/event-stream";

/// An HTTP response whose body has not been parsed.
#[derive(Debug, Default)]
pub(crate) struct RawResponse {
    pub(crate) status: StatusCode,
    /// True if the response has a `Retry-After` header. With status 503, that header means that the
    /// request had no effect.
    pub(crate) has_retry_after: bool,
    /// True if the response has a `Causal-Metadata` header.
    pub(crate) has_echo: bool,
    /// The time that the response has spent in a cache, by its `Age` header; 0 without one.
    pub(crate) age_s: u64,
    /// True if the node closes the connection after this response.
    pub(crate) will_close: bool,
    /// Empty for an event stream.
    pub(crate) body: Vec<u8>,
    /// The connection, if the response is an event stream and therefore still arriving.
    pub(crate) stream: Option<Box<Connection>>,
}

/// A node's address, and the means to connect to it.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) address: Address,
    pub(crate) dialer: Dialer,
    /// `None` for an `http://` address.
    pub(crate) tls: Option<TlsConnector>,
}

/// A TCP stream, with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection that carries one request at a time.
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: http1::Connection<TokioIo<Box<dyn Stream>>, Full<Bytes>>,
    /// True once `driver` has completed.
    has_ended: bool,
    traffic: Arc<Traffic>,
    /// The body of the response, if that is an event stream.
    events: Option<Incoming>,
}

// The buffers of the stream stay out, because they may hold an access token.
impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

/// A request that got no complete response.
#[derive(Debug)]
pub(crate) struct Failure {
    /// If the request was a write, whether it may have taken effect.
    pub(crate) write: Fate,
    pub(crate) reason: String,
    pub(crate) kind: FailureKind,
}

/// How a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The node did not respond before the deadline.
    Timeout,
    /// The node refused or broke the connection.
    Broken,
    /// A reused idle connection broke. Nodes close idle connections routinely, so the client does
    /// not record this as a failure of the node.
    Idle,
    /// The TLS handshake failed in a way that another attempt would repeat. Nothing was sent.
    Tls,
}

impl Failure {
    fn timeout(write: Fate) -> Self {
        Self {
            write,
            reason: "no answer in time".to_owned(),
            kind: FailureKind::Timeout,
        }
    }

    fn broken(write: Fate, error: &dyn Error) -> Self {
        let reason = match error.source() {
            Some(cause) => format!("{error}: {cause}"),
            None => error.to_string(),
        };
        let kind = FailureKind::Broken;
        Self {
            write,
            reason,
            kind,
        }
    }
}

impl Connection {
    /// Opens a connection. Connecting may take one step, and the TLS handshake another.
    pub(crate) async fn open(endpoint: &Endpoint, limits: Limits) -> Result<Self, Failure> {
        let stream = within_step(limits, connect(&endpoint.dialer)).await?;
        // The meter is beneath TLS, so that a part of a record counts as progress.
        let (stream, traffic) = Metered::new(stream);
        let stream: Box<dyn Stream> = match &endpoint.tls {
            Some(tls) => {
                let handshake = tls.connect(endpoint.address.host(), stream);
                Box::new(within_step(limits, handshake).await?)
            }
            None => Box::new(stream),
        };
        // The bytes of the handshake are no progress of the first request.
        traffic.take();
        let opened = http1::handshake(TokioIo::new(stream)).await;
        let (sender, driver) =
            opened.map_err(|error| Failure::broken(Fate::DidNotHappen, &error))?;
        Ok(Self {
            sender,
            driver,
            has_ended: false,
            traffic,
            events: None,
        })
    }

    /// Sends a request and waits for the whole response, for as long as [`Patience`] allows. Of an
    /// event stream, it awaits only the head.
    pub(crate) async fn send(
        &mut self,
        request: Request,
        limits: Limits,
    ) -> Result<RawResponse, Failure> {
        if Instant::now() >= limits.deadline {
            return Err(Failure::timeout(Fate::DidNotHappen));
        }
        let has_succeeded = AtomicBool::new(false);
        let (sender, events) = (&mut self.sender, &mut self.events);
        let mut exchange = pin!(exchange(sender, request, &has_succeeded, events));
        let (mut driver, traffic) = (Some(&mut self.driver), &self.traffic);
        let mut patience = Patience::new(limits, Instant::now());
        let mut timer = pin!(sleep_until(patience.expires()));
        poll_fn(|context| {
            driver.take_if(|open| Pin::new(&mut **open).poll(context).is_ready());
            self.has_ended = driver.is_none();
            let (sent, received) = traffic.take();
            if let Poll::Ready(result) = exchange.as_mut().poll(context) {
                return Poll::Ready(result);
            }
            patience.sent(sent, Instant::now());
            patience.received(received, Instant::now());
            timer.as_mut().reset(patience.expires());
            let timed_out = |()| Err(Failure::timeout(fate_once_sent(&has_succeeded)));
            timer.as_mut().poll(context).map(timed_out)
        })
        .await
    }

    /// True if the last response is an event stream. The connection then takes no further request.
    pub(crate) fn is_streaming(&self) -> bool {
        self.events.is_some()
    }

    /// Polls for the next bytes of the event stream. Returns `None` at its end, clean or not.
    pub(crate) fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.has_ended = self.has_ended || Pin::new(&mut self.driver).poll(context).is_ready();
        let Some(events) = &mut self.events else {
            return Poll::Ready(None);
        };
        match Pin::new(events).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => Poll::Ready(frame.into_data().ok()),
            Poll::Pending if !self.has_ended => Poll::Pending,
            _ => Poll::Ready(None),
        }
    }

    /// True if any byte has arrived since the last call, even a part of a TLS record.
    pub(crate) fn has_received(&self) -> bool {
        self.traffic.take().1 > 0
    }
}

async fn connect(dialer: &Dialer) -> io::Result<TcpStream> {
    let stream = dialer.connect().await?;
    stream.set_nodelay(true)?;
    // With zero linger, closing resets the connection, so the kernel does not send the rest of an
    // abandoned request.
    stream.set_zero_linger()?;
    Ok(stream)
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

fn fate_once_sent(has_succeeded: &AtomicBool) -> Fate {
    if has_succeeded.load(Ordering::Relaxed) {
        Fate::Happened
    } else {
        Fate::MayHaveHappened
    }
}

/// Sends a request and reads its response. Sets `has_succeeded` as soon as a 2xx status arrives.
/// Leaves the body of an event stream unread, in `events`.
async fn exchange(
    sender: &mut SendRequest<Full<Bytes>>,
    request: Request,
    has_succeeded: &AtomicBool,
    events: &mut Option<Incoming>,
) -> Result<RawResponse, Failure> {
    let ready = sender.ready().await;
    ready.map_err(|error| Failure::broken(Fate::DidNotHappen, &error))?;
    let response = sender.send_request(request).await.map_err(|error| {
        // hyper reports a request that it never sent as canceled.
        let write = if error.is_canceled() {
            Fate::DidNotHappen
        } else {
            Fate::MayHaveHappened
        };
        Failure::broken(write, &error)
    })?;
    let (head, body) = response.into_parts();
    has_succeeded.store(head.status.is_success(), Ordering::Relaxed);
    let body = if head.status == StatusCode::OK && is_event_stream(&head.headers) {
        *events = Some(body);
        Vec::new()
    } else {
        let body = body.collect().await;
        let body = body.map_err(|error| Failure::broken(fate_once_sent(has_succeeded), &error))?;
        body.to_bytes().into()
    };
    let age = head.headers.get(AGE).and_then(|age| age.to_str().ok());
    let connection = head.headers.get(CONNECTION);
    Ok(RawResponse {
        status: head.status,
        has_retry_after: head.headers.contains_key(RETRY_AFTER),
        has_echo: head.headers.contains_key(CAUSAL_METADATA),
        age_s: age.and_then(|age| age.parse().ok()).unwrap_or(0),
        will_close: connection.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"close")),
        body,
        stream: None,
    })
}

fn is_event_stream(headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let media_type = content_type.and_then(|it| it.split(';').next());
    media_type.is_some_and(|it| it.trim().eq_ignore_ascii_case(EVENT_STREAM))
}
