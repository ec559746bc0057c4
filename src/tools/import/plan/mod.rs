//! Decides whether the import may start, and which entries it writes.
//!
//! | module | job |
//! |---|---|
//! | [`completeness`], [`repeats`] | verify an export's checksum, and find repeated keys |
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
