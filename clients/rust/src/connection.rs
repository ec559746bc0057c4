//! An HTTP/1 connection to one node.
//!
//! No background task drives the connection: it makes progress only while the caller awaits a
//! request. Cancelling the request drops the connection.

use std::error::Error;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};

use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::RETRY_AFTER;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::Fate;
use crate::dialer::Dialer;
use crate::response::RawResponse;

pub(crate) type Request = hyper::Request<Full<Bytes>>;

/// A connection that carries one request at a time.
#[derive(Debug)]
pub(crate) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: http1::Connection<TokioIo<TcpStream>, Full<Bytes>>,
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
    /// Opens a connection. Fails if it is not open by `deadline`.
    pub(crate) async fn open(dialer: &Dialer, deadline: Instant) -> Result<Self, Failure> {
        let opened = async {
            let stream = dialer.connect().await?;
            stream.set_nodelay(true)?;
            // With zero linger, closing resets the connection, so the kernel does not send the rest
            // of an abandoned request.
            stream.set_zero_linger()?;
            let opened = http1::handshake(TokioIo::new(stream)).await;
            opened.map_err(io::Error::other)
        };
        match timeout_at(deadline, opened).await {
            Ok(Ok((sender, driver))) => Ok(Self { sender, driver }),
            Ok(Err(error)) => Err(Failure::broken(Fate::DidNotHappen, &error)),
            Err(_) => Err(Failure::timeout(Fate::DidNotHappen)),
        }
    }

    /// Sends a request and waits for the whole response until `deadline`.
    pub(crate) async fn send(
        &mut self,
        request: Request,
        deadline: Instant,
    ) -> Result<RawResponse, Failure> {
        let Self { sender, driver } = self;
        let mut exchange = pin!(exchange(sender, request));
        let mut driver = Some(driver);
        let result = poll_fn(|context| {
            let ended = driver
                .as_mut()
                .map(|open| Pin::new(&mut **open).poll(context));
            if ended.is_some_and(|ended| ended.is_ready()) {
                driver = None;
            }
            exchange.as_mut().poll(context)
        });
        let result = timeout_at(deadline, result).await;
        result.unwrap_or_else(|_| Err(Failure::timeout(Fate::MayHaveHappened)))
    }
}

async fn exchange(
    sender: &mut SendRequest<Full<Bytes>>,
    request: Request,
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
    let status = response.status();
    let has_retry_after = response.headers().contains_key(RETRY_AFTER);
    let body = response.into_body().collect().await.map_err(|error| {
        let write = if status.is_success() {
            Fate::Happened
        } else {
            Fate::MayHaveHappened
        };
        Failure::broken(write, &error)
    })?;
    Ok(RawResponse {
        status,
        has_retry_after,
        body: body.to_bytes().into(),
    })
}
