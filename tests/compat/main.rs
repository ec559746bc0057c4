//! Pins the bytes that release 0.7.0 exchanges with its peers.
//!
//! A test builds messages and compares them with a file of `tests/fixtures/protocol-13/`, in both
//! directions. A failure means that this build cannot run beside a released node: change the code,
//! never the file.

mod calls;
mod collections;
mod fixture;
mod forwarding;
mod link;
mod message_shapes;
mod relay;
mod samples;
mod shape;
mod status;
mod stored_losses;
mod variants;
