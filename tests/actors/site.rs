//! The `Site` actor of node 1. The tests play its port, `Causality`, and its one peer, node 2.

mod connections;
mod queues;
mod rig;
mod terms;
