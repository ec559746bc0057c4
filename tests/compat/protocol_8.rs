//! Pins the bytes and the shapes of peer protocol 8.
//!
//! Each file of messages has the samples of protocol 7, followed by those that the modules here
//! add. The tests in `shapes` prove that these samples leave no part of a message unused.

mod batches;
mod calls;
mod forwarding;
mod link;
mod patches;
mod shapes;
mod status_report;

use crate::fixture::Fixtures;

const FIXTURES: Fixtures = Fixtures { version: 8 };
