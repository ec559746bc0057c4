//! Checks the repository itself: its architecture, its layout, its manual and its packages.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test")]

mod layers;
mod layout;
mod manual;
mod packages;
mod repository;
