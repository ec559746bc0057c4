//! The glob patterns of KEYS, the scans and PSUBSCRIBE: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a
//! literal byte.
//!
//! The matcher backtracks only to the latest `*`, so the number of steps is at most the pattern's
//! length times the text's length. The steps also have a fixed limit, because the text may be a set
//! member of several megabytes.

use fixedbitset::FixedBitSet;

use crate::redis::resp::error::{CommandError, CommandResult};

const PATTERN_MAX_BYTES: usize = 4 << 10;

/// The most steps for one match. This many steps take a few milliseconds.
const STEPS_MAX: usize = 2_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Element {
    Byte(u8),
    AnyByte,
    AnyBytes,
    Class(Box<FixedBitSet>),
}

#[derive(Debug, Clone)]
pub(crate) struct Pattern(Vec<Element>);

/// The result of a match, and its cost.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Comparison {
    pub(crate) is_match: bool,
    pub(crate) steps: usize,
}

impl Pattern {
    pub(crate) fn any() -> Self {
        Self(vec![Element::AnyBytes])
    }

    pub(crate) fn new(text: &[u8]) -> CommandResult<Self> {
        if text.len() > PATTERN_MAX_BYTES {
            return Err(CommandError::unsupported(format!(
                "the pattern exceeds {PATTERN_MAX_BYTES} bytes"
            )));
        }
        Ok(Self::of_any_length(text))
    }

    pub(crate) fn of_any_length(mut text: &[u8]) -> Self {
        let mut elements = Vec::with_capacity(text.len());
        while let Some(byte) = text.split_off_first() {
            elements.push(match byte {
                b'*' if elements.last() == Some(&Element::AnyBytes) => continue,
                b'*' => Element::AnyBytes,
                b'?' => Element::AnyByte,
                b'[' => Element::Class(Box::new(class(&mut text))),
                b'\\' => Element::Byte(*text.split_off_first().unwrap_or(byte)),
                _ => Element::Byte(*byte),
            });
        }
        Self(elements)
    }

    pub(crate) fn ends_with_star(&self) -> bool {
        self.0.last() == Some(&Element::AnyBytes)
    }

    /// Returns a bound on the memory of the pattern with this text.
    pub(crate) fn weight(text: &[u8]) -> usize {
        const CLASS_BYTES: usize = 64;
        text.iter()
            .map(|byte| size_of::<Element>() + usize::from(*byte == b'[') * CLASS_BYTES)
            .sum()
    }

    /// Returns the bytes with which every match begins.
    pub(crate) fn literal_start(&self) -> Vec<u8> {
        let literal = |element: &Element| match element {
            Element::Byte(byte) => Some(*byte),
            _ => None,
        };
        self.0.iter().map_while(literal).collect()
    }

    pub(crate) fn compare(&self, name: &[u8]) -> CommandResult<Comparison> {
        self.compare_within(name, STEPS_MAX)
    }

    pub(crate) fn compare_within(
        &self,
        mut name: &[u8],
        steps_max: usize,
    ) -> CommandResult<Comparison> {
        let mut elements = &self.0[..];
        let mut after_star = None;
        for steps in 1..steps_max {
            (elements, name) = match (elements, name) {
                ([], []) | ([Element::AnyBytes], _) => {
                    return Ok(Comparison {
                        is_match: true,
                        steps,
                    });
                }
                ([Element::AnyBytes, later @ ..], _) => *after_star.insert((later, name)),
                ([element, later @ ..], [byte, rest @ ..]) if element.accepts(*byte) => {
                    (later, rest)
                }
                _ => match after_star {
                    Some((later, [_, rest @ ..])) => *after_star.insert((later, rest)),
                    _ => {
                        return Ok(Comparison {
                            is_match: false,
                            steps,
                        });
                    }
                },
            };
        }
        Err(CommandError::unsupported(format!(
            "the pattern takes over {steps_max} steps for one name"
        )))
    }
}

impl Element {
    fn accepts(&self, byte: u8) -> bool {
        match self {
            Self::Byte(own) => *own == byte,
            Self::AnyByte | Self::AnyBytes => true,
            Self::Class(bytes) => bytes.contains(byte.into()),
        }
    }
}

/// Parses a character class such as `[a-z]`, whose `[` has been consumed, and returns the bytes
/// that the class matches. An unclosed class extends to the end of the pattern.
fn class(text: &mut &[u8]) -> FixedBitSet {
    let is_negated = text.starts_with(b"^");
    *text = &text[usize::from(is_negated)..];
    let mut bytes = FixedBitSet::with_capacity(256);
    loop {
        let (low, high, rest) = match *text {
            [] | [b']', ..] => break,
            [b'\\', byte, rest @ ..] => (byte, byte, rest),
            [one, b'-', other, rest @ ..] => (one.min(other), one.max(other), rest),
            [byte, rest @ ..] => (byte, byte, rest),
        };
        bytes.extend((*low..=*high).map(usize::from));
        *text = rest;
    }
    text.split_off_first();
    if is_negated {
        bytes.toggle_range(..);
    }
    bytes
}
