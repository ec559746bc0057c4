//! Tests of pure code, mostly on random input: the core, the protocol without actors, and the
//! checker.
//!
//! Tests that use [`seeded`] try the same cases in every run. Set `PROPTEST_RNG_SEED` to try other
//! cases, and `PROPTEST_CASES` to try more.

mod ageing;
mod checker;
mod clocks;
mod coverage;
mod forgetting;
mod frames;
mod gate;
mod harness;
mod histories;
mod hot_keys;
mod incarnations;
mod link;
mod merging;
mod metadata;
mod model;
mod outbox;
mod parsers;
mod queues;
mod replicas;
mod slots;
mod store;
mod strategies;
#[expect(
    dead_code,
    reason = "some fixtures serve only the library's unit tests"
)]
#[path = "../../src/core/testing.rs"]
mod testing;
mod watermarks;

// `testing` names the library's items by paths that start with `crate::core`.
use causet::core;
use proptest::test_runner::{Config, RngSeed};

/// Returns proptest's default configuration, with a fixed seed unless the environment sets one.
fn seeded() -> Config {
    let mut config = Config::default();
    if config.rng_seed == RngSeed::Random {
        config.rng_seed = RngSeed::Fixed(1);
    }
    config
}
