//! Divides a value that one PUT cannot restore into a PUT and patches. It does no I/O.
//!
//! Two kinds of value need this. A counter may have increment IDs, which only patches can restore.
//! An object or a set may have grown, by patches, beyond the size limit for request bodies. Each
//! generated patch is idempotent.

use std::collections::HashSet;

use super::ImportEntry;
use crate::core::write::cell::CellName;
use crate::core::write::patch::{KEY_BYTES_MAX, array_strings, object_fields};

/// A replica admits an increment only if the counter's key has this many bytes of room besides the
/// increment itself.
const INCREMENT_MARGIN_BYTES: usize = 48;

/// The writes that restore one value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Steps {
    /// The value of the PUT, as JSON text.
    pub(crate) first: String,
    /// The members of each patch, as JSON text without braces.
    pub(crate) patches: Vec<String>,
}

/// A field of an object, or a member of a set.
struct Part {
    /// The JSON text of the field or member within the value.
    text: String,
    /// The bytes that the field or member counts towards [`KEY_BYTES_MAX`] if a patch adds it.
    /// `None` for a `null` field, which no patch can add.
    cell_bytes: Option<usize>,
}

pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Returns the values that a counter has after its PUT and after each increment. Returns `None` if
/// the entry has no increment IDs, or if one of the values is not a 64-bit integer.
fn running_totals(entry: &ImportEntry) -> Option<Vec<i64>> {
    let total: i128 = entry.value.parse().ok().filter(|_| !entry.ids.is_empty())?;
    let amounts = entry.ids.values().map(|it| i128::from(*it));
    let mut totals = vec![i64::try_from(total.checked_sub(amounts.sum())?).ok()?];
    for amount in entry.ids.values() {
        totals.push(totals.last()?.checked_add(*amount)?);
    }
    Some(totals)
}

/// Returns the writes that restore a counter: a PUT, and one increment for each ID. Each ID keeps
/// its original amount, because a client may retry that increment at a replica that has not yet
/// received the import. If the two amounts differed, the retry would change the sum. Returns `None`
/// if the entry has no IDs, or if the IDs do not all fit into the key.
pub(crate) fn of_counter(entry: &ImportEntry) -> Option<Steps> {
    let first = running_totals(entry)?.first()?.to_string();
    let cell_bytes = |id: &String| CellName::Increment(id.as_str().into()).bytes();
    let bytes =
        INCREMENT_MARGIN_BYTES + first.len() + entry.ids.keys().map(cell_bytes).sum::<usize>();
    let patch = |(id, amount): (&String, _)| format!(r#""increment":{amount},"id":{}"#, quoted(id));
    (bytes <= KEY_BYTES_MAX).then(|| Steps {
        first,
        patches: entry.ids.iter().map(patch).collect(),
    })
}

/// Splits an object or a set into its fields or members. Returns `None` if patches could not
/// rebuild the value exactly, for example if an object repeats a name or an array is unsorted.
fn parts_of(json: &str) -> Option<Vec<Part>> {
    let overhead = CellName::Member("".into()).bytes();
    if let Some(members) = array_strings(json) {
        let parts = members.iter().map(|member| Part {
            text: quoted(member),
            cell_bytes: Some(overhead + member.len()),
        });
        return members.is_sorted_by(|a, b| a < b).then(|| parts.collect());
    }
    let fields = object_fields(json)?;
    let names: HashSet<&str> = fields.iter().map(|(name, _)| &**name).collect();
    let parts = fields.iter().map(|(name, value)| Part {
        text: format!("{}:{value}", quoted(name)),
        cell_bytes: (value.get() != "null").then(|| overhead + name.len() + value.get().len()),
    });
    (names.len() == fields.len()).then(|| parts.collect())
}

/// Splits a large object or set into a PUT and patches, each with at most `room` bytes of the
/// value. Returns `None` for any other value, or if the key would exceed [`KEY_BYTES_MAX`].
pub(crate) fn of_large(json: &str, room: usize) -> Option<Steps> {
    let parts = parts_of(json)?;
    let mut is_in_put = vec![false; parts.len()];
    // A field or member takes more space in the key if a patch adds it than if the PUT does. The
    // PUT therefore takes the fields or members whose overhead is largest relative to their text.
    let mut order: Vec<usize> = (0..parts.len()).collect();
    order.sort_by_cached_key(|&at| {
        let Part { text, cell_bytes } = &parts[at];
        cell_bytes.map(|bytes| ((text.len() as u64) << 16) / bytes as u64)
    });
    let mut put_bytes = "[]".len();
    let mut patch_bytes = 0;
    for at in order {
        let Part { text, cell_bytes } = &parts[at];
        let bytes = text.len() + ",".len();
        is_in_put[at] = put_bytes + bytes <= room && cell_bytes.is_none_or(|it| bytes < it);
        if is_in_put[at] {
            put_bytes += bytes;
        } else {
            patch_bytes += cell_bytes.filter(|_| bytes <= room)?;
        }
    }
    let texts = |wanted: bool| {
        let chosen = parts.iter().zip(&is_in_put);
        chosen.filter_map(move |(part, it)| (*it == wanted).then_some(part.text.as_str()))
    };
    let in_put = texts(true).collect::<Vec<_>>().join(",");
    let (first, patch): (_, fn(&str) -> String) = if json.starts_with('[') {
        (format!("[{in_put}]"), |it| format!(r#""add":[{it}]"#))
    } else {
        (format!("{{{in_put}}}"), |it| {
            format!(r#""fields":{{{it}}}"#)
        })
    };
    (first.len() + patch_bytes <= KEY_BYTES_MAX).then(|| Steps {
        first,
        patches: texts(false).map(patch).collect(),
    })
}

/// True if `stored` could be the value that an interrupted import of `entry` has left: the PUT
/// without all of its patches.
pub(crate) fn is_unfinished(stored: &str, entry: &ImportEntry) -> bool {
    if let Some(totals) = running_totals(entry) {
        let is_earlier = |it| totals.contains(&it) && totals.last() != Some(&it);
        return stored.parse().is_ok_and(is_earlier);
    }
    let Some((some, all)) = parts_of(stored).zip(parts_of(&entry.value)) else {
        return false;
    };
    let texts: HashSet<&str> = all.iter().map(|it| it.text.as_str()).collect();
    some.len() < all.len() && some.iter().all(|it| texts.contains(it.text.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(value: &str, ids: &[(&str, i64)]) -> ImportEntry {
        ImportEntry {
            value: value.to_owned(),
            ids: (ids.iter().map(|&(id, it)| (id.to_owned(), it))).collect(),
            ..ImportEntry::default()
        }
    }

    #[test]
    fn a_counter_starts_without_its_ids_unless_it_could_not_take_them() {
        let counter = entry("700", &[("a", 200), ("b\"", -5)]);
        let steps = of_counter(&counter).unwrap();
        assert_eq!(steps.first, "505");
        assert_eq!(steps.patches[1], r#""increment":-5,"id":"b\"""#);
        let unfinished = ["505", "705", "700", "0"].map(|it| is_unfinished(it, &counter));
        assert_eq!(unfinished, [true, true, false, false]);
        assert_eq!(of_counter(&entry("1", &[])), None);
        assert_eq!(of_counter(&entry("1", &[("a", i64::MIN)])), None);
        let mut merged = entry("0", &[]);
        merged.ids = (0..100_000).map(|it| (it.to_string(), 0)).collect();
        assert_eq!(of_counter(&merged), None);
    }

    #[test]
    fn the_put_takes_the_nulls_and_then_the_parts_that_cost_most_as_cells() {
        let object = r#"{"long":"xxxxxx","b":1,"none":null}"#;
        let steps = of_large(object, 21).unwrap();
        assert_eq!(steps.first, r#"{"b":1,"none":null}"#);
        assert_eq!(steps.patches, [r#""fields":{"long":"xxxxxx"}"#]);
        assert!(is_unfinished(&steps.first, &entry(object, &[])));
        assert!(!is_unfinished(r#"{"b":2}"#, &entry(object, &[])));
    }

    #[test]
    fn a_value_that_patches_cannot_restore_has_no_steps() {
        let many: Vec<String> = (100_000..300_000).map(|it| it.to_string()).collect();
        let many = serde_json::Value::from(many).to_string();
        let unsorted = r#"["b","a"]"#;
        let nulls = r#"{"a":null,"b":null}"#;
        let long = r#"["a","this member is too long"]"#;
        for value in [&many, unsorted, nulls, long, r#"{"a":1,"a":2}"#, "[1]", "1"] {
            assert_eq!(of_large(value, 12), None, "{value:.20}");
        }
    }
}
