//! The level of the target, and its limit on bodies.

use tokio::sync::{Mutex, OnceCell};

use super::limit::{Limit, Quantity};
use crate::config::Limits;

/// The level that has sorted sets, and collections of any size.
pub(crate) const COLLECTION_LEVEL: u64 = 4;
/// The level that has lists and streams.
pub(crate) const ELEMENT_LEVEL: u64 = 5;

/// The facts about the target that all entries share. Each is asked for when it is first needed.
pub(crate) struct Capacity {
    pub(crate) level: OnceCell<u64>,
    /// True if a delete can ask for room, as from 0.6.0 on.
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
