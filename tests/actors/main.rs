//! Tests each actor alone, in virtual time. Probes, which only record messages, replace the actors
//! that it talks to.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod broadcaster;
mod builders;
mod causality;
mod coverage;
mod fake_link;
mod fake_transport;
mod peer_link;
mod site;
mod store;
mod support;
mod view;
