//! Pins the bytes of the peer protocols that released nodes speak.

#![expect(clippy::unwrap_used, reason = "a panic in a helper fails the test")]

mod protocol_7;
