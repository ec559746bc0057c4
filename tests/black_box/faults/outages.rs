//! Faults that last; `docs/guides/outages.md` describes them.
//!
//! A low limit stands in for a large store. All timings have their defaults.

mod hung_disk;
mod sessions;
