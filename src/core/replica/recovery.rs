//! Recovery of the writes that a replica has missed.

pub(super) mod bootstrap;
pub(super) mod catch_up;
pub(super) mod data_losses;
pub(super) mod loss_reports;
pub(super) mod member_progress;
pub(super) mod merging;
pub(super) mod repair;
pub mod survey;
