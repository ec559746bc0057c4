//! The Redis port's source of random numbers.
//!
//! Each thread has a generator that the operating system seeds. A simulation replaces the seed, so
//! that its runs replay exactly.

use std::cell::RefCell;

use rand::distr::{Distribution, StandardUniform};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

thread_local! {
    static GENERATOR: RefCell<ChaCha8Rng> = RefCell::new(ChaCha8Rng::from_seed(rand::random()));
}

/// Lends this thread's generator to `draw`.
pub(crate) fn with<T>(draw: impl FnOnce(&mut ChaCha8Rng) -> T) -> T {
    GENERATOR.with_borrow_mut(draw)
}

/// Returns a uniformly distributed value.
pub(crate) fn any<T>() -> T
where
    StandardUniform: Distribution<T>,
{
    with(RngExt::random)
}

/// Makes this thread's further numbers depend only on `seed`.
pub(crate) fn reseed(seed: u64) {
    GENERATOR.set(ChaCha8Rng::seed_from_u64(seed));
}
