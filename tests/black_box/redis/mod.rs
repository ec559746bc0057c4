//! The Redis port.

mod access;
mod bad_input;
mod causality;
mod differential;
mod format;
mod operation;
mod rules;
