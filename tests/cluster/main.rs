//! Whole clusters of the real actors in one thread: simulated network, virtual time, one seed.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod conditional;
mod cut_and_heal;
mod identity;
mod keys;
mod killed;
mod made_up;
mod seeds;
mod several_faults;
mod simulation;
mod steady;
mod wrong_clocks;
