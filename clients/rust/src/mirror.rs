//! [`Mirror`]: a copy of the keys with a prefix, which a task keeps current through a watch.
//!
//! After a reset, the new listing is collected apart from the visible keys, and replaces them at
//! the next `synced`. Readers therefore never see a half-filled copy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tokio::sync::watch::{self, Receiver, Ref, Sender};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::error::{Error, parse_value};
use crate::watch::{Event, Watch};

/// A mirror is current for this long after a `synced` event, which a node sends every second.
const CURRENT_FOR: Duration = Duration::from_secs(3);

/// The pause before a mirror opens its watch again after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

type Values = BTreeMap<String, Arc<RawValue>>;

/// A read-only copy of the keys that start with a prefix, kept current in the background.
///
/// Reads are local, and work while no node is reachable. The copy lags behind the store, also
/// behind the session's own writes; [`Mirror::wait_for`] waits for a change to arrive.
///
/// Clones share the copy. Dropping the last one stops the task and closes its connections.
#[derive(Debug, Clone)]
pub struct Mirror {
    contents: Receiver<Contents>,
    /// The revision at which `changed` last returned.
    seen: u64,
    _task: Arc<AbortOnDrop>,
}

#[derive(Debug)]
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Mirror {
    pub(crate) async fn start(mut watch: Watch, deadline: Duration) -> Result<Self, Error> {
        let mut contents = Contents::default();
        loop {
            let Ok(event) = timeout(deadline, watch.next()).await else {
                watch.interruption().map_or(Ok(()), Err)?;
                continue;
            };
            let event = event?;
            let is_complete = matches!(event, Event::Synced { .. });
            contents.apply(event, Instant::now());
            if is_complete {
                break;
            }
        }
        let seen = contents.revision;
        let (sender, contents) = watch::channel(contents);
        let task = tokio::spawn(follow(watch, sender)).abort_handle();
        Ok(Self {
            contents,
            seen,
            _task: Arc::new(AbortOnDrop(task)),
        })
    }

    /// Returns the value of a whole key, or `None` if the copy does not have the key.
    ///
    /// # Errors
    /// [`Error::OtherType`] if the value does not deserialize into `T`. While the nodes refuse
    /// the mirror's watch, that error of [`Watch::next`], such as [`Error::Denied`].
    pub fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, Error> {
        let value = self.read()?.values.get(key).cloned();
        value.map(|value| parse_value(key, &value)).transpose()
    }

    /// Returns all keys and values that the copy has at one moment.
    ///
    /// # Errors
    /// The errors of [`Mirror::get`].
    pub fn snapshot<T: DeserializeOwned>(&self) -> Result<BTreeMap<String, T>, Error> {
        let values = self.read()?.values.clone().into_iter();
        let parsed = values.map(|(key, value)| parse_value(&key, &value).map(|it| (key, it)));
        parsed.collect()
    }

    /// True if a node confirmed within the last 3 s that the copy is complete and that no replica
    /// is unreachable. It is false for as long as any replica is down.
    pub fn is_current(&self) -> bool {
        self.read().is_ok_and(|it| it.is_current(Instant::now()))
    }

    /// Waits until the keys or values have changed since this method last returned, or else since
    /// the mirror was created. Several changes may be reported as one. The call is cancel-safe.
    ///
    /// # Errors
    /// The error with which the nodes refuse the mirror's watch.
    pub async fn changed(&mut self) -> Result<(), Error> {
        self.wait_for(|mirror| Ok(mirror.read()?.revision != mirror.seen))
            .await?;
        self.seen = self.contents.borrow().revision;
        Ok(())
    }

    /// Waits until `condition` holds. It is checked at once, and again after events. The call is
    /// cancel-safe and has no time limit.
    ///
    /// ```no_run
    /// # async fn example(jobs: causet_client::Mirror) -> Result<(), causet_client::Error> {
    /// jobs.wait_for(|jobs| Ok(jobs.get("job/7/done")? == Some(true))).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// An error of `condition`, or the error with which the nodes refuse the mirror's watch.
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(&Self) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        let mut events = self.contents.clone();
        loop {
            events.mark_unchanged();
            drop(self.read()?);
            if condition(self)? {
                return Ok(());
            }
            // If the task has ended, the next `read` returns the reason.
            let _ = events.changed().await;
        }
    }

    fn read(&self) -> Result<Ref<'_, Contents>, Error> {
        let has_stopped = self.contents.has_changed().is_err();
        let contents = self.contents.borrow();
        match &contents.failure {
            Some(failure) => Err(failure.clone()),
            None if has_stopped => Err(Error::Input(
                "the runtime that created the mirror has shut down".to_owned(),
            )),
            None => Ok(contents),
        }
    }
}

async fn follow(mut watch: Watch, contents: Sender<Contents>) {
    loop {
        match watch.next().await {
            Ok(event) => contents.send_modify(|it| it.apply(event, Instant::now())),
            Err(error) if error.is_unsatisfied() => watch.restart(),
            Err(error) => {
                if is_refusal_by_node(&error) {
                    contents.send_modify(|it| it.failure = Some(error));
                }
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// False for an outage, during which the copy stays readable.
fn is_refusal_by_node(error: &Error) -> bool {
    matches!(
        error,
        Error::Denied { .. } | Error::Refused { .. } | Error::Input(_)
    ) && !error.is_foreign()
}

#[derive(Debug, Default)]
struct Contents {
    values: Values,
    /// The keys since a reset; `None` once a `synced` has followed it.
    listing: Option<Values>,
    /// Grows whenever `values` changes.
    revision: u64,
    /// The time of the last `synced`; `None` if it reported unreachable replicas or a reset
    /// followed.
    confirmed: Option<Instant>,
    /// The error with which the nodes have refused the watch since its last event.
    failure: Option<Error>,
}

impl Contents {
    fn apply(&mut self, event: Event, now: Instant) {
        self.failure = None;
        match event {
            Event::Reset => (self.listing, self.confirmed) = (Some(Values::new()), None),
            Event::Put(update) | Event::Delete(update) => self.set(update.key, update.value),
            Event::Synced { unreachable } => {
                self.confirmed = (unreachable == 0).then_some(now);
                if let Some(listing) = self.listing.take() {
                    self.revision += u64::from(!texts(&listing).eq(texts(&self.values)));
                    self.values = listing;
                }
            }
        }
    }

    fn set(&mut self, key: String, value: Option<Arc<RawValue>>) {
        let is_visible = self.listing.is_none();
        let values = self.listing.as_mut().unwrap_or(&mut self.values);
        let is_new = values.get(&key).map(|it| it.get()) != value.as_deref().map(RawValue::get);
        self.revision += u64::from(is_visible && is_new);
        match value {
            Some(value) => values.insert(key, value),
            None => values.remove(&key),
        };
    }

    fn is_current(&self, now: Instant) -> bool {
        self.confirmed.is_some_and(|at| now < at + CURRENT_FOR)
    }
}

fn texts(values: &Values) -> impl Iterator<Item = (&str, &str)> {
    let entries = values.iter();
    entries.map(|(key, value)| (key.as_str(), value.get()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Update, Version};

    const SYNCED: Event = Event::Synced { unreachable: 0 };

    fn update(key: &str, value: Option<&str>) -> Update {
        Update {
            key: key.to_owned(),
            version: Version::absent(),
            value: value.map(|it| RawValue::from_string(it.to_owned()).unwrap().into()),
        }
    }

    fn put(key: &str, value: &str) -> Event {
        Event::Put(update(key, Some(value)))
    }

    /// Applies the events, and returns whether they count as a change.
    fn apply<const N: usize>(contents: &mut Contents, events: [Event; N]) -> bool {
        let before = contents.revision;
        for event in events {
            contents.apply(event, Instant::now());
        }
        contents.revision != before
    }

    #[test]
    fn after_a_reset_the_old_keys_stay_visible_until_the_listing_is_complete() {
        let mut contents = Contents::default();
        assert!(apply(&mut contents, [Event::Reset, put("a", "1"), SYNCED]));
        let listings = [Event::Reset, put("b", "2"), Event::Reset, put("c", "3")];
        assert!(!apply(&mut contents, listings));
        assert!(texts(&contents.values).eq([("a", "1")]));
        assert!(!contents.is_current(Instant::now()));
        assert!(apply(&mut contents, [SYNCED]));
        assert!(texts(&contents.values).eq([("c", "3")]));
    }

    #[test]
    fn repeated_events_are_no_change() {
        let mut contents = Contents::default();
        let delete = |key| Event::Delete(update(key, None));
        assert!(apply(&mut contents, [put("a", "null")]));
        assert!(!apply(&mut contents, [put("a", "null"), delete("b")]));
        let listing = [Event::Reset, put("a", "null"), SYNCED];
        assert!(!apply(&mut contents, listing));
        assert!(apply(&mut contents, [delete("a")]));
    }

    #[test]
    fn only_a_recent_report_without_unreachable_replicas_makes_the_copy_current() {
        let mut contents = Contents::default();
        let now = Instant::now();
        contents.apply(SYNCED, now);
        assert!(contents.is_current(now + CURRENT_FOR / 2));
        assert!(!contents.is_current(now + CURRENT_FOR));
        contents.apply(Event::Synced { unreachable: 1 }, now);
        assert!(!contents.is_current(now));
    }
}
