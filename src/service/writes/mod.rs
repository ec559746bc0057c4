//! Several writes of one client.
//!
//! | module | job |
//! |---|---|
//! | `batch` | sends the runs of a batch to their shards |
//! | `unconfirmed` | one wait for the disk and for other owners, after consecutive writes |

pub(super) mod batch;
pub(super) mod unconfirmed;
