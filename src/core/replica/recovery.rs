//! Brings a replica up to date after lost pushes, a partition, a restart or a reshard
//! (protocol §4).
//!
//! One mechanism serves all these cases: pull-based anti-entropy (Demers et al., 1987), here called
//! *repair*. A replica sends a peer its vector clock, and gets the current versions that the clock
//! does not cover. No log is replayed, so overwritten writes are never sent.
//!
//! Invariants:
//! - A replica never applies a write that its clock already covers.
//! - A slot starts empty only if no member can have its data.
//!
//! A returning replica catches up in these steps. Start at `repair`.
//!
//! 1. It resumes from its checkpoint, if it has one. `bootstrap` finds peers for uncopied slots.
//! 2. The peers' heartbeats show which writes it lacks, and `repair` fetches them page by page.
//! 3. If it was forgotten or brings back old data, `merging` has the owners compare all their data.
//! 4. `catch_up` decides when it has caught up, for the readiness probe. Step 3 may end later.
//!
//! `data_losses` notices writes that no member has any more, and `loss_reports` is the stored form
//! of its reports. `member_progress` tells how far the other members are, as in a reshard. A
//! [`survey`] tells an export which writes it must hold.

pub(super) mod bootstrap;
pub(super) mod catch_up;
pub(super) mod data_losses;
pub(super) mod loss_reports;
pub(super) mod member_progress;
pub(super) mod merging;
pub(super) mod repair;
pub mod survey;
