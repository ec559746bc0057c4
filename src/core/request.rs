//! A client's write or query, the outcome of a request for one key, and the refusal of any request.
//!
//! Every layer from the HTTP handler to the store uses these types, for single requests and for
//! batches. The module `wire` converts them to and from the message formats of the peer protocol,
//! which cannot change once they are released.
//!
//! Start with `write`, which has [`ClientWrite`]. A request ends in an `outcome`, or in a
//! `refusal`, after which nothing was written. `batch` divides a batch write among owners. The
//! other modules serve the Redis port: a `query` reads part of a key and gets an `answer`, an
//! `edit` changes a collection, and a `copy` transfers a large collection in several writes.

mod answer;
pub mod batch;
mod copy;
mod edit;
mod outcome;
mod query;
mod refusal;
mod write;

pub(crate) use self::answer::AnswerWriter;
pub use self::answer::{Answer, AnswerHead, AnswerPart, Extent};
pub use self::copy::CopyStep;
pub use self::edit::{Addition, Edit, PARTS_PER_STEP, Push, ScoreOptions};
pub use self::outcome::{KeyOutcome, KeyResult};
pub use self::query::{ElementSearch, KeyQuery, MemberRange, RangeBound, RedisType};
pub use self::refusal::ClientRefusal;
pub use self::write::{Change, ClientWrite, Expire, WriteOptions};
