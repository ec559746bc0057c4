//! Redis strings.

pub(super) mod lone_string;
pub(super) mod save;
