//! The commands for the bits of a string. Bit 0 is the highest bit of the first byte.

pub(super) mod fields;

use std::ops::Range;

use super::call::Call;
use super::context::{Context, deletion};
use super::ops::string_edit::{self, REDIS_BYTES_MAX, StringEdit, StringStep};
use crate::core::request::ClientWrite;
use crate::core::write::boxes::integer;
use crate::redis::keyspace::stored;
use crate::redis::resp::error::{CommandError, CommandResult, SYNTAX};
use crate::redis::resp::request::is_word;

/// Parses an offset in units of `width` bits.
fn parse_offset(text: &[u8], width: usize) -> CommandResult<usize> {
    let offset = integer(text).and_then(|it| usize::try_from(it).ok()?.checked_mul(width));
    offset
        .filter(|it| it / 8 < REDIS_BYTES_MAX)
        .ok_or(CommandError::invalid(
            "bit offset is not an integer or out of range",
        ))
}

/// Returns one bit. The bits beyond the string's end are zero.
fn bit_at(bytes: &[u8], offset: usize) -> bool {
    bytes
        .get(offset / 8)
        .is_some_and(|it| it & (0x80 >> (offset % 8)) != 0)
}

fn set_bit(bytes: &mut [u8], offset: usize, is_set: bool) {
    if bit_at(bytes, offset) != is_set {
        bytes[offset / 8] ^= 0x80 >> (offset % 8);
    }
}

pub(crate) fn getbit(call: Call<'_>) -> CommandResult<StringStep<'_>> {
    let offset = parse_offset(call.argument(2), 1)?;
    Ok(Box::new(move |string, out| {
        out.flag(bit_at(string.bytes(), offset));
        Ok(())
    }))
}

pub(crate) fn setbit(call: Call<'_>) -> CommandResult<StringStep<'_>> {
    let offset = parse_offset(call.argument(2), 1)?;
    let Some(bit @ (0 | 1)) = integer(call.argument(3)) else {
        return Err(CommandError::invalid(
            "bit is not an integer or out of range",
        ));
    };
    Ok(Box::new(move |string, out| {
        let was_set = bit_at(string.bytes(), offset);
        // An unchanged string is not written back, because that write could overwrite bits that
        // another site has set concurrently.
        if offset / 8 >= string.bytes().len() || was_set != (bit == 1) {
            set_bit(string.change(offset / 8 + 1, out)?, offset, bit == 1);
        }
        out.flag(was_set);
        Ok(())
    }))
}

/// Parses the optional unit at argument `index`, and returns its size in bits: 1 for BIT, and
/// otherwise 8.
fn parse_unit(call: Call, index: usize) -> CommandResult<usize> {
    match call.request.arguments(index).next() {
        Some(unit) if is_word(unit, "BIT") => Ok(1),
        Some(unit) if !is_word(unit, "BYTE") => Err(SYNTAX),
        _ => Ok(8),
    }
}

/// Returns the range of bits from position `first` to position `last`, inclusive. Positions are in
/// units of `unit` bits, and negative ones count from the end.
fn bits_between(bytes: &[u8], first: i64, last: i64, unit: usize) -> Range<usize> {
    let units = string_edit::range_of(8 * bytes.len() / unit, first, last);
    units.start * unit..units.end * unit
}

/// Divides a range of bits into three: the leading bits, the whole bytes, and the trailing bits.
fn split_at_bytes(bits: Range<usize>) -> [Range<usize>; 3] {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let end = (bits.end / 8 * 8).max(start);
    [bits.start..start, start / 8..end / 8, end..bits.end]
}

pub(crate) fn bitcount(call: Call<'_>) -> StringStep<'_> {
    Box::new(move |string, out| {
        let count = string.exists.then(|| count_bits(string.bytes(), call));
        out.integer(count.unwrap_or(Ok(0))?);
        Ok(())
    })
}

fn count_bits(bytes: &[u8], call: Call) -> CommandResult<usize> {
    let (first, last) = match call.request.count() {
        2 => (0, -1),
        4 | 5 => (call.integer(2)?, call.integer(3)?),
        _ => return Err(SYNTAX),
    };
    if last < first && first < 0 {
        return Ok(0);
    }
    let [head, whole, tail] =
        split_at_bytes(bits_between(bytes, first, last, parse_unit(call, 4)?));
    let in_bytes: usize = bytes[whole].iter().map(|it| it.count_ones() as usize).sum();
    Ok(in_bytes + head.chain(tail).filter(|it| bit_at(bytes, *it)).count())
}

pub(crate) fn bitpos(call: Call<'_>) -> CommandResult<StringStep<'_>> {
    let is_set = match call.integer(2)? {
        bit @ (0 | 1) => bit == 1,
        _ => return Err(CommandError::invalid("The bit argument must be 1 or 0.")),
    };
    Ok(Box::new(move |string, out| {
        let found = if string.exists {
            find_bit(string.bytes(), is_set, call)?
        } else {
            (!is_set).then_some(0)
        };
        match found {
            Some(offset) => out.integer(offset),
            None => out.integer(-1),
        }
        Ok(())
    }))
}

fn find_bit(bytes: &[u8], is_set: bool, call: Call) -> CommandResult<Option<usize>> {
    let optional = |index| {
        (index < call.request.count())
            .then(|| call.integer(index))
            .transpose()
    };
    if call.request.count() > 6 {
        return Err(SYNTAX);
    }
    let first = optional(3)?;
    let unit = parse_unit(call, 5)?;
    let last = optional(4)?;
    let bits = bits_between(bytes, first.unwrap_or(0), last.unwrap_or(-1), unit);
    // Without an explicit end, the search includes the first bit after the string, which is zero.
    let beyond = (last.is_none() && !bits.is_empty()).then_some(bits.end);
    let [head, mut whole, tail] = split_at_bytes(bits);
    let skipped = if is_set { 0 } else { u8::MAX };
    let in_byte = whole
        .find(|it| bytes[*it] != skipped)
        .map_or(0..0, |it| 8 * it..8 * it + 8);
    Ok(head
        .chain(in_byte)
        .chain(tail)
        .chain(beyond)
        .find(|it| bit_at(bytes, *it) == is_set))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operator {
    And,
    Or,
    Xor,
    Not,
}

impl Operator {
    /// Combines `result` with a further source. The shorter of the two is padded with zeros.
    fn apply(self, result: &mut Vec<u8>, source: &[u8]) {
        result.resize(result.len().max(source.len()), 0);
        let (common, rest) = result.split_at_mut(source.len());
        let pairs = common.iter_mut().zip(source);
        match self {
            Self::And => {
                pairs.for_each(|(own, other)| *own &= other);
                rest.fill(0);
            }
            Self::Or => pairs.for_each(|(own, other)| *own |= other),
            Self::Xor => pairs.for_each(|(own, other)| *own ^= other),
            Self::Not => pairs.for_each(|(own, other)| *own = !other),
        }
    }
}

pub(crate) async fn bitop(context: &mut Context<'_>, call: Call<'_>) -> CommandResult {
    let names = [
        ("AND", Operator::And),
        ("OR", Operator::Or),
        ("XOR", Operator::Xor),
        ("NOT", Operator::Not),
    ];
    let operator = call.choice(1, &names).ok_or(SYNTAX)?;
    if operator == Operator::Not && call.keys.len() != 2 {
        return Err(CommandError::invalid(
            "BITOP NOT must be called with a single source key.",
        ));
    }
    let room = context.working_memory();
    let mut result = Vec::new();
    for (index, source) in call.keys[1..].iter().enumerate() {
        let step = if index == 0 && operator == Operator::And {
            Operator::Or
        } else {
            operator
        };
        let string = StringEdit::read(context, source).await?;
        room.resize(result.len().max(string.bytes().len()))
            .map_err(|_| CommandError::NoRoom)?;
        step.apply(&mut result, string.bytes());
        context.pace.spend(result.len()).await;
    }
    context.out.integer(result.len());
    let write = if result.is_empty() {
        deletion(call.key())
    } else {
        let value =
            stored::encode_string(&result, false, context.port.limits.body_max_bytes).await?;
        ClientWrite::put(call.key().clone(), value)
    };
    context.write(write).await.map(drop)
}
