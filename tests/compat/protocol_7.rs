//! Pins the bytes of peer protocol 7.
//!
//! `black_box::operations::peer_reports` checks the JSON response to the call `inspect`.

mod calls;
mod forwarding;
mod link;

use crate::fixture::Fixtures;

const FIXTURES: Fixtures = Fixtures { version: 7 };
