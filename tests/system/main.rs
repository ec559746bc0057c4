//! System tests: they need Docker, namespaces, a browser, Kubernetes or a web framework, or they
//! measure the contract's time bounds on a real clock.
//!
//! `cargo test` leaves them out. Run them with `cargo test --test system`.

#[cfg(target_os = "linux")]
mod applications;
mod asyncio;
mod bounds;
mod console;
mod containers;
mod deploy;
mod full_disk;
#[cfg(target_os = "linux")]
mod network;
mod openapi;
mod redis;
mod rigs;
#[expect(
    dead_code,
    reason = "the black-box tests use every helper, and report those that are unused"
)]
#[path = "../support/mod.rs"]
mod support;
mod web;
