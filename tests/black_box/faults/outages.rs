//! Faults that last; `docs/guides/operate.md` describes them.
//!
//! A low limit stands in for a large store.

mod hung_disk;
mod loss_reports;
mod lost_data;
mod sessions;
