//! Takes an operation to an owner of its shard, which may be this node.
//!
//! | module | job |
//! |---|---|
//! | `waiver` | the dependencies that a request skips |
//! | `policy` | how an owner is chosen for HTTP requests, and for Redis commands |
//! | `forward` | chooses another node that owns the shard, and fails over to the rest |
//! | `scatter` | runs an operation at one owner of a shard, or of every shard |

pub(super) mod forward;
pub(super) mod policy;
pub(super) mod scatter;
pub(super) mod waiver;
