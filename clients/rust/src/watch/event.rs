//! The events of a watch, and their decoding from server-sent messages.

use std::sync::Arc;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::sse::Message;
use crate::error::{Error, parse_value};
use crate::response::present_even_if_null;
use crate::version::Version;

/// An event of a [`Watch`](crate::Watch). Any event may be repeated.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Event {
    /// Discard all keys received so far; the existing keys follow as [`Event::Put`]. A watch
    /// without a cursor starts with this event, and it can recur at any time.
    Reset,
    /// The key exists, with this value.
    Put(Update),
    /// The key was deleted or has expired. The watch may never have reported the key before.
    Delete(Update),
    /// Every shard has sent all that it had. This event is repeated about once a second.
    Synced {
        /// The number of replicas that the sources of the watch cannot reach. Above 0, changes
        /// that those replicas have accepted may be missing.
        unreachable: u64,
    },
}

/// The state of one key, as reported by a watch.
#[derive(Debug, Clone)]
pub struct Update {
    /// The whole key, including the prefix.
    pub key: String,
    /// Pass this to `if_unchanged` to write only if the key has not changed since this event.
    pub version: Version,
    pub(crate) value: Option<Arc<RawValue>>,
}

impl Update {
    /// Returns the value, or `None` for a delete and in a watch without values.
    ///
    /// # Errors
    /// [`Error::OtherType`] if the value does not deserialize into `T`.
    pub fn value<T: DeserializeOwned>(&self) -> Result<Option<T>, Error> {
        let value = self.value.as_deref();
        value.map(|value| parse_value(&self.key, value)).transpose()
    }
}

/// An event, with the parts that the watch itself consumes.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) event: Event,
    pub(super) cursor: Option<String>,
    pub(super) metadata: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct KeyData {
    key: String,
    #[serde(default, deserialize_with = "present_even_if_null")]
    value: Option<Box<RawValue>>,
    causal_metadata: Box<RawValue>,
}

#[derive(Deserialize)]
struct SyncedData {
    unreachable: u64,
}

/// Decodes a message. Returns `None` for an unknown kind of event.
pub(super) fn decode(message: Message) -> serde_json::Result<Option<Received>> {
    let update = |kind: fn(Update) -> Event| {
        serde_json::from_slice(&message.data).map(|data: KeyData| {
            let update = Update {
                key: data.key,
                version: Version::new(&data.causal_metadata),
                value: data.value.map(Arc::from),
            };
            (kind(update), Some(data.causal_metadata))
        })
    };
    let (event, metadata) = match message.name.as_str() {
        "reset" => (Event::Reset, None),
        "put" => update(Event::Put)?,
        "delete" => update(Event::Delete)?,
        "synced" => {
            let SyncedData { unreachable } = serde_json::from_slice(&message.data)?;
            (Event::Synced { unreachable }, None)
        }
        _ => return Ok(None),
    };
    Ok(Some(Received {
        event,
        cursor: message.id,
        metadata,
    }))
}
