//! One attempt of a call at one node, with proof that the node received the session's metadata.
//!
//! A node that gets no metadata serves the request anyway, possibly with old data. A response
//! therefore counts only if each channel that the request relied on is proven:
//!
//! - The node echoes the `Causal-Metadata` header of a request, unless the metadata exceeds 8 KiB.
//! - A PUT, a PATCH or a batch cannot succeed without its body.
//! - In all other cases, a probe goes first. It has malformed content in the channel, which the
//!   node rejects with a known error only if the content arrives.
//!
//! A read can be repeated, so it hopes for the echo. A write does so only if the node's last
//! response had one. A watch has only the header, and always probes it.
//!
//! "Token" in this module means a metadata token. [`Cluster`] adds the access token.

use std::sync::Mutex;
use std::time::Duration;

use hyper::header::{ACCEPT, HeaderValue};
use hyper::{Method, StatusCode};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::connection::{Connection, EVENT_STREAM, RawResponse, Request};
use crate::context::{CausalContext, Token};
use crate::error::Fate;
use crate::lock::lock;
use crate::patience::Limits;
use crate::rejection::Rejection;
use crate::report::Report;
use crate::request::{IfMissing, Operation, OperationKind, Probe, address};
use crate::response::{Reply, Setback, classify, needed_upgrade};
use crate::route::{Envelope, Route, always_has_body};

/// A node waits this long for other replicas, which adds to its silence.
const REPLICATION_WAIT: Duration = Duration::from_secs(1);

/// The work of a call, which the caller attempts at one node after another.
pub(crate) trait Job: Sync {
    type Output: Send;

    fn kind(&self) -> OperationKind;

    /// True if a node may serve the job without a dependency, when the session prefers that.
    fn may_waive(&self) -> bool {
        false
    }

    fn run(
        &self,
        attempt: &mut Attempt<'_>,
    ) -> impl Future<Output = Result<Self::Output, Setback>> + Send;
}

impl Job for Operation {
    type Output = Reply;

    fn kind(&self) -> OperationKind {
        self.kind
    }

    fn may_waive(&self) -> bool {
        self.kind != OperationKind::ConditionalWrite
    }

    async fn run(&self, attempt: &mut Attempt<'_>) -> Result<Reply, Setback> {
        if self.replicas.is_some() {
            attempt.limits.step += REPLICATION_WAIT;
        }
        let mut result = attempt.run(self).await;
        if let Err(setback) = &result
            && setback.may_concern_force(self)
            && let Some(unforced) = self.unforced()
        {
            result = attempt.run(&unforced).await;
        }
        if let Err(Setback::Refused(refusal)) = &mut result
            && refusal.reason == "Key is too long"
            && let Some(key) = self.decoded_key()
        {
            let chars = key.chars().count();
            refusal.reason = format!(
                "Key is too long: it has {chars} characters; raise --key-max-chars on the replicas"
            );
        }
        match result {
            Ok(reply) if self.needs_key && reply.status == StatusCode::NOT_FOUND => {
                Err(Setback::Rejected {
                    key: self.decoded_key().unwrap_or_default(),
                    cause: Rejection::KeyAbsent,
                    detail: "the patch applies only to an existing key".to_owned(),
                })
            }
            Ok(reply) => match reply.body.rejection().zip(self.decoded_key()) {
                Some((cause, key)) => Err(Setback::Rejected {
                    key,
                    cause,
                    detail: reply.body.detail.unwrap_or_default(),
                }),
                None => Ok(reply),
            },
            failure => failure,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Attempt<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) node: usize,
    pub(crate) route: &'a mut Route,
    pub(crate) limits: Limits,
    pub(crate) if_missing: IfMissing,
    pub(crate) session: &'a Mutex<CausalContext>,
    pub(crate) report: &'a Mutex<Report>,
    /// The session's context at the start of the call. Tokens that concurrent calls add later are
    /// left out, so that merging comes to an end.
    pub(crate) needed: &'a mut CausalContext,
}

impl Attempt<'_> {
    /// Executes the operation. First merges the needed tokens until they fit into one request.
    async fn run(&mut self, operation: &Operation) -> Result<Reply, Setback> {
        loop {
            if self.loses_body(operation) {
                return Err(Setback::Undeliverable(self.route.obstacle()));
            }
            let envelope = self.route.pack(&operation.method, self.needed.tokens());
            if envelope.len() < self.needed.tokens().len() {
                self.merge(operation)
                    .await
                    .map_err(Setback::without_effect)?;
            } else if let Some(reply) = self.exchange(operation, &envelope).await? {
                return Ok(reply);
            }
        }
    }

    /// Opens the event stream of `watch` with the needed tokens. If they do not fit into the
    /// header, first merges them by the read `merging`.
    pub(crate) async fn open_in_session(
        &mut self,
        watch: &Operation,
        merging: &Operation,
    ) -> Result<Box<Connection>, Setback> {
        loop {
            let Some(envelope) = self.route.pack_header(self.needed.tokens()) else {
                self.merge_by(merging).await?;
                continue;
            };
            match self.probe_and_open(watch, &envelope).await {
                Ok(Some(stream)) => return Ok(stream),
                Ok(None) => self.route.header_removed(),
                Err(Setback::Refused(refusal))
                    if refusal.may_concern_header() && !envelope.header.is_empty() =>
                {
                    self.route.header_rejected(&envelope, refusal.status);
                }
                Err(setback) => return Err(setback),
            }
        }
    }

    /// Returns `None` if the header does not reach the node.
    async fn probe_and_open(
        &mut self,
        watch: &Operation,
        envelope: &Envelope,
    ) -> Result<Option<Box<Connection>>, Setback> {
        if !envelope.header.is_empty() && !self.arrives(watch, Probe::Header(envelope)).await? {
            return Ok(None);
        }
        self.open(watch, envelope).await.map(Some)
    }

    /// Opens the event stream of `watch`, on a new connection.
    pub(crate) async fn open(
        &mut self,
        watch: &Operation,
        envelope: &Envelope,
    ) -> Result<Box<Connection>, Setback> {
        let request = watch.request(envelope).map(|mut request| {
            let events = HeaderValue::from_static(EVENT_STREAM);
            request.headers_mut().insert(ACCEPT, events);
            request
        });
        let mut response = self.transmit(request, Duration::ZERO).await?;
        if let Some(stream) = response.stream.take() {
            return Ok(stream);
        }
        let status = classify(&response)?.status.as_u16();
        Err(Setback::Transient {
            write: Fate::DidNotHappen,
            reason: format!("{status} without an event stream"),
        })
    }

    /// Replaces several tokens by one, with a dry run of the operation: the metadata of a response
    /// covers every token of its request.
    async fn merge(&mut self, operation: &Operation) -> Result<(), Setback> {
        // A PUT is safe even if a proxy drops its body, but a full store takes only removals.
        let may_remove = matches!(operation.method, Method::DELETE | Method::PATCH);
        match self.merge_by(&operation.dry_run(Method::PUT)).await {
            Err(Setback::Full(_)) if may_remove => {
                self.merge_by(&operation.dry_run(Method::DELETE)).await
            }
            result => result,
        }
    }

    async fn merge_by(&mut self, dry_run: &Operation) -> Result<(), Setback> {
        let envelope = self.route.pack(&dry_run.method, self.needed.tokens());
        if envelope.len() < 2 || self.loses_body(dry_run) {
            return Err(Setback::Undeliverable(self.route.obstacle()));
        }
        self.exchange(dry_run, &envelope).await.map(drop)
    }

    fn loses_body(&self, operation: &Operation) -> bool {
        operation.needs_body() && self.route.drops_body(&operation.method)
    }

    /// Sends the operation with these tokens. Returns `None` if that had no effect, and the caller
    /// should pack the tokens again because more is now known about the route.
    async fn exchange(
        &mut self,
        operation: &Operation,
        envelope: &Envelope,
    ) -> Result<Option<Reply>, Setback> {
        match self.probe_and_send(operation, envelope).await {
            // A proxy's 400 may also concern an optional body, which is given up first.
            Err(Setback::Refused(refusal))
                if refusal.status == 400 && operation.has_optional_body() =>
            {
                Err(Setback::Refused(refusal))
            }
            Err(Setback::Refused(refusal))
                if refusal.may_concern_header() && !envelope.header.is_empty() =>
            {
                self.route.header_rejected(envelope, refusal.status);
                Ok(None)
            }
            result => result,
        }
    }

    async fn probe_and_send(
        &mut self,
        operation: &Operation,
        envelope: &Envelope,
    ) -> Result<Option<Reply>, Setback> {
        let uses_body = operation.needs_body() || envelope.body.is_some();
        if uses_body && !always_has_body(&operation.method) && !self.body_arrives(operation).await?
        {
            self.route.body_dropped(&operation.method);
            return Ok(None);
        }
        let is_read = operation.kind == OperationKind::Read;
        let expects_echo = self.cluster.echoes(self.node).unwrap_or(is_read);
        let probes_header = !envelope.header.is_empty() && !expects_echo;
        if probes_header && !self.arrives(operation, Probe::Header(envelope)).await? {
            self.route.header_removed();
            return Ok(None);
        }
        let request = operation.request(envelope);
        let reply = self.send(request, operation).await?;
        if !envelope.header.is_empty() {
            self.cluster.set_echoes(self.node, reply.has_echo);
        }
        if envelope.header.is_empty() || probes_header || reply.has_echo {
            self.learn(&envelope.tokens(), &reply);
        } else if !is_read && reply.status.is_success() {
            // The write cannot be undone, but the session keeps the tokens of the header.
            self.learn(envelope.body.as_slice(), &reply);
        } else {
            return Ok(None);
        }
        Ok(Some(reply))
    }

    async fn body_arrives(&mut self, operation: &Operation) -> Result<bool, Setback> {
        let is_optional = self.route.prefers_body() && !operation.needs_body();
        match self.arrives(operation, Probe::Body).await {
            // Some proxies reject a body that others would drop.
            Err(Setback::Refused(_) | Setback::Denied(_)) if is_optional => Ok(false),
            result => result,
        }
    }

    /// True if the malformed content of the probe reaches the node.
    async fn arrives(&mut self, operation: &Operation, probe: Probe<'_>) -> Result<bool, Setback> {
        let response = self.transmit(operation.probe(probe), Duration::MAX).await;
        let served = response.and_then(|response| match response.stream {
            Some(_) => Ok(()),
            None => classify(&response).map(drop),
        });
        match served {
            Ok(()) => Ok(false),
            Err(Setback::Refused(refusal))
                if refusal.is_from_node && refusal.status == StatusCode::BAD_REQUEST =>
            {
                Ok(refusal.reason.starts_with(probe.expected_error()))
            }
            Err(setback) => Err(setback.without_effect()),
        }
    }

    async fn send(
        &mut self,
        request: hyper::http::Result<Request>,
        operation: &Operation,
    ) -> Result<Reply, Setback> {
        let response = self.transmit(request, operation.kind.idle_limit()).await?;
        match needed_upgrade(&response, &operation.method) {
            Some(upgrade) => Err(Setback::Outdated(upgrade)),
            None => classify(&response),
        }
    }

    async fn transmit(
        &mut self,
        request: hyper::http::Result<Request>,
        idle_limit: Duration,
    ) -> Result<RawResponse, Setback> {
        let mut request = request.map_err(|error| Setback::Unsendable(error.to_string()))?;
        let time_left = self.limits.deadline - Instant::now();
        let to = self.cluster.address(self.node);
        address(&mut request, to, time_left, self.if_missing);
        let is_cacheable = request.method() == Method::GET;
        let sent = self
            .cluster
            .send(self.node, request, idle_limit, self.limits);
        let response = sent.await;
        self.cluster.set_silent(self.node, response.is_err());
        let response = response.map_err(|failure| {
            self.route.connection_failed();
            Setback::NoResponse(failure)
        })?;
        if response.status == StatusCode::BAD_GATEWAY {
            self.route.gateway_failed();
        }
        if is_cacheable && response.age_s > 0 {
            let status = response.status.as_u16();
            let age_s = response.age_s;
            return Err(Setback::Transient {
                write: Fate::DidNotHappen,
                reason: format!("{status} from a cache, {age_s} s old"),
            });
        }
        Ok(response)
    }

    fn learn(&mut self, covered: &[Token], reply: &Reply) {
        self.needed.update(covered, &reply.metadata);
        lock(self.session).update(covered, &reply.metadata);
        lock(self.report).update(&reply.body);
    }
}
