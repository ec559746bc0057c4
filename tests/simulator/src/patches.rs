//! The patch clients of a simulation, and the oracle that judges them.
//!
//! A value consists of *parts*: the increments in a counter, the fields of an object, or the
//! members of a set. The clients record their requests and the parts in each response. After the
//! run, the oracle checks that the semantics of patches allow each response.
//!
//! Beyond that record, the oracle knows only the ID, the time, the deadline and the incarnations of
//! the write that each request made, and the excuses that faults have earned for it. It reads no
//! store and no vector clock.

mod clients;
mod ends;
mod history;
mod oracle;
mod parts;
mod times;
mod writes;

pub(super) use self::clients::{PatchClients, Sent};
pub(super) use self::history::Sighting;
pub(super) use self::oracle::{Verdict, judge};
pub(super) use self::parts::{is_patch_key, patch_key};
pub(super) use self::times::TimeBounds;
pub(super) use self::writes::Excuses;
