//! Tests of each actor alone. Its neighbours are probes that record messages, and time is virtual.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod broadcaster;
mod builders;
mod causality;
mod coverage;
mod fake_transport;
mod peer_link;
mod store;
mod support;
mod view;
