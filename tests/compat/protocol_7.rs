//! Pins the bytes of peer protocol 7, which released nodes speak.
//!
//! Each test builds messages and compares them with a file of `tests/fixtures/protocol-7/`, in both
//! directions. A failure means that this build cannot run beside a released node: change the code,
//! never the file. `black_box::operations::peer_reports` checks the JSON response to the call `inspect`.

mod calls;
mod fixture;
mod forwarding;
mod link;
mod samples;
