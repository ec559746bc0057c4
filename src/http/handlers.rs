//! The request handlers. Each one parses its request, makes one call to the service layer, and
//! formats the result as a response.

pub(super) mod batch;
pub(super) mod console;
pub(super) mod keys;
pub(super) mod level;
pub(super) mod list;
pub(super) mod losses;
pub(super) mod operator;
mod patch;
pub(super) mod peer;
pub(super) mod readiness;
pub(super) mod redis;
pub(super) mod shard;
pub(super) mod usage;
pub(super) mod view;
pub(super) mod watch;
