//! The limits of the target cluster: its level (the write kinds in use), and its size limit for
//! request bodies.

use tokio::sync::{Mutex, OnceCell};

use super::limit::{Limit, Quantity};
use crate::config::Limits;

/// The lowest cluster level that supports sorted sets, and collections of any size.
pub(crate) const COLLECTION_LEVEL: u64 = 4;
/// The lowest cluster level that supports lists and streams.
pub(crate) const ELEMENT_LEVEL: u64 = 5;

/// The capabilities and limits of the target cluster. Each is queried when it is first needed, and
/// then cached for all entries.
pub(crate) struct Capacity {
    pub(crate) level: OnceCell<u64>,
    /// True if the node accepts `room` in a delete, which makes the delete fail unless the store
    /// has that many bytes free. Releases from 0.6.0 on accept `room`.
    pub(crate) checks_room: OnceCell<bool>,
    pub(crate) body_bytes: Mutex<Limit>,
}

impl Capacity {
    pub(crate) fn unknown() -> Self {
        Self {
            level: OnceCell::new(),
            checks_room: OnceCell::new(),
            body_bytes: Mutex::new(Limit::unknown(Quantity::BodyBytes)),
        }
    }

    /// Returns the capacity of a new cluster with default settings.
    pub(crate) fn assumed() -> Self {
        let mut body_bytes = Limit::unknown(Quantity::BodyBytes);
        body_bytes.assume(Limits::default().body_max_bytes);
        Self {
            level: ELEMENT_LEVEL.into(),
            checks_room: true.into(),
            body_bytes: Mutex::new(body_bytes),
        }
    }
}
