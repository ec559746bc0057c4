//! Tests of pure code on random input: the core, the protocol without actors, and the checker.
//!
//! Tests that use [`seeded`] try the same cases in every run. Set `PROPTEST_RNG_SEED` to try other
//! cases, and `PROPTEST_CASES` to try more.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test case")]

mod checker;
mod clocks;
mod coverage;
mod forgetting;
mod frames;
mod histories;
mod link;
mod merging;
mod metadata;
mod model;
mod outbox;
mod parsers;
mod queues;
mod slots;
mod store;
mod strategies;
mod watermarks;

use proptest::test_runner::{Config, RngSeed};

/// Returns proptest's default configuration, with a fixed seed unless the environment sets one.
fn seeded() -> Config {
    let mut config = Config::default();
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    config
}
