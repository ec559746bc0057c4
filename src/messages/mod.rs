//! The messages that actors exchange, and the means of sending them.
//!
//! A command has an imperative name, and an event has a name in the past tense. Queries are named
//! `Read*`, and timer messages `*Tick`.
//!
//! A request carries a [`Reply`](mailbox::Reply) channel and flows in one direction only: service →
//! `Causality` → `Store`. Events flow the other way and expect no reply, so actors cannot wait for
//! each other in a cycle. The actor that decides a request's outcome replies directly, so no actor
//! in between has to wait.

pub mod causality;
pub mod lifecycle;
pub mod mailbox;
pub mod peers;
pub mod relay_channel;
pub mod shared_value;
pub mod site;
pub mod store;
pub mod term;
pub mod turn;
pub mod view;
pub mod write_tap;
