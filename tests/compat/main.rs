//! Pins the bytes of the peer protocols that released nodes speak.
//!
//! A test of a protocol builds messages and compares them with a file of
//! `tests/fixtures/protocol-N/`, in both directions. A failure means that this build cannot run
//! beside a released node: change the code, never the file.

mod fixture;
mod protocol_10;
mod protocol_11;
mod protocol_12;
mod protocol_13;
mod protocol_7;
mod protocol_8;
mod protocol_9;
mod samples;
mod shape;
mod stored_losses;
mod variants;
