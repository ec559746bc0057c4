//! Black-box tests: they run the `causet` program on loopback, and see only what a client or an
//! operator sees.
//!
//! These tests mostly wait, and `cargo test` runs one test program after another, so they share one
//! program. Select a folder with a filter: `cargo test --test black_box api::`.
//! [`support::slots`] limits how many tests run at once.

mod api;
mod cli;
mod clients;
mod faults;
mod operations;
mod redis;
mod security;
#[path = "../support/mod.rs"]
mod support;
