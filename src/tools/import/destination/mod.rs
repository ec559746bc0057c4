//! The node that takes the keys, and the facts about it that the import learns without a write.
//!
//! | module | job |
//! |---|---|
//! | [`probe`] | requests that show whether the node would accept an entry |
//! | [`limit`] | finds a limit with few probes |
//! | [`capacity`] | the level and the limit on bodies, which all entries share |

pub(super) mod capacity;
pub(super) mod limit;
pub(super) mod probe;

use std::rc::Rc;

use self::capacity::{COLLECTION_LEVEL, Capacity};
use self::probe::{ProbeError, Prober};
use crate::core::accounting::weights::collection_weight;
use crate::tools::admin::{AdminClient, AdminError, Endpoint, Target};

/// The node that takes the entries, and the condition of their writes.
#[derive(Clone)]
pub(super) struct Destination {
    pub(super) client: AdminClient,
    pub(super) node: Endpoint,
    /// True if no existing key is overwritten.
    pub(super) only_missing: bool,
    /// True if no existing field is overwritten either.
    pub(super) merges: bool,
    pub(super) capacity: Rc<Capacity>,
}

impl Destination {
    /// Returns the limit on bodies, or `at_most` if that is less.
    pub(super) async fn body_limit(&self, key: &str, at_most: usize) -> Result<usize, ProbeError> {
        let prober = Prober::new(&self.node, self.client.credentials());
        let mut limit = self.capacity.body_bytes.lock().await;
        limit.find(at_most, key, &prober).await
    }

    pub(super) async fn level(&self) -> Result<u64, ProbeError> {
        let level = (self.capacity.level).get_or_try_init(|| self.client.level(&self.node));
        level.await.copied().map_err(ProbeError::Failed)
    }

    /// Returns the members that make the delete of `key` fail unless the store has room for a
    /// collection with this number of `parts`, whose JSON has `text_bytes`.
    pub(super) async fn room_members(
        &self,
        key: &str,
        parts: usize,
        text_bytes: usize,
        is_sorted: bool,
    ) -> String {
        let prober = Prober::new(&self.node, self.client.credentials());
        let checks_room = self
            .capacity
            .checks_room
            .get_or_try_init(|| prober.checks_room(key));
        // After a failed probe, the write itself meets the failure or is refused.
        if checks_room.await.is_ok_and(|it| !it) {
            return r#""force":true"#.to_owned();
        }
        format!(
            r#""force":true,"room":{}"#,
            collection_weight(parts, text_bytes, is_sorted)
        )
    }

    /// True unless the cluster is known to lack lists and streams.
    pub(super) async fn may_have_elements(&self) -> bool {
        !self
            .level()
            .await
            .is_ok_and(|it| it < capacity::ELEMENT_LEVEL)
    }

    pub(super) async fn has_large_collections(&self) -> bool {
        self.level().await.is_ok_and(|it| it >= COLLECTION_LEVEL)
    }
}

/// Checks that the node is a replica and knows the token, before a pipe has been consumed.
pub(super) async fn check_access(target: &Target) -> Result<(), AdminError> {
    let client = target.client();
    let node = &target.node;
    client.check_is_replica(node).await?;
    client.check_credentials(node).await
}
