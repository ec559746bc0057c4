//! causet: a causally consistent, replicated key-value store.
//!
//! Layers, each knowing only those before it: [`core`] (the protocol, pure) ← [`messages`] (what
//! actors say) ← [`actors`] (shells) ← `node` (the only wiring) ← [`cli`]. [`transport`] is the gate to the
//! network, [`disk`] the one to what outlives the process, `http` the thin layer that speaks the public contract. Apart from these stand [`checker`], which
//! judges recorded histories, `sim`, which runs whole clusters under virtual time and is built for tests alone, and [`verify`], which
//! drives a running one from outside.
//!
//! Comments cite the documents beside the code: *contract §2* is chapter 2 of `docs/reference/http.md`, *mechanism 6* of `docs/internals/protocol.md`,
//! and ADR 14 is in `docs/adr/`.

pub mod actors;
pub mod admin_client;
pub mod checker;
pub mod cli;
pub mod config;
pub mod core;
pub mod disk;
pub mod http;
pub mod messages;
pub mod metrics;
pub mod node;
#[cfg(feature = "sim")]
pub mod sim;
pub mod time;
pub mod transport;
pub mod verify;
