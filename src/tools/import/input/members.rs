//! The members of a JSON object. Their values stay unparsed text.

use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// The number of characters of a faulty line or member that a message quotes.
const QUOTED_CHARS_MAX: usize = 40;

/// The members of a JSON object, in their order. They are not kept in a map, because a map would
/// hide a repeated name.
pub(crate) struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Members<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, String> {
        // The first release also accepted an entry as the array [KEY, VALUE, EXPIRES].
        if text.starts_with('[')
            && let Ok(values) = serde_json::from_str::<[&RawValue; 3]>(text)
            && serde_json::from_str::<Option<f64>>(values[2].get()).is_ok()
        {
            let names = ["key", "value", "expires"].map(str::to_owned);
            return Ok(Self(names.into_iter().zip(values).collect()));
        }
        if !text.starts_with('{') {
            return Err(format!(
                "expected {{\"key\": …, \"value\": …}}, found the text {:?}; \
                 start a title or a comment with #",
                shorten(text)
            ));
        }
        serde_json::from_str(text).map_err(|error| {
            let cause = error
                .to_string()
                .replace(" at line 1 column ", " at character ");
            let cause = cause.replace(" at line ", " in its line ");
            let cut = if error.is_eof() {
                "it is cut off: "
            } else {
                ""
            };
            format!("expected {{\"key\": …, \"value\": …}}: {cut}{cause}")
        })
    }

    pub(crate) fn find(&self, name: &str) -> impl Iterator<Item = &'a str> {
        let found = self.0.iter().filter(move |member| member.0 == name);
        found.map(|member| member.1.get())
    }

    /// Returns the JSON text of the member `name`. Fails if the name occurs twice.
    pub(crate) fn get(&self, name: &str) -> Result<Option<&'a str>, String> {
        let mut found = self.find(name);
        match (found.next(), found.next()) {
            (first, None) => Ok(first),
            _ => Err(format!("the member {name:?} stands twice")),
        }
    }

    /// Parses the member `name`, or returns `None` if it is absent or `null`. `expected` describes
    /// the type in the error message.
    pub(crate) fn optional<T: Deserialize<'a>>(
        &self,
        name: &str,
        expected: &str,
    ) -> Result<Option<T>, String> {
        let json = self.get(name)?.unwrap_or("null");
        serde_json::from_str(json)
            .map_err(|_| format!("expected {expected} in {}", self.describe(name)))
    }

    /// True if the member `name` is present and is not a default such as 0, `false` or `null`.
    /// Quotes are ignored, because the HTTP gateway of etcd quotes its numbers.
    pub(crate) fn is_set(&self, name: &str) -> bool {
        let defaults = ["", "0", "0.0", "false", "null", "default"];
        self.find(name)
            .any(|json| !defaults.contains(&json.trim_matches('"')))
    }

    pub(crate) fn describe(&self, name: &str) -> String {
        let json = self.find(name).next().unwrap_or_default();
        format!("{name:?}: {}", shorten(json).replace(char::is_control, " "))
    }

    /// True if the object has all `required` members, and each of its other members is listed in
    /// `optional`.
    pub(crate) fn has_exactly(&self, required: &[&str], optional: &[&str]) -> bool {
        let is_known = |name: &str| required.contains(&name) || optional.contains(&name);
        required.iter().all(|name| self.find(name).next().is_some())
            && self.0.iter().all(|member| is_known(&member.0))
    }

    /// Returns the member names that `is_known` rejects, shortened for use in a message.
    pub(crate) fn others(&self, is_known: impl Fn(&str) -> bool) -> Vec<String> {
        let others = self.0.iter().filter(|member| !is_known(&member.0));
        others.map(|member| shorten(&member.0)).collect()
    }

    pub(crate) fn is_etcd_response(&self) -> bool {
        self.has_exactly(&["header"], &["kvs", "more", "count"])
            && self.find("header").all(|it| it.contains(r#""revision""#))
    }

    /// Returns the error message for an object that lacks the member `name`.
    pub(crate) fn missing(&self, name: &str) -> String {
        let names = self.0.iter().take(4).map(|member| shorten(&member.0));
        let names: Vec<String> = names.collect();
        let remedy = match name {
            "key" => "; if the names are the keys, convert it with: jq -c 'to_entries[]'",
            _ => "",
        };
        format!("the JSON object has no {name:?}; its members start with {names:?}{remedy}")
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

/// True if `json` is an object with the members of an etcd response.
pub(crate) fn is_etcd_response(json: &[u8]) -> bool {
    serde_json::from_slice(json).is_ok_and(|members: Members<'_>| members.is_etcd_response())
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
