//! Deterministic simulation: whole clusters of the real actors in one thread, in virtual time.
//!
//! A [`plan::Plan`] is generated from one seed. It fixes the number of nodes and their limits, the
//! behavior of the network, the faults, and the clients' requests. Nothing else influences a run,
//! so the same plan always produces the same history, event for event. Removing an event from a
//! plan does not change the meaning of the others, which lets [`shrink`] minimize a failing plan.
//!
//! The transport, the disks and both clocks are simulated. Everything that `Node::start` wires
//! together is real. Pausing a node holds back its messages and requests in both directions, but
//! its timers keep running, unlike those of a stopped process. Only a [`homes::Layout`] that
//! `freezes` stops them too.

pub mod batch;
mod census;
pub mod clients;
pub mod clock;
pub mod cluster;
mod disk;
mod expiry;
pub mod homes;
mod ledger;
pub mod linearizability;
mod losses;
mod neighbours;
pub mod network;
mod patches;
pub mod plan;
mod propagation;
mod reach;
pub mod run;
mod samples;
mod sessions;
pub mod shrink;
pub mod site;
pub mod steady;
mod strings;
#[cfg(test)]
mod testing;
mod transcript;
pub mod violation;
mod watcher;
mod work;
