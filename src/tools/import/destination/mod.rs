//! The node that the import writes to, and the limits of that node. The import discovers the limits
//! by probes: requests that cannot write.
//!
//! | module | job |
//! |---|---|
//! | [`probe`] | requests that show whether the node would accept an entry |
//! | [`limit`] | finds a limit with few probes |
//! | [`capacity`] | caches the cluster's level and its size limit for request bodies |

pub(super) mod capacity;
pub(super) mod limit;
pub(super) mod probe;

use std::rc::Rc;

use self::capacity::{COLLECTION_LEVEL, Capacity};
use self::probe::{ProbeError, Prober};
use crate::core::accounting::weights::collection_weight;
use crate::tools::admin::{AdminClient, AdminError, Endpoint, Target};

/// The node that the import writes to, and the rules for keys that already exist there.
#[derive(Clone)]
pub(super) struct Destination {
    pub(super) client: AdminClient,
    pub(super) node: Endpoint,
    /// True if no existing key is overwritten.
    pub(super) only_missing: bool,
    /// True if `--merge` is given. The import then adds missing parts to existing keys, but
    /// overwrites no existing field.
    pub(super) merges: bool,
    pub(super) capacity: Rc<Capacity>,
}

impl Destination {
    /// Returns the smaller of `at_most` and the node's size limit for request bodies.
    pub(super) async fn body_limit(&self, key: &str, at_most: usize) -> Result<usize, ProbeError> {
        let prober = Prober::new(&self.node, self.client.credentials());
        let mut limit = self.capacity.body_bytes.lock().await;
        limit.find(at_most, key, &prober).await
    }

    pub(super) async fn level(&self) -> Result<u64, ProbeError> {
        let level = (self.capacity.level).get_or_try_init(|| self.client.level(&self.node));
        level.await.copied().map_err(ProbeError::Failed)
    }

    /// Returns the JSON members for a forced delete of `key`. The delete fails unless the store has
    /// room for the collection that replaces the key. The collection has `parts` fields or members,
    /// and `text_bytes` of JSON. If the node's release lacks this check, the result is a forced
    /// delete without the check.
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
        // `room` is left out only for a node that is known not to support it. If the probe failed,
        // `room` is sent anyway: the write then either fails as the probe did, or is refused by a
        // node without that support.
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

/// Checks that the node is a replica and accepts the token. The import calls this before consuming
/// the input, because the input may be a pipe.
pub(super) async fn check_access(target: &Target) -> Result<(), AdminError> {
    let client = target.client();
    let node = &target.node;
    client.check_is_replica(node).await?;
    client.check_credentials(node).await
}
