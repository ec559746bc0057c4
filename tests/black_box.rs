//! Black-box tests: they run the `causet` program and see only what a client or an operator sees.
//!
//! These tests mostly wait, and `cargo test` runs one test binary after another, so they share one
//! binary. Select a folder with a filter: `cargo test --test black_box node_api::`.
//! [`support::slots`] limits how many tests run at once.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test")]

// The harness starts tests in alphabetical order. The container tests take longest, so this name
// makes them start first.
#[path = "containers/mod.rs"]
mod a_containers;
mod cli;
mod clients;
mod console;
mod deploy;
mod node_api;
mod openapi;
mod security;
mod support;
mod verify;
mod web;
