//! Checks the repository itself: its architecture, its layout, its manual and its packages.

mod layers;
mod layout;
mod manual;
mod packages;
mod repository;
