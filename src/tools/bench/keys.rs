//! The names of the keys, and the random choice of the next request.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rand_distr::Zipf;

use super::settings::Distribution;

/// A key consists of the benchmark's key prefix and a number with this many digits, so all keys
/// have the same length.
pub(crate) const NUMBER_DIGITS: usize = 16;

/// The exponent of the Zipf distribution. The YCSB benchmark uses the same value, so that results
/// can be compared with published ones.
const ZIPF_EXPONENT: f64 = 0.99;

/// The kind of a request that the benchmark sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    /// A write that gives a key its initial value. For an object or a set, it writes the fields or
    /// members from number `first` on.
    Fill {
        first: usize,
    },
    Delete,
}

impl Operation {
    pub(super) fn is_write(self) -> bool {
        matches!(self, Self::Write | Self::Fill { .. })
    }
}

/// Returns a prefix that no other run is likely to use, such as `bench-3fa91c/`.
pub(crate) fn fresh_prefix() -> String {
    format!("bench-{:06x}/", rand::random_range(0..1_u32 << 24))
}

/// Returns a key's number as zero-padded decimal digits. In the key's name, these digits follow the
/// prefix.
pub(super) fn digits(mut key: usize) -> [u8; NUMBER_DIGITS] {
    let mut digits = [b'0'; NUMBER_DIGITS];
    for digit in digits.iter_mut().rev() {
        *digit = b"0123456789"[key % 10];
        key /= 10;
    }
    digits
}

/// An endless random sequence of reads and writes.
#[derive(Debug)]
pub(super) struct Workload {
    random: SmallRng,
    read_percent: u32,
    keys: usize,
    /// `None` for the uniform distribution.
    zipf: Option<Zipf<f64>>,
}

impl Workload {
    pub(super) fn new(
        keys: usize,
        distribution: Distribution,
        read_percent: u32,
        seed: u64,
    ) -> Self {
        #[expect(clippy::cast_precision_loss, reason = "far fewer than 2^52 keys")]
        let zipf = || Zipf::new(keys as f64, ZIPF_EXPONENT).expect("there is at least one key");
        Self {
            random: SmallRng::seed_from_u64(seed),
            read_percent,
            keys,
            zipf: (distribution == Distribution::Zipf).then(zipf),
        }
    }

    /// Returns the next operation and the number of its key.
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a rank is a whole number from 1 to the number of keys"
    )]
    pub(super) fn choose(&mut self) -> (Operation, usize) {
        let key = match self.zipf {
            Some(zipf) => (self.random.sample(zipf) as usize).clamp(1, self.keys) - 1,
            None => self.random.random_range(0..self.keys),
        };
        if self.random.random_ratio(self.read_percent, 100) {
            (Operation::Read, key)
        } else {
            (Operation::Write, key)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how often each key occurs in 10,000 choices.
    fn counts(keys: usize, distribution: Distribution) -> Vec<u32> {
        let mut workload = Workload::new(keys, distribution, 50, 1);
        let mut counts = vec![0; keys];
        for _ in 0..10_000 {
            counts[workload.choose().1] += 1;
        }
        counts
    }

    #[test]
    fn numbers_are_padded_with_zeros() {
        assert_eq!(&digits(0), b"0000000000000000");
        assert_eq!(&digits(90_817), b"0000000000090817");
    }

    #[test]
    fn uniform_keys_are_equally_frequent_and_zipf_keys_fall_with_their_rank() {
        let uniform = counts(10, Distribution::Uniform);
        assert!(uniform.iter().all(|count| (850..1_150).contains(count)));
        let zipf = counts(10, Distribution::Zipf);
        assert!((3_150..3_600).contains(&zipf[0]), "{zipf:?}");
        assert!((250..450).contains(&zipf[9]), "{zipf:?}");
        assert_eq!(counts(1, Distribution::Zipf), [10_000]);
    }

    #[test]
    fn the_share_of_reads_is_as_set() {
        for (percent, expected) in [(0, 0..=0), (90, 8_850..=9_150), (100, 10_000..=10_000)] {
            let mut workload = Workload::new(5, Distribution::Uniform, percent, 1);
            let reads = (0..10_000).filter(|_| workload.choose().0 == Operation::Read);
            assert!(expected.contains(&reads.count()), "{percent}");
        }
    }
}
