//! The protocol that only the Redis port needs.

pub(crate) mod delegation;
pub(crate) mod history;
pub mod home;
mod overdue;
pub mod publications;
pub mod span;
pub mod waiters;
