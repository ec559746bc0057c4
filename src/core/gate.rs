//! Holds client requests until they may be served.

pub mod parking;
pub mod pauses;
pub mod turns;
