//! Names of writes. A name never changes, whatever becomes of the shards.
//!
//! A *member* is a node that belongs to the cluster. A *life* is a process of it with its memory. What a life writes while it keeps one
//! *group* of keys is a *stream*, and a write is *named* by its stream and its stamp.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::core::id::timestamp::Timestamp;
use crate::core::id::{Address, ParseIdError, ShardId};

/// A node that belongs to the cluster. In memory alone, a node is whoever is reached at its address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Member(Address);

impl Serialize for Member {
    /// As numbers: every write has one.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.to_parts().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Member {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let address = Address::from_parts(Deserialize::deserialize(deserializer)?);
        let address = address.ok_or_else(|| serde::de::Error::custom("no address"))?;
        Ok(Self(address))
    }
}

impl Member {
    /// The node that is reached there.
    pub fn new(address: Address) -> Self {
        Self(address)
    }

    /// Where it is reached.
    pub fn address(self) -> Address {
        self.0
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One life of a node with its memory; a later life is larger.
///
/// Made of the wall-clock millisecond of the start and 12 random bits, so that a node that restarts within a millisecond, or with its clock
/// set back to the very same one, does not repeat it. Zero means "no life known".
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(try_from = "u64")]
pub struct Generation(u64);

const GENERATION: &str = "a life in lower-case hexadecimal";

impl TryFrom<u64> for Generation {
    type Error = ParseIdError;

    /// Refuses what no start can have made, so that every life has later ones.
    fn try_from(value: u64) -> Result<Self, ParseIdError> {
        let made = value >> Self::RANDOM_BITS < Self::WALL_MS_END;
        made.then_some(Self(value))
            .ok_or_else(|| ParseIdError::new(&format!("{value:x}"), GENERATION))
    }
}

impl Generation {
    /// No life of that node is known.
    pub const UNKNOWN: Self = Self(0);
    const RANDOM_BITS: u32 = 12;
    /// No wall clock shows this (year 73,000).
    const WALL_MS_END: u64 = 1 << 51;

    /// The life that starts now: `wall_ms` since the Unix epoch (below 2^51) and any `random` bits.
    pub fn new(wall_ms: u64, random: u64) -> Self {
        let low = random & ((1 << Self::RANDOM_BITS) - 1);
        Self((wall_ms << Self::RANDOM_BITS | low).max(1))
    }

    /// When it began by its own clock, in milliseconds since the Unix epoch.
    pub const fn wall_ms(self) -> u64 {
        self.0 >> Self::RANDOM_BITS
    }

    /// The number that stands for it.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The smallest that is later.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// A life that starts not before `wall_ms`, and is later than `self` and all that comes after it by [`next`](Self::next).
    #[must_use]
    pub fn successor(self, wall_ms: u64, random: u64) -> Self {
        Self::new(wall_ms.max(self.wall_ms() + 2), random)
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl FromStr for Generation {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let error = || ParseIdError::new(text, GENERATION);
        let value = u64::from_str_radix(text, 16).map_err(|_| error())?;
        if value != 0 && format!("{value:x}") == text {
            Self::try_from(value)
        } else {
            Err(error())
        }
    }
}

/// The keys of one shard among so many: `0/1` is all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "(u32, u32)", into = "(u32, u32)")]
pub struct ShardRange {
    shard_count: u32,
    shard: u32,
}

const GROUP: &str = "a shard of so many, such as 0/2";

impl ShardRange {
    /// All keys.
    pub const ALL: Self = Self {
        shard_count: 1,
        shard: 0,
    };
    /// Shards that there can be at most.
    pub const SHARDS_MAX: u32 = 1_024;

    /// Shard `shard` of `of`; `None` if there can be no such one.
    pub fn new(shard: ShardId, of: u32) -> Option<Self> {
        let shard = shard.0;
        (shard < of && of <= Self::SHARDS_MAX).then_some(Self {
            shard_count: of,
            shard,
        })
    }

    /// Which shard.
    pub fn shard(self) -> ShardId {
        ShardId(self.shard)
    }

    /// Among how many.
    pub fn shard_count(self) -> u32 {
        self.shard_count
    }

    /// Whether the two are different ones of as many, so that they have no key in common.
    pub fn is_sibling_of(self, other: Self) -> bool {
        self.shard_count == other.shard_count && self != other
    }
}

impl TryFrom<(u32, u32)> for ShardRange {
    type Error = ParseIdError;

    fn try_from((shard, of): (u32, u32)) -> Result<Self, ParseIdError> {
        Self::new(ShardId(shard), of)
            .ok_or_else(|| ParseIdError::new(&format!("{shard}/{of}"), GROUP))
    }
}

impl From<ShardRange> for (u32, u32) {
    fn from(group: ShardRange) -> Self {
        (group.shard, group.shard_count)
    }
}

impl fmt::Display for ShardRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.shard, self.shard_count)
    }
}

impl FromStr for ShardRange {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let numbers = text.split_once('/');
        let numbers = numbers.and_then(|(shard, of)| Some((shard.parse().ok()?, of.parse().ok()?)));
        numbers
            .and_then(|numbers| Self::try_from(numbers).ok())
            .filter(|group| group.to_string() == text)
            .ok_or_else(|| ParseIdError::new(text, GROUP))
    }
}

/// What one life writes while it keeps one group. Another group, another stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Writer {
    /// Which keys.
    pub range: ShardRange,
    /// Who.
    pub member: Member,
    /// The life, or what came after it if its node has kept other groups before in that life.
    pub generation: Generation,
}

impl Writer {
    /// The writer as it stands in metadata, below the group: `ADDRESS@LIFE`.
    pub fn label(&self) -> impl fmt::Display {
        struct Label(Writer);
        impl fmt::Display for Label {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}@{}", self.0.member, self.0.generation)
            }
        }
        Label(*self)
    }

    /// The stream of this group by that writer.
    ///
    /// # Errors
    /// When the text is no writer.
    pub fn parse(group: ShardRange, writer: &str) -> Result<Self, ParseIdError> {
        let error = || ParseIdError::new(writer, "a replica ADDRESS@LIFE");
        let (address, generation) = writer.rsplit_once('@').ok_or_else(error)?;
        Ok(Self {
            range: group,
            member: Member::new(Address::parse_canonical(address)?),
            generation: generation.parse()?,
        })
    }
}

impl fmt::Display for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.range, self.label())
    }
}

/// One write. Names are in the order of the writes: by stamp, ties by stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WriteId {
    /// When.
    pub timestamp: Timestamp,
    /// Whose.
    pub writer: Writer,
}

impl fmt::Display for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.writer, self.timestamp)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_print_back_to_the_same_text_is_no_name() {
        for text in ["0/1", "2/3"] {
            assert_eq!(text.parse::<ShardRange>().unwrap().to_string(), text);
        }
        for text in ["1/1", "0/0", "00/1", "0/1 ", "+0/1", "0/1025", "s0", ""] {
            assert!(text.parse::<ShardRange>().is_err(), "{text}");
        }
        let parse = |writer| Writer::parse(ShardRange::ALL, writer);
        let stream = parse("10.0.0.1:80@1a").unwrap();
        assert_eq!(stream.label().to_string(), "10.0.0.1:80@1a");
        for text in [
            "10.0.0.1:080@1a",
            "10.0.0.1:80@01a",
            "10.0.0.1:80",
            "@1a",
            "10.0.0.1:80@0",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_later_life_is_larger_even_if_the_clock_was_set_back() {
        let generation = Generation::new(1_000, 7);
        // It may have kept other groups meanwhile, and named streams after what comes next.
        let streams = (0..4_096).fold(generation, |stream, _| stream.next());
        assert!(generation.successor(500, 0) > streams);
        assert!(generation.successor(2_000, 0) > generation);
        assert_eq!(generation.wall_ms(), 1_000);
    }
}
