//! An HTTP/1 connection to one node.
//!
//! No background task drives the connection: it makes progress only while the caller awaits a
//! request or the next part of a response. Cancelling the request drops the connection.

use std::fmt;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{AGE, CONNECTION, CONTENT_TYPE, HeaderMap, RETRY_AFTER};
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::time::Instant;

use crate::Fate;
use crate::endpoint::Socket;
use crate::metered::Traffic;
use crate::patience::Limits;
use crate::request_failure::Failure;
use crate::stream::Stream;

/// A request with its whole body.
pub type Request = hyper::Request<Full<Bytes>>;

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

/// A connection that carries one request at a time.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: Driver,
    /// The body of the response, if the caller reads it in parts.
    body: Option<Incoming>,
}

type HyperConnection = http1::Connection<TokioIo<Box<dyn Stream>>, Full<Bytes>>;

/// Moves the bytes of a connection.
struct Driver {
    /// `None` once the connection has ended. Dropping it fails the requests that it has not taken.
    open: Option<HyperConnection>,
    traffic: Arc<Traffic>,
}

// The buffers of the stream stay out, because they may hold an access token.
impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").finish_non_exhaustive()
    }
}

impl Connection {
    /// Starts HTTP on `socket`.
    ///
    /// # Errors
    /// If the socket has already failed.
    pub async fn over(socket: Socket) -> Result<Self, Failure> {
        let opened = http1::handshake(TokioIo::new(socket.stream)).await;
        let (sender, open) = opened.map_err(|error| Failure::broken(Fate::DidNotHappen, &error))?;
        let open = Some(open);
        let traffic = socket.traffic;
        Ok(Self {
            sender,
            driver: Driver { open, traffic },
            body: None,
        })
    }

    /// Sends a request and waits for the whole response, for as long as `limits` allow. Of an event
    /// stream, it awaits only the head.
    pub(crate) async fn send(
        &mut self,
        request: Request,
        limits: Limits,
    ) -> Result<RawResponse, Failure> {
        if Instant::now() >= limits.deadline {
            return Err(Failure::timeout(Fate::DidNotHappen));
        }
        let has_succeeded = AtomicBool::new(false);
        let exchange = exchange(&mut self.sender, request, &has_succeeded, &mut self.body);
        let result = self.driver.run(limits, exchange).await;
        result.unwrap_or_else(|| Err(Failure::timeout(fate_once_sent(&has_succeeded))))
    }

    /// Sends a request and waits for the head of the response. [`Self::next_chunk`] reads its body.
    ///
    /// # Errors
    /// If the connection breaks, or the node stalls.
    pub async fn begin(&mut self, request: Request, limits: Limits) -> Result<StatusCode, Failure> {
        let response = self
            .driver
            .run(limits, head(&mut self.sender, request))
            .await;
        let response = response.ok_or_else(|| Failure::timeout(Fate::MayHaveHappened))??;
        let status = response.status();
        self.body = Some(response.into_body());
        Ok(status)
    }

    /// Returns the next bytes of the body, or `None` at its end.
    ///
    /// # Errors
    /// If the connection breaks before the end, or the node stalls during this call.
    pub async fn next_chunk(&mut self, limits: Limits) -> Result<Option<Bytes>, Failure> {
        let Some(body) = &mut self.body else {
            return Ok(None);
        };
        let frame = self.driver.run(limits, body.frame()).await;
        let frame = frame.ok_or_else(|| Failure::timeout(Fate::MayHaveHappened))?;
        let broken = |error| Failure::broken(Fate::MayHaveHappened, &error);
        let frame = frame.transpose().map_err(broken)?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }

    /// True if the last response is an event stream. The connection then takes no further request.
    pub(crate) fn is_streaming(&self) -> bool {
        self.body.is_some()
    }

    /// Polls for the next bytes of the event stream. Returns `None` at its end, clean or not.
    pub(crate) fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        self.driver.poll(context);
        let Some(events) = &mut self.body else {
            return Poll::Ready(None);
        };
        match Pin::new(events).poll_frame(context) {
            Poll::Ready(Some(Ok(frame))) => Poll::Ready(frame.into_data().ok()),
            Poll::Pending if self.driver.open.is_some() => Poll::Pending,
            _ => Poll::Ready(None),
        }
    }

    /// True if any byte has arrived since the last call, even a part of a TLS record.
    pub(crate) fn has_received(&self) -> bool {
        self.driver.traffic.take().1 > 0
    }
}

impl Driver {
    fn poll(&mut self, context: &mut Context<'_>) {
        (self.open).take_if(|open| Pin::new(open).poll(context).is_ready());
    }

    /// Drives the connection until `work` ends. Returns `None` if `limits` end it first.
    async fn run<T>(&mut self, limits: Limits, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let traffic = Arc::clone(&self.traffic);
        let driven = poll_fn(|context| {
            self.poll(context);
            work.as_mut().poll(context)
        });
        limits.watch(&traffic, driven).await
    }
}

/// Sends a request and waits for the head of its response.
async fn head(
    sender: &mut SendRequest<Full<Bytes>>,
    request: Request,
) -> Result<Response<Incoming>, Failure> {
    let ready = sender.ready().await;
    ready.map_err(|error| Failure::broken(Fate::DidNotHappen, &error))?;
    sender.send_request(request).await.map_err(|error| {
        // hyper reports a request that it never sent as canceled.
        let write = if error.is_canceled() {
            Fate::DidNotHappen
        } else {
            Fate::MayHaveHappened
        };
        Failure::broken(write, &error)
    })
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
    let (head, body) = head(sender, request).await?.into_parts();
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
