//! Lists keys in sorted order, fetching one page at a time.

use std::collections::VecDeque;

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::call::Caller;
use crate::error::{Error, parse_value};
use crate::request::Operation;

/// A cursor over keys, sorted by their UTF-8 bytes. Nothing is fetched before the first call of
/// [`Keys::next`].
#[derive(Debug)]
pub struct Keys(Pages);

/// A cursor like [`Keys`] that also returns each key's value.
#[derive(Debug)]
pub struct Entries(Pages);

#[derive(Debug)]
struct Pages {
    caller: Caller,
    prefix: String,
    limit: Option<usize>,
    values: bool,
    is_reversed: bool,
    /// The key after which the next page starts; `None` once the last page has been fetched.
    after: Option<String>,
    page: VecDeque<(String, Option<Box<RawValue>>)>,
}

impl Keys {
    pub(crate) fn new(caller: &Caller, prefix: &str) -> Self {
        Self(Pages {
            caller: caller.clone(),
            prefix: prefix.to_owned(),
            limit: None,
            values: false,
            is_reversed: false,
            after: Some(String::new()),
            page: VecDeque::new(),
        })
    }

    /// Starts the list after this key, which need not exist.
    #[must_use]
    pub fn after(mut self, key: &str) -> Self {
        self.0.after = Some(key.to_owned());
        self
    }

    /// Lists from the greatest key to the least. [`Keys::after`] follows that order.
    #[must_use]
    pub fn reversed(mut self) -> Self {
        self.0.is_reversed = true;
        self
    }

    /// Sets the number of keys fetched per request: 1 to 1,000, by default 100.
    #[must_use]
    pub fn page_size(mut self, keys: usize) -> Self {
        self.0.limit = Some(keys);
        self
    }

    /// Returns a cursor that also fetches the values.
    pub fn with_values(mut self) -> Entries {
        self.0.values = true;
        Entries(self.0)
    }

    /// Returns the next key, or `None` after the last one.
    ///
    /// # Errors
    /// [`Error::NoAnswer`], [`Error::Refused`], [`Error::Denied`], [`Error::Tls`] or
    /// [`Error::Undeliverable`]. Calling again resumes at the same position.
    pub async fn next(&mut self) -> Result<Option<String>, Error> {
        Ok(self.0.next().await?.map(|(key, _)| key))
    }
}

pub(crate) async fn count(caller: &Caller, prefix: &str) -> Result<u64, Error> {
    let mut total = 0;
    let mut after = Some(String::new());
    while let Some(key) = after {
        let query = [("prefix", prefix), ("after", &key), ("count", "true")];
        let counted = caller.call(&Operation::list(&query)).await?.body;
        total += counted.count;
        after = counted.after;
    }
    Ok(total)
}

impl Entries {
    /// Returns the next key and its value, or `None` after the last one.
    ///
    /// # Errors
    /// The errors of [`Keys::next`], or [`Error::OtherType`]. After the latter, the next call
    /// continues with the following key.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<(String, T)>, Error> {
        let Some((key, value)) = self.0.next().await? else {
            return Ok(None);
        };
        let value = parse_value(&key, value.as_deref().unwrap_or(RawValue::NULL))?;
        Ok(Some((key, value)))
    }
}

impl Pages {
    async fn next(&mut self) -> Result<Option<(String, Option<Box<RawValue>>)>, Error> {
        while self.page.is_empty() {
            let Some(after) = &self.after else {
                return Ok(None);
            };
            let limit = self.limit.map(|limit| limit.to_string());
            let mut query = vec![("prefix", self.prefix.as_str()), ("after", after)];
            query.extend(limit.as_deref().map(|limit| ("limit", limit)));
            query.extend(self.values.then_some(("values", "true")));
            query.extend(self.is_reversed.then_some(("reverse", "true")));
            query.retain(|(_, value)| !value.is_empty());
            let listed = self.caller.call(&Operation::list(&query)).await?.body;
            let values = listed.values.into_iter().map(Some);
            let values = values.chain(std::iter::repeat_with(|| None));
            self.page = listed.keys.into_iter().zip(values).collect();
            self.after = listed.after;
        }
        Ok(self.page.pop_front())
    }
}
