//! Adopts writes that the node session (the causal session that all Redis clients share) learns of
//! from a peer or from a client's token. To adopt a write is to add it to the session's
//! dependencies. A write is adopted only once the nearest owners have it, so that only the client
//! that brought the write has to wait.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::NodeSession;
use super::retries::{ATTEMPT_WAIT_MS, is_transient};
use super::shared_metadata::SharedMetadata;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, ShardRange};
use crate::core::metadata::Metadata;
use crate::core::request::ClientRefusal;
use crate::core::wire::forward::{ForwardResponse, ForwardedOperation, Part, PartRequest, Wait};
use crate::service::error::ServiceError;
use crate::service::local;
use crate::service::routing::forward::{Deadline, into_error};
use crate::service::routing::scatter;

/// How long a Redis command waits for writes that it has learned of to reach the nearest owners.
/// Only then are the writes added to the dependencies that all Redis clients share. The time is
/// long enough for a restored link to carry writes again, and for a short repair.
const ADOPTION_TIME: Duration = Duration::from_millis(3_500);

const PAUSE: Duration = Duration::from_millis(5);

impl NodeSession {
    /// Waits for the writes on which the session `other` depends, and adds them to this session's
    /// dependencies. Skips the writes that only down members have. If a wait times out, later calls
    /// skip the wait while those writes are still missing.
    pub(crate) async fn catch_up_with(&self, other: &SharedMetadata) {
        let mut news = other.lock().metadata.clone();
        let own = self.metadata();
        Arc::make_mut(&mut news.deps)
            .clock
            .retain(|writer, timestamp| timestamp > own.deps.clock.get(writer));
        let address = self.handle().topology().own_address;
        if news
            .deps
            .clock
            .iter()
            .all(|(writer, _)| writer.member.address() == address)
        {
            return self.shared.lock().metadata.merge(&news);
        }
        self.await_and_adopt(news).await;
    }

    /// Waits for the writes in `news`, and adds them to the session's dependencies. Does not wait
    /// for writes that are lost or that only down members have. Fails if the other writes do not
    /// arrive within `ADOPTION_TIME`.
    pub(crate) async fn require(&self, news: Metadata) -> Result<(), ServiceError> {
        let deadline = self.handle().time_outside_spans() + ADOPTION_TIME;
        loop {
            let available = self.available_part(news.clone()).await?;
            match self.adopt(available, ATTEMPT_WAIT_MS, news.timestamp).await {
                Err(error)
                    if is_transient(&error) && self.handle().time_outside_spans() < deadline =>
                {
                    sleep(PAUSE).await;
                }
                Err(error) if is_transient(&error) => return Err(error),
                Ok(true) => return Ok(()),
                Ok(false) | Err(_) => {
                    self.shared.lock().metadata.merge(&news);
                    return Ok(());
                }
            }
        }
    }

    async fn await_and_adopt(&self, news: Metadata) {
        let deadline = self.handle().time_outside_spans() + ADOPTION_TIME;
        let mut wait_ms = 0;
        loop {
            let attempt = async {
                self.adopt(
                    self.available_part(news.clone()).await?,
                    wait_ms,
                    news.timestamp,
                )
                .await
            };
            match attempt.await {
                Ok(true) => return,
                Err(error) if is_transient(&error) => {
                    if self.handle().time_outside_spans() >= deadline {
                        return self.record_unadopted(&error, news);
                    }
                    if Box::pin(self.still_lacks_unadopted(&error)).await {
                        return;
                    }
                }
                // The writes are lost, or their shard has no owner. The writes can be added to the
                // session at once, because no command waits for such writes.
                Ok(false) | Err(_) => return self.shared.lock().metadata.merge(&news),
            }
            if std::mem::replace(&mut wait_ms, ATTEMPT_WAIT_MS) > 0 {
                sleep(PAUSE).await;
            }
        }
    }

    fn record_unadopted(&self, error: &ServiceError, news: Metadata) {
        if let ServiceError::Refused(ClientRefusal::UnmetDependencies { missing, .. }) = error {
            let now = self.handle().uptime_ms();
            self.shared.lock().unadopted.record(news, missing, now);
        }
    }

    /// True if an earlier caller has recently timed out waiting for the writes of a writer that
    /// `error` names, and those writes are still missing.
    async fn still_lacks_unadopted(&self, error: &ServiceError) -> bool {
        let ServiceError::Refused(ClientRefusal::UnmetDependencies { missing, .. }) = error else {
            return false;
        };
        let now = self.handle().uptime_ms();
        let Some(earlier) = self.shared.lock().unadopted.preceding(missing, now) else {
            return false;
        };
        let timestamp = earlier.timestamp;
        self.adopt(earlier, 0, timestamp).await.is_err()
    }

    /// Waits up to `wait_ms` until every shard has the writes of `token`, and then adds them to the
    /// session's dependencies. Returns false, and adds nothing, if some of the writes are lost.
    ///
    /// A token may be forged, so the token's timestamp is capped at `now` or at the token's latest
    /// write, whichever is later.
    pub(crate) async fn adopt(
        &self,
        token: Metadata,
        wait_ms: u64,
        now: Timestamp,
    ) -> Result<bool, ServiceError> {
        self.adopt_for(None, token, wait_ms, now).await
    }

    /// Like [`Self::adopt`], but also waits until `home`, the node that runs the caller's commands,
    /// has the writes. The dependency alone would not always make the home wait. If a member has
    /// returned after the cluster stopped waiting for it, the home does not wait for that member's
    /// writes while it is merging that member's data.
    pub(crate) async fn adopt_for(
        &self,
        home: Option<Address>,
        mut token: Metadata,
        wait_ms: u64,
        now: Timestamp,
    ) -> Result<bool, ServiceError> {
        token.timestamp = token.timestamp.min(now).max(token.deps.latest());
        let deadline = Deadline::granted(Some(Wait::Stated(wait_ms)), self.handle());
        if let Some(home) = home
            && !Box::pin(self.await_at_home(home, &token, deadline)).await?
        {
            return Ok(false);
        }
        let check = async |range| self.await_at_shard(range, &token, deadline).await;
        let parts = scatter::for_all_shards(self.handle(), check).await?;
        let is_whole = parts.iter().all(|part| part.lost.is_empty());
        let checked = token.join(parts.iter().map(|part| &part.metadata));
        if let Some(checked) = checked.filter(|_| is_whole) {
            self.shared.lock().metadata.merge(&checked);
        }
        Ok(is_whole)
    }

    /// Waits until the node `home` has the writes of `token`. Returns false if `home` reports some
    /// of them as lost. Returns true if `home` does not answer, because `home` will then not run
    /// the caller's commands either.
    async fn await_at_home(
        &self,
        home: Address,
        token: &Metadata,
        deadline: Deadline,
    ) -> Result<bool, ServiceError> {
        let topology = self.handle().topology();
        let range = topology.map.range_of(Member::new(home));
        let Some(range) = range.filter(|_| home != topology.own_address) else {
            return Ok(true);
        };
        let wait = deadline.remaining();
        let operation = ForwardedOperation::ReadPart(PartRequest::without_keys(
            range,
            token.clone(),
            Some(wait),
        ));
        match self.router.forwarder.to_owner(&operation, home, wait).await {
            Ok(ForwardResponse::Part(part)) => Ok(part.lost.is_empty()),
            Ok(other) => match into_error(other) {
                unmet @ ServiceError::Refused(ClientRefusal::UnmetDependencies { .. }) => {
                    Err(unmet)
                }
                _ => Ok(true),
            },
            Err(_) => Ok(true),
        }
    }

    /// Waits until a nearest owner of `shard_range` has the writes of `token`. If this node is an
    /// owner, it must have the writes itself, or all later commands would be forwarded to another
    /// owner. An owner in another site does not suffice either, because commands read at the
    /// nearest owner even while that owner is behind.
    async fn await_at_shard(
        &self,
        shard_range: ShardRange,
        token: &Metadata,
        deadline: Deadline,
    ) -> Result<Box<Part>, ServiceError> {
        let request =
            PartRequest::without_keys(shard_range, token.clone(), Some(deadline.remaining()));
        let operation = ForwardedOperation::ReadPart(request);
        let response = if self.handle().topology().owns(shard_range.shard()) {
            local::respond(self.handle(), operation).await?
        } else {
            self.await_at_other_owner(&operation, deadline).await?
        };
        match response {
            ForwardResponse::Part(part) => Ok(part),
            other => Err(into_error(other)),
        }
    }

    async fn await_at_other_owner(
        &self,
        operation: &ForwardedOperation,
        deadline: Deadline,
    ) -> Result<ForwardResponse, ServiceError> {
        let forwarder = &self.router.forwarder;
        while forwarder.serving_owners().is_some() {
            let result = scatter::at_one_owner(self.handle(), forwarder, operation, deadline).await;
            // The next serving owner is named a moment after the former one has gone.
            if !matches!(result, Err(ServiceError::NoOwnerAvailable))
                || !self.expects_owners()
                || deadline.remaining().limit_ms() == 0
            {
                return result;
            }
            sleep(PAUSE).await;
        }
        // While replication is far behind, commands skip the writes that their owner lacks. The
        // wait must therefore happen at the owner that they most likely use.
        self.refresh_backlog().await?;
        let has_backlog = self.shared.lock().has_backlog();
        if has_backlog {
            Box::pin(forwarder.to_preferred_owner(operation, deadline)).await
        } else {
            forwarder.to_near_owner(operation, deadline).await
        }
    }
}
