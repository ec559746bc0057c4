//! Labels: the UTF-8 encoding of Redis keys, field names and members, all of which may be arbitrary
//! bytes.
//!
//! A byte B that is not valid UTF-8 becomes the character U+EF00+B. If a name already contains a
//! character from that range, each byte of the character is escaped too, so different names get
//! different labels.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::boxes::into_bytes;

const ESCAPE_BASE: u32 = 0xef00;

/// The first byte of every escape in UTF-8.
const ESCAPE_LEAD: u8 = 0xee;

pub(crate) fn escape(name: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(name)
        && (text.is_ascii() || !name.contains(&ESCAPE_LEAD))
    {
        return text.into();
    }
    let mut text = String::with_capacity(name.len());
    for chunk in name.utf8_chunks() {
        for character in chunk.valid().chars() {
            match escaped_byte(character) {
                Some(_) => text.extend(character.encode_utf8(&mut [0; 4]).bytes().map(escape_of)),
                None => text.push(character),
            }
        }
        text.extend(chunk.invalid().iter().copied().map(escape_of));
    }
    text.into()
}

/// Like [`escape`], but also escapes a leading `$`. Such field names are reserved for the JSON
/// objects that represent Redis strings and sorted sets.
pub(crate) fn escape_field(name: &[u8]) -> Cow<'_, str> {
    match name {
        [b'$', rest @ ..] => format!("{}{}", escape_of(b'$'), escape(rest)).into(),
        _ => escape(name),
    }
}

/// Returns `label` with its leading `$` unescaped, as an HTTP client would have written it. Returns
/// `None` if `label` does not begin with an escaped `$`.
pub(crate) fn with_plain_dollar(label: &str) -> Option<String> {
    label
        .strip_prefix(escape_of(b'$'))
        .map(|rest| format!("${rest}"))
}

/// Compares two labels by their unescaped bytes, which is the order that Redis uses.
pub(crate) fn compare(one: &[u8], other: &[u8]) -> Ordering {
    if one.is_ascii() && other.is_ascii() {
        return one.cmp(other);
    }
    // Labels may have kilobytes, so only the characters from the first difference on are decoded.
    let start = shared_characters_len(one, other);
    let one = &one[start..];
    let other = &other[start..];
    let order = name_bytes(one).cmp(name_bytes(other));
    order.then_with(|| one.cmp(other))
}

/// Returns the length in bytes of the labels' common prefix, rounded down to whole characters.
fn shared_characters_len(one: &[u8], other: &[u8]) -> usize {
    const BLOCK_BYTES: usize = 32;
    let blocks = std::iter::zip(one.as_chunks::<BLOCK_BYTES>().0, other.as_chunks().0);
    let mut len = BLOCK_BYTES * blocks.take_while(|(one, other)| one == other).count();
    let bytes = one[len..].iter().zip(&other[len..]);
    len += bytes.take_while(|(one, other)| one == other).count();
    let is_within_character = |index| one.get(index).is_some_and(|it: &u8| it >> 6 == 0b10);
    while len > 0 && is_within_character(len) {
        len -= 1;
    }
    len
}

/// Iterates over the unescaped bytes of `label`. Unlike [`unescape`], it does not allocate.
fn name_bytes(mut label: &[u8]) -> impl Iterator<Item = u8> {
    std::iter::from_fn(move || {
        let byte;
        (byte, label) = match label {
            // An escape takes three bytes in UTF-8. The original byte is the low eight bits of its
            // code point.
            [ESCAPE_LEAD, high @ 0xbc..=0xbf, low, rest @ ..] => ((high << 6) | (low & 0x3f), rest),
            [first, rest @ ..] => (*first, rest),
            [] => return None,
        };
        Some(byte)
    })
}

pub(crate) fn unescape(text: Cow<'_, str>) -> Cow<'_, [u8]> {
    if !text.as_bytes().contains(&ESCAPE_LEAD) {
        return into_bytes(text);
    }
    let mut name = Vec::with_capacity(text.len());
    for character in text.chars() {
        match escaped_byte(character) {
            Some(byte) => name.push(byte),
            None => name.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    name.into()
}

fn escape_of(byte: u8) -> char {
    char::from_u32(ESCAPE_BASE + u32::from(byte)).expect("the range has no surrogates")
}

fn escaped_byte(character: char) -> Option<u8> {
    u32::from(character)
        .checked_sub(ESCAPE_BASE)?
        .try_into()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_have_the_order_of_their_names_after_any_common_start() {
        let bytes = [0x00, 0x7f, 0x80, 0xbb, 0xbc, 0xbf, 0xc3, 0xee, 0xff];
        let mut endings = vec![Vec::new()];
        for length in 0..3 {
            let shorter = endings.iter().filter(|it| it.len() == length);
            let longer = shorter.flat_map(|it| bytes.map(|byte| [it.as_slice(), &[byte]].concat()));
            endings.extend(longer.collect::<Vec<_>>());
        }
        for start in [&[][..], &[b'a'; 31], &[0xff; 21]] {
            let mut names: Vec<_> = endings.iter().map(|it| [start, it].concat()).collect();
            names.sort();
            let labels: Vec<_> = names.iter().map(|it| escape(it)).collect();
            for (rank, one) in labels.iter().enumerate() {
                for (other_rank, other) in labels.iter().enumerate() {
                    let order = compare(one.as_bytes(), other.as_bytes());
                    assert_eq!(order, rank.cmp(&other_rank), "{one:?} and {other:?}");
                }
            }
        }
    }
}
