//! The messages that actors exchange, and the means of sending them.
//!
//! Commands are named in the imperative, queries `Read*`, events in the past tense, and timers
//! `*Tick`. A request carries a [`Reply`](mailbox::Reply) channel and flows only downwards (service
//! → `Causality` → `Store`). Events flow upwards and expect no reply, so actors cannot wait for
//! each other in a cycle. The reply channel travels with its request: the actor that decides the
//! outcome answers directly, and no actor in between waits.

pub mod causality;
pub mod lifecycle;
pub mod mailbox;
pub mod peers;
pub mod shared_value;
pub mod store;
pub mod view;
