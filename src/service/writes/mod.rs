//! Executes several writes of one client together.
//!
//! | module | job |
//! |---|---|
//! | `batch` | splits a batch of writes by shard, and sends each part to its shard |
//! | `unconfirmed` | lets consecutive writes share one wait for the disk and for other replicas |

pub(super) mod batch;
pub(super) mod unconfirmed;
