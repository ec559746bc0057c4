//! Splits a JSON request body into its fields, without parsing or copying their values.
//!
//! The visitor is written by hand because a derived `Deserialize` cannot follow the API's rules
//! (contract §2). A derived one would accept an array in place of the object, treat `"value": null`
//! as a missing field, and discard the names of unknown fields. Those names are needed to warn
//! about a misspelled `causal-metadata`.

mod diagnosis;

use std::borrow::Cow;
use std::fmt;

use serde::de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::spelling::is_same_word;

/// The UTF-8 byte order mark. Some programs put it at the start of every file.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The parser keeps the names of at most this many unknown fields, however many the body has.
const UNKNOWN_NAMES_MAX: usize = 8;

/// The fields of a JSON object.
#[derive(Debug)]
pub(super) struct Members<'a, const N: usize> {
    /// The JSON text of each requested field, in the order requested. A missing field is `None`.
    pub(super) known: [Option<&'a RawValue>; N],
    /// The names of the first few fields that were not requested.
    pub(super) unknown: Vec<Cow<'a, str>>,
    /// The fields that differ from a requested one only in case, `-` and `_`, each with the index
    /// of that one.
    variants: Vec<(Cow<'a, str>, usize)>,
}

impl<const N: usize> Members<'_, N> {
    const NONE: Self = Self {
        known: [None; N],
        unknown: Vec::new(),
        variants: Vec::new(),
    };
}

impl<'a, const N: usize> Members<'a, N> {
    /// Returns the name under which the object has the requested field `index`, if it lacks the
    /// field under the right name.
    pub(super) fn variant_of(&self, index: usize) -> Option<&str> {
        let variant = self.variants.iter().find(|it| it.1 == index)?;
        self.known[index].is_none().then_some(&variant.0)
    }

    /// Returns the requested fields, or an error message if the object has any other field. `names`
    /// lists the requested fields for that message.
    pub(super) fn only_known(
        &self,
        names: &[&str; N],
    ) -> Result<[Option<&'a RawValue>; N], String> {
        let explain = |name| {
            format!(
                "unknown member {}; expected {}",
                quoted(name),
                names.join(", ")
            )
        };
        (self.unknown.first()).map_or(Ok(self.known), |name| Err(explain(name)))
    }
}

/// Returns the error message for the field `wrong`, which is a variant of the name `right`.
pub(super) fn misspelled(wrong: &str, right: &str) -> String {
    format!("unknown member {}; did you mean {right:?}?", quoted(wrong))
}

/// Returns the first 50 characters of a client's text in quotes, for an error message.
pub(super) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(50).collect::<String>())
}

/// Splits the JSON object in `body` into fields, and returns those that `names` lists. A blank body
/// counts as an empty object.
///
/// If the body is not a JSON object, the error is an explanation for the client.
pub(super) fn members<'a, const N: usize>(
    body: &'a [u8],
    names: [&'static str; N],
) -> Result<Members<'a, N>, String> {
    let body = body.trim_prefix(BYTE_ORDER_MARK);
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(Members::NONE);
    }
    let mut json = serde_json::Deserializer::from_slice(body);
    let members = json.deserialize_map(MembersVisitor { names });
    let members = members.and_then(|members| json.end().map(|()| members));
    members.map_err(|error| diagnosis::explain(body, &error))
}

/// Splits a JSON array into its items. Fails at the first item beyond `max`.
pub(super) fn items(array: &RawValue, max: usize) -> Result<Vec<&RawValue>, String> {
    let mut json = serde_json::Deserializer::from_str(array.get());
    json.deserialize_seq(ItemsVisitor { max }).map_err(|_| {
        if array.get().starts_with('[') {
            format!("there are more than {max} entries")
        } else {
            "expected an array".to_owned()
        }
    })
}

struct ItemsVisitor {
    max: usize,
}

impl<'de> Visitor<'de> for ItemsVisitor {
    type Value = Vec<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = array.next_element()? {
            if items.len() == self.max {
                return Err(A::Error::invalid_length(self.max + 1, &self));
            }
            items.push(item);
        }
        Ok(items)
    }
}

/// Splits a JSON object into its fields, in order. Fields with the same name are all kept. Fails at
/// the first field beyond `max`.
pub(super) fn pairs(
    object: &RawValue,
    max: usize,
) -> Result<Vec<(Cow<'_, str>, &RawValue)>, String> {
    let mut json = serde_json::Deserializer::from_str(object.get());
    let mut pairs = Vec::new();
    match json.deserialize_map(PairsVisitor {
        pairs: &mut pairs,
        max,
    }) {
        Ok(()) => Ok(pairs),
        Err(_) if pairs.len() > max => Err(format!("there are more than {max} entries")),
        Err(_) => Err("expected an object with names of valid Unicode".to_owned()),
    }
}

struct PairsVisitor<'a, 'de> {
    pairs: &'a mut Vec<(Cow<'de, str>, &'de RawValue)>,
    max: usize,
}

impl<'de> Visitor<'de> for PairsVisitor<'_, 'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some((MemberName(name), value)) = map.next_entry()? {
            self.pairs.push((name, value));
            if self.pairs.len() > self.max {
                return Err(A::Error::invalid_length(self.pairs.len(), &self));
            }
        }
        Ok(())
    }
}

/// Returns the text of a JSON string, or `None` for any other value.
pub(super) fn string(json: &RawValue) -> Option<Cow<'_, str>> {
    serde_json::from_str(json.get())
        .ok()
        .map(|MemberName(text)| text)
}

/// A JSON field's name, borrowed from the body unless it contains escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct MemberName<'a>(#[serde(borrow)] Cow<'a, str>);

struct MembersVisitor<const N: usize> {
    names: [&'static str; N],
}

impl<'de, const N: usize> Visitor<'de> for MembersVisitor<N> {
    type Value = Members<'de, N>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Members::NONE;
        while let Some(MemberName(name)) = map.next_key()? {
            match self.names.iter().position(|known| *known == name) {
                None => {
                    map.next_value::<IgnoredAny>()?;
                    let meant = self.names.iter().position(|it| is_same_word(it, &name));
                    if let Some(index) = meant
                        && members.variants.iter().all(|it| it.1 != index)
                    {
                        members.variants.push((name.clone(), index));
                    }
                    if members.unknown.len() < UNKNOWN_NAMES_MAX {
                        members.unknown.push(name);
                    }
                }
                Some(index) if members.known[index].is_none() => {
                    members.known[index] = Some(map.next_value()?);
                }
                // A repeated field is an error, because choosing either value could silently drop a
                // dependency or a write.
                Some(index) => return Err(A::Error::duplicate_field(self.names[index])),
            }
        }
        Ok(members)
    }
}

/// Parses the boolean field `name`. Returns `None` if it is missing or `null`.
pub(super) fn boolean(name: &str, json: Option<&RawValue>) -> Result<Option<bool>, String> {
    let parsed = json.map_or(Ok(None), |json| serde_json::from_str(json.get()));
    parsed.map_err(|_| format!("{name} must be true or false"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(body: &[u8]) -> Result<Option<&str>, String> {
        Ok(members(body, ["value"])?.known[0].map(RawValue::get))
    }

    #[test]
    fn a_null_member_differs_from_a_missing_one() {
        assert_eq!(value(br#"{"value":null}"#), Ok(Some("null")));
        assert_eq!(value(b"{}"), Ok(None));
        assert_eq!(value(b" \n"), Ok(None));
    }

    #[test]
    fn a_member_keeps_its_exact_text() {
        let body = br#"{"x":[1],"value": {"b":1.50e+3,"a":"\u00e9"} }"#;
        assert_eq!(value(body), Ok(Some(r#"{"b":1.50e+3,"a":"\u00e9"}"#)));
    }

    #[test]
    fn a_name_is_borrowed_unless_it_has_escapes() {
        let members = members(br#"{"plain":1,"\u0061":2}"#, []).unwrap();
        assert!(
            matches!(&members.unknown[..], [Cow::Borrowed("plain"), Cow::Owned(a)] if a == "a")
        );
    }

    #[test]
    fn a_body_that_is_not_exactly_one_json_object_is_rejected() {
        for body in [
            "[1,2]",
            "7",
            "{",
            "{} {}",
            "{\"value\":}",
            "{\"value\":1,\"value\":2}",
            "{\"value\":1,}",
        ] {
            assert!(value(body.as_bytes()).is_err(), "{body}");
        }
        assert!(value(b"{\"value\":\"\xff\"}").is_err());
    }
}
