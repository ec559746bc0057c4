//! Judges whether the replies of a region could have come from one Redis.
//!
//! A [`Workload`] draws the clients' commands and records their replies. It does no I/O, so the
//! simulator and the tests with real processes share it. Its keys form small groups, and no command
//! touches two groups. Linearizability is local (Herlihy and Wing, 1990), so the [`History`] of
//! each group is judged alone. The search is that of Wing, Gong and Lowe, from the crate
//! `todc-utils`.
//!
//! A refused command has no effect. A write without a reply, or with INDOUBT, is *in doubt*: it may
//! take effect at any later time, or never. It may also merge late in a way that one Redis cannot
//! give. The `model` lists these ways, and the judge counts the fewest that a history needs.

mod command;
mod history;
mod model;
mod workload;

pub use self::command::{Command, Form, Operation, Outcome};
pub use self::history::{Call, History, WrongReply};
pub use self::workload::{Request, Verdict, Workload};
