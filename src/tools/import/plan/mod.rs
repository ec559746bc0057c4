//! Decides whether the import may start, and which entries it writes.
//!
//! | module | job |
//! |---|---|
//! | [`completeness`], [`repeats`] | the marker lines of exports; the superseded entries |
//! | [`check`] | the first pass over the input |
//! | [`origin`] | compares the exported cluster with this one |
//! | [`selection`] | the keys that the user has chosen |
//! | [`pending`] | yields the entries for the second pass |

pub(super) mod check;
mod completeness;
pub(super) mod origin;
pub(super) mod pending;
mod repeats;
pub(super) mod selection;
