//! What people name: addresses, shards, keys.
//!
//! An address may be written in any spelling of IP or host and port. All else has one text form: what does not print back to the same text is
//! refused, so that two spellings never name one thing.

mod host;
pub mod timestamp;
pub mod writer;

use std::borrow::Borrow;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU16;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::core::id::host::HostId;

/// A name that could not be parsed; nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not {expected}")]
pub struct ParseIdError {
    /// The text as it arrived, shortened to 80 characters.
    pub text: String,
    /// What was expected, with its article: "an IP:PORT address".
    pub expected: &'static str,
}

impl ParseIdError {
    pub(super) fn new(text: &str, expected: &'static str) -> Self {
        Self {
            text: text.chars().take(80).collect(),
            expected,
        }
    }
}

/// The `HOST:PORT` by which peers reach a node. Ordered: IPv4 first, by IP, then by port.
///
/// Kept as numbers: addresses are compared at every look into a clock, and every write has one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Address {
    /// The halves of the IPv6 address, or the first part of what stands for a host name; both zero, which no node has, for IPv4.
    high: (u64, u64),
    /// The IPv4 address, or the last part of what stands for a host name; zero for IPv6.
    low: u32,
    port: NonZeroU16,
}

impl Address {
    /// The address as the network takes it; `None` if that has to be looked up.
    pub fn socket(self) -> Option<SocketAddr> {
        let (first, second) = self.high;
        let ip = match (self.high, self.low) {
            ((0, 0), ip) => Ipv4Addr::from_bits(ip).into(),
            (_, 0) => Ipv6Addr::from_bits(u128::from(first) << 64 | u128::from(second)).into(),
            _ => return None,
        };
        Some(SocketAddr::new(ip, self.port()))
    }

    /// Port part, never zero.
    pub fn port(self) -> u16 {
        self.port.get()
    }

    /// The numbers that stand for it.
    pub(super) fn to_parts(self) -> (u64, u64, u32, u16) {
        (self.high.0, self.high.1, self.low, self.port())
    }

    /// What these numbers stand for.
    pub(super) fn from_parts(numbers: (u64, u64, u32, u16)) -> Option<Self> {
        let (high, low) = ((numbers.0, numbers.1), numbers.2);
        let port = NonZeroU16::new(numbers.3)?;
        let address = Self { high, low, port };
        match address.socket() {
            Some(socket) => Self::try_from(socket).ok().filter(|it| *it == address),
            None => Some(address),
        }
    }

    /// The address that a replica has written so. Does not remember a host name: anybody may send it.
    pub(super) fn parse_canonical(text: &str) -> Result<Self, ParseIdError> {
        let error = || ParseIdError::new(text, ADDRESS);
        let parsed = match text.strip_prefix(UNKNOWN) {
            Some(numbers) => Self::parse_numeric_host(numbers).ok_or_else(error)?,
            None => Self::parse(text, HostId::from_name)?,
        };
        let is_known = parsed.host().is_some_and(|host| host.name().is_some());
        let is_canonical = parsed.to_string() == text || parsed.socket().is_none() && !is_known;
        is_canonical.then_some(parsed).ok_or_else(error)
    }

    fn parse_numeric_host(text: &str) -> Option<Self> {
        let (host, port) = text.split_once(':')?;
        let digits = |from, to| u64::from_str_radix(host.get(from..to)?, 16).ok();
        let low = u32::try_from(digits(32, 40)?).ok()?;
        let numbers = (digits(0, 16)?, digits(16, 32)?, low, port.parse().ok()?);
        Self::from_parts(numbers).filter(|it| host.len() == 40 && it.socket().is_none())
    }

    fn parse(text: &str, host_of: fn(&str) -> Option<HostId>) -> Result<Self, ParseIdError> {
        if let Ok(socket) = text.parse::<SocketAddr>() {
            return Self::try_from(socket);
        }
        let named = || {
            let (name, port) = text.rsplit_once(':')?;
            let port = port.bytes().all(|c| c.is_ascii_digit()).then_some(port)?;
            let port = port.parse().ok()?;
            let HostId(first, second, low) = host_of(name)?;
            let high = (first, second);
            Some(Self { high, low, port })
        };
        named().ok_or_else(|| ParseIdError::new(text, ADDRESS))
    }

    fn host(self) -> Option<HostId> {
        let host = HostId(self.high.0, self.high.1, self.low);
        self.socket().is_none().then_some(host)
    }
}

impl TryFrom<SocketAddr> for Address {
    type Error = ParseIdError;

    /// Refuses what is no single node that peers can reach: port 0, the unspecified address, multicast
    /// and broadcast, IPv6 scopes. An IPv4 address that is written as an IPv6 one is the same node.
    fn try_from(socket: SocketAddr) -> Result<Self, ParseIdError> {
        let plain = match socket {
            SocketAddr::V4(_) => true,
            SocketAddr::V6(it) => it.scope_id() == 0 && it.flowinfo() == 0,
        };
        let ip = socket.ip().to_canonical();
        let (plain, v6, low) = match ip {
            IpAddr::V4(ip) => (plain && !ip.is_broadcast(), 0, ip.to_bits()),
            IpAddr::V6(ip) => (plain, ip.to_bits(), 0),
        };
        let one_node = plain && !ip.is_unspecified() && !ip.is_multicast();
        let port = NonZeroU16::new(socket.port()).filter(|_| one_node);
        Ok(Self {
            high: ((v6 >> 64) as u64, (v6 << 64 >> 64) as u64),
            low,
            port: port.ok_or_else(|| ParseIdError::new(&socket.to_string(), ADDRESS))?,
        })
    }
}

const ADDRESS: &str = "an IP:PORT or HOST:PORT address that peers can reach";

/// Before the number of a host of which only that is known here.
const UNKNOWN: char = '~';

impl FromStr for Address {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        Self::parse(text, HostId::intern)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(host) = self.host() {
            let port = self.port();
            if let Some(name) = host.name() {
                return f.pad(&format!("{name}:{port}"));
            }
            let HostId(first, second, low) = host;
            return write!(f, "{UNKNOWN}{first:016x}{second:016x}{low:08x}:{port}");
        }
        if self.high != (0, 0) {
            return self.socket().map_or(Ok(()), |socket| socket.fmt(f));
        }
        // As the standard library writes it, without its detours: every entry of a client's metadata has one.
        let mut digits = itoa::Buffer::new();
        let mut text = String::with_capacity("255.255.255.255:65535".len());
        for (octet, end) in self.low.to_be_bytes().into_iter().zip([".", ".", ".", ":"]) {
            text.push_str(digits.format(octet));
            text.push_str(end);
        }
        text.push_str(digits.format(self.port()));
        f.pad(&text)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Address {
    /// With the host name, so that whoever reads it can look that up.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_string().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&str>::deserialize(deserializer)?;
        let parsed = text.parse().or_else(|_| Self::parse_canonical(text));
        parsed.map_err(serde::de::Error::custom)
    }
}

/// A shard: `s0`, `s1`, …
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ShardId(pub u32);

impl fmt::Display for ShardId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s{}", self.0)
    }
}

impl FromStr for ShardId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let number = text.strip_prefix('s').and_then(|n| n.parse().ok());
        number
            .map(Self)
            .filter(|id| id.to_string() == text)
            .ok_or_else(|| ParseIdError::new(text, "a shard s0, s1, …"))
    }
}

/// A client's key: 1 to [`Key::MAX_CHARS`] Unicode scalar values. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Key(Arc<str>);

impl<'de> Deserialize<'de> for Key {
    /// From a peer: one that no client can name is refused.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&str>::deserialize(deserializer)?;
        Self::new(text).ok_or_else(|| serde::de::Error::custom("a key is empty or too long"))
    }
}

impl Key {
    /// The longest key, in Unicode scalar values (contract §2).
    pub const MAX_CHARS: usize = 50;

    /// The key, or `None` if `text` is empty or longer than [`Key::MAX_CHARS`].
    pub fn new(text: &str) -> Option<Self> {
        let fits = !text.is_empty() && text.chars().nth(Self::MAX_CHARS).is_none();
        fits.then(|| Self(text.into()))
    }

    /// Stands where some key has to, and is not read.
    pub fn placeholder() -> Self {
        Self("-".into())
    }

    /// Its text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Key {
    fn borrow(&self) -> &str {
        &self.0
    }
}
