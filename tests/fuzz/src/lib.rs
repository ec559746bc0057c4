//! Shared code of the fuzz targets: one node with the real actors, in virtual time.

pub mod harness;
