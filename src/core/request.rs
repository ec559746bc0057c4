//! A client's write, the outcome of a request for one key, and the refusal of any request.
//!
//! Every layer from the HTTP handler to the store uses these types, for single requests and for
//! batches. They have no encoding of their own: `wire` converts them to the shapes that released
//! versions of the peer protocol have frozen.

mod outcome;
mod refusal;
mod write;

pub use self::outcome::{KeyOutcome, KeyResult};
pub use self::refusal::ClientRefusal;
pub use self::write::{Change, ClientWrite, Expire, WriteOptions};
