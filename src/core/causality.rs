//! Causality.

pub mod buffer;
pub mod clock;
pub mod json_integer;
pub mod losses;
pub mod metadata;
pub mod parking;
pub mod range_state;
pub mod vector_clock;
pub mod wall_time;
pub mod write;
