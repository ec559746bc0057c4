//! Redis strings.
//!
//! `save` chooses the write that a SET becomes, and `lone_string` is the compact form of a key that
//! has only a string. The rules by which strings merge are in `incarnations::strings`.

pub(super) mod lone_string;
pub(super) mod save;
