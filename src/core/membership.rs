//! Membership.

pub mod cluster;
pub mod swim;
pub mod view;
