//! The Rust and Python client libraries, against replicas that are killed and frozen.

mod python;
mod rust;
