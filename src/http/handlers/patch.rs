//! Parses the JSON fields that make up a patch, in the body of a PATCH or in an entry of a batch.

mod elements;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::value::RawValue;

use crate::budget::Reservation;
use crate::core::request::{Change, Expire, WriteOptions};
use crate::core::write::patch::{PARTS_MAX, Patch};
use crate::core::write::{Value, Write};
use crate::http::error::ApiError;
use crate::http::json;

const TTL_MAX_S: f64 = Duration::from_millis(Expire::MAX_MS).as_secs_f64();
/// The longest `id` of an increment.
const ID_BYTES_MAX: usize = 256;
/// The bytes of memory that one parsed field or set member takes, apart from its text.
const PARSED_PART_BYTES: usize = 64;

/// The JSON text of `expire`, `if-exists`, `increment`, `id`, `fields`, `add`, `remove`, `list` and
/// `stream`, in that order.
pub(super) type PatchMembers<'a> = [Option<&'a RawValue>; 9];

/// Parses a patch, or a touch (a change of the TTL alone), with its options. Returns `None` if
/// `members` has neither. `ttl` is the `ttl` field of the same JSON object. The error is an
/// explanation for the client.
pub(super) fn parse(
    members: PatchMembers<'_>,
    ttl: Option<&RawValue>,
) -> Result<Option<(Change, WriteOptions)>, String> {
    let [expire, if_exists, parts @ ..] = members;
    let options = WriteOptions {
        expire: expire.map(parse_expire).transpose()?,
        if_exists: json::boolean("if-exists", if_exists)? == Some(true),
        ..WriteOptions::default()
    };
    if expire.is_some() && ttl.is_some_and(|json| json.get() != "null") {
        return Err(r#""expire" also applies to a new key, so leave out "ttl""#.to_owned());
    }
    Ok(match parse_parts(parts)? {
        Some(patch) => Some((Change::Patch(Arc::new(patch)), options)),
        None if expire.is_some() => Some((Change::Touch, options)),
        None if options.if_exists => return Err(r#"only a patch has "if-exists""#.to_owned()),
        None => None,
    })
}

fn parse_expire(json: &RawValue) -> Result<Expire, String> {
    match json.get() {
        "null" => Ok(Expire::Never),
        seconds => (parse_ttl_ms(seconds).map(Expire::After))
            .map_err(|detail| format!("expire: {detail}; null removes the deadline")),
    }
}

/// Parses a time to live in seconds, and returns it in milliseconds. Rounds down, but returns at
/// least 1.
pub(super) fn parse_ttl_ms(json: &str) -> Result<u64, String> {
    match json.parse::<f64>() {
        Ok(seconds) if seconds > 0.0 && seconds <= TTL_MAX_S => {
            let ms = Duration::from_secs_f64(seconds).as_millis();
            Ok(u64::try_from(ms).unwrap_or(u64::MAX).max(1))
        }
        _ => Err(format!(
            "expected a number of seconds above 0 and at most {TTL_MAX_S}, got {json}"
        )),
    }
}

fn parse_parts(members: [Option<&RawValue>; 7]) -> Result<Option<Patch>, String> {
    let present = members.map(|member| member.filter(|json| json.get() != "null"));
    Ok(Some(match present {
        [None, None, None, None, None, None, None] => return Ok(None),
        [None, None, None, None, None, Some(json), None] => elements::list(json)?,
        [None, None, None, None, None, None, Some(json)] => elements::stream(json)?,
        [.., Some(_), _] | [.., Some(_)] => {
            return Err(r#""list" and "stream" go with no other change"#.to_owned());
        }
        [Some(amount), id, None, None, None, ..] => increment(amount, id)?,
        [None, Some(_), ..] => return Err("only an increment has an \"id\"".to_owned()),
        [None, None, Some(json), None, None, ..] => fields(json)?,
        [None, None, None, add, remove, ..] => set_members(add, remove)?,
        _ => return Err(format!("expected only one of {KINDS}")),
    }))
}

/// Returns the bytes of memory that a parsed patch takes, apart from the texts copied from the
/// body.
pub(super) fn parsed_bytes(patch: &Patch) -> usize {
    patch.cell_count() * PARSED_PART_BYTES
}

/// Reserves memory for the patch of a single PATCH request: for its parsed form, and for the write
/// that is built from it. The amount is capped at the size of the whole budget for request bodies,
/// so even a small budget admits one patch at a time.
pub(super) fn reserve_alone(reservation: &Reservation<'_>, patch: &Patch) -> Result<(), ApiError> {
    if patch.is_increment() {
        return Ok(());
    }
    let bytes = parsed_bytes(patch) + patch.cell_count() * Write::CELL_WEIGHT;
    Ok(reservation.grow(bytes.min(reservation.growth_max()))?)
}

/// The list of the kinds of patch, for error messages.
pub(super) const KINDS: &str = r#""increment", "fields", or "add" and "remove""#;

fn increment(amount: &RawValue, id: Option<&RawValue>) -> Result<Patch, String> {
    let amount = amount.get().parse().map_err(
        |_| "increment: expected an integer of 64 bits, without quotes, a fraction or an exponent",
    )?;
    let parse_id = |json| {
        let text = json::string(json).filter(|it| (1..=ID_BYTES_MAX).contains(&it.len()));
        text.ok_or_else(|| format!("id: expected a string of 1 to {ID_BYTES_MAX} bytes"))
    };
    let id = id.map(parse_id).transpose()?.map(Arc::from);
    Ok(Patch::Increment { amount, id })
}

fn fields(json: &RawValue) -> Result<Patch, String> {
    let pairs = json::pairs(json, PARTS_MAX).map_err(|defect| format!("fields: {defect}"))?;
    // Check the nesting depth of the whole object, which is one more than that of its fields.
    Value::new(json.get()).ok_or_else(|| {
        format!(
            "fields: the object is nested deeper than {}",
            Value::MAX_DEPTH
        )
    })?;
    let mut names = BTreeSet::new();
    if let Some((name, _)) = pairs.iter().find(|(name, _)| !names.insert(name)) {
        return Err(format!("fields: the name {} repeats", json::quoted(name)));
    }
    let value = |json: &RawValue| {
        Some(json.get())
            .filter(|it| *it != "null")
            .and_then(Value::new)
    };
    let fields = pairs
        .iter()
        .map(|(name, json)| (Arc::from(&**name), value(json)));
    Ok(Patch::Fields(fields.collect()))
}

fn set_members(add: Option<&RawValue>, remove: Option<&RawValue>) -> Result<Patch, String> {
    let added = strings("add", add)?;
    let removed = strings("remove", remove)?;
    if let Some(member) = added.intersection(&removed).next() {
        return Err(format!(
            "{} is both in add and in remove",
            json::quoted(member)
        ));
    }
    if added.len() + removed.len() > PARTS_MAX {
        return Err(format!("add and remove have more than {PARTS_MAX} entries"));
    }
    let added = added.into_iter().map(|it| (Arc::from(it), true));
    let removed = removed.into_iter().map(|it| (Arc::from(it), false));
    Ok(Patch::Members(added.chain(removed).collect()))
}

fn strings<'a>(name: &str, array: Option<&'a RawValue>) -> Result<BTreeSet<Cow<'a, str>>, String> {
    let items = array.map(|array| json::items(array, PARTS_MAX)).transpose();
    let items = items.map_err(|defect| format!("{name}: {defect}"))?;
    let string = |(index, item)| {
        json::string(item)
            .ok_or_else(|| format!("{name}[{index}]: expected a string of valid Unicode"))
    };
    items
        .into_iter()
        .flatten()
        .enumerate()
        .map(string)
        .collect()
}
