//! The string clients of a simulation, and the oracle that judges them.
//!
//! The clients send the writes of the Redis port, and record the text in each response. After the
//! run, the oracle checks that each owner has chosen a write that its request allows, and that the
//! rules of incarnations allow each response. It knows the ledger and the excuses, and reads no
//! store.

mod clients;
mod incarnations;
mod oracle;
pub(crate) mod port;
mod texts;
mod writes;

pub(super) use self::clients::{Sent, StringClients};
pub(super) use self::oracle::judge;
pub(super) use self::texts::{is_string_key, string_key};
