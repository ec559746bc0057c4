//! [`Session`], the entry point of the library.

use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::call::Caller;
use crate::cluster::Cluster;
use crate::context::CausalContext;
use crate::error::parse_value;
use crate::error::{Fate, UNSATISFIED};
use crate::overrides::Overrides;
use crate::patch::{Increment, Patch, fields_json, members_json};
use crate::request::{Operation, OperationKind};
use crate::{Batch, Delete, Entry, Error, Keys, Mirror, Put, Report, Touch, Watch, batch, list};

/// The most keys in a page, and in an unordered batch.
const BATCH_MAX: usize = 1_000;

const DEFAULT_DEADLINE: Duration = Duration::from_secs(10);

/// A client session that never reads a version older than one that it has already seen.
///
/// Clones share one causal context. For an independent session, such as for another user of a web
/// service, call [`Session::another`], which shares only the connections.
#[derive(Debug, Clone)]
pub struct Session(Caller);

impl Session {
    /// Creates a session with an empty causal context, without connecting yet.
    ///
    /// Nodes are given as `https://HOST:PORT`, `http://HOST:PORT` or `HOST:PORT`, which means
    /// `https` for another machine if there is a token, and otherwise `http`. The first one that
    /// works is preferred.
    ///
    /// # Errors
    /// [`Error::Input`] if `nodes` is empty or an address is invalid.
    pub fn new<N: AsRef<str>>(nodes: impl IntoIterator<Item = N>) -> Result<Self, Error> {
        let nodes: Result<_, _> = nodes.into_iter().map(|it| it.as_ref().parse()).collect();
        Cluster::new(nodes?, None, None, &Overrides::default()).map(Self::on)
    }

    pub(crate) fn on(cluster: Cluster) -> Self {
        Self(Caller::new(Arc::new(cluster), DEFAULT_DEADLINE))
    }

    /// Sets the time limit of each call, retries included. The default is 10 s.
    #[must_use]
    pub fn with_deadline(mut self, deadline: Duration) -> Self {
        self.0.deadline = deadline;
        self
    }

    /// Lets a call skip a write that only a node which is down has, once no node can serve it
    /// otherwise. [`Report::missing`] then says so. Conditional writes and watches still wait.
    /// Unconditional deletes are [forced](Delete::force) by default.
    #[must_use]
    pub fn prefer_available(mut self, prefers: bool) -> Self {
        self.0.prefers_available = prefers;
        self
    }

    /// Returns the facts of the latest response besides its result: missing and lost writes, and
    /// the count of replicas.
    pub fn report(&self) -> Report {
        self.0.report()
    }

    /// Reads a key. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Any error except [`Error::Changed`].
    pub async fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<Entry<T>>, Error> {
        let read = Operation::key(OperationKind::Read, Method::GET, key)?;
        let reply = self.0.call(&read).await?;
        let Some(value) = &reply.body.value else {
            return Ok(None);
        };
        Ok(Some(Entry {
            value: parse_value(key, value)?,
            expires_in: reply.body.expires_in(),
            version: reply.version(),
        }))
    }

    /// Prepares a write. Awaiting it writes the key and returns the new
    /// [`Version`](crate::Version).
    ///
    /// The value can be of any type that serializes to JSON.
    pub fn put<T: Serialize + ?Sized>(&self, key: &str, value: &T) -> Put<'_> {
        Put::new(&self.0, key, value)
    }

    /// Prepares a delete. Awaiting it deletes the key and returns whether the key existed.
    pub fn delete(&self, key: &str) -> Delete<'_> {
        Delete::new(&self.0, key)
    }

    /// Prepares a touch, which makes a key of any type expire after `ttl`, or never if `ttl` is
    /// `None`. Awaiting it returns the [key's state](crate::Touched), or `None` if the key does not
    /// exist.
    pub fn touch(&self, key: &str, ttl: impl Into<Option<Duration>>) -> Touch<'_> {
        Touch::new(&self.0, key, ttl.into())
    }

    /// Prepares an increment of a counter, which is 0 if the key does not exist. Concurrent
    /// increments add up, at any replicas. Awaiting it returns the
    /// [counter's state](crate::Incremented).
    pub fn increment(&self, key: &str, amount: i64) -> Increment<'_> {
        Increment::new(&self.0, key, amount)
    }

    /// Prepares a change of some top-level fields of an object. For each field, the latest write
    /// wins. Awaiting it returns the new [`Version`](crate::Version).
    ///
    /// `fields` must serialize to a JSON object. A field that is `null`, such as a `None`, is
    /// removed.
    pub fn update_fields<T: Serialize + ?Sized>(&self, key: &str, fields: &T) -> Patch<'_> {
        Patch::new(&self.0, key, "fields", fields_json(key, fields))
    }

    /// Prepares adding members to a set, which reads as a sorted array of strings. For each member,
    /// the latest write wins. Awaiting it returns the new [`Version`](crate::Version).
    pub fn add(&self, key: &str, members: impl IntoIterator<Item = impl AsRef<str>>) -> Patch<'_> {
        Patch::new(&self.0, key, "add", Ok(members_json(members)))
    }

    /// Prepares removing members from a set; see [`Session::add`]. An absent member is no failure.
    pub fn remove(
        &self,
        key: &str,
        members: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Patch<'_> {
        Patch::new(&self.0, key, "remove", Ok(members_json(members)))
    }

    /// Returns a cursor over the keys that start with `prefix`, in sorted order. Pages are fetched
    /// on demand.
    pub fn list(&self, prefix: &str) -> Keys {
        Keys::new(&self.0, prefix)
    }

    /// Returns a watch of the keys that start with `prefix`: first their present state, then their
    /// changes. Nothing is sent before the first call of [`Watch::next`].
    pub fn watch(&self, prefix: &str) -> Watch {
        Watch::new(&self.0, prefix)
    }

    /// Copies the keys that start with `prefix` into memory, and spawns a task that keeps the copy
    /// current. Returns when the copy is complete.
    ///
    /// # Errors
    /// The errors of [`Watch::next`]. [`Error::NoAnswer`] also if the copying is interrupted, and
    /// no node continues it within the deadline.
    pub async fn mirror(&self, prefix: &str) -> Result<Mirror, Error> {
        Mirror::start(self.watch(prefix), self.0.deadline).await
    }

    /// Adds the other session's current causal context to this one, so that later calls see
    /// everything that the other session has seen so far.
    pub fn merge(&self, other: &Self) {
        let context = other.0.context().clone();
        self.0.context().merge(context);
    }

    /// Returns the session's causal context as text. Another session can pass the text to
    /// [`Session::restore`] to see everything that this one has seen.
    pub fn save(&self) -> String {
        self.0.context().to_text()
    }

    /// Adds a saved causal context to this session's own.
    ///
    /// # Errors
    /// [`Error::Input`] if the text did not come from [`Session::save`]. The session is unchanged.
    pub fn restore(&self, saved: &str) -> Result<(), Error> {
        let context = CausalContext::from_text(saved)?;
        self.0.context().merge(context);
        Ok(())
    }

    /// Reads up to 1,000 keys as a snapshot, which shows no effect without its causes among them.
    /// Returns the entries in the order of `keys`.
    ///
    /// # Errors
    /// Those of [`Session::get`].
    pub fn get_many<T: DeserializeOwned>(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> impl Future<Output = Result<Vec<Option<Entry<T>>>, Error>> {
        let keys = keys.into_iter().map(|key| key.as_ref().to_owned());
        batch::get_many(&self.0, keys.collect())
    }

    /// Returns an empty batch of writes.
    pub fn batch(&self) -> Batch<'_> {
        Batch::new(&self.0)
    }

    /// Counts the keys that start with `prefix`.
    ///
    /// # Errors
    /// Those of [`Keys::next`].
    pub async fn count(&self, prefix: &str) -> Result<u64, Error> {
        list::count(&self.0, prefix).await
    }

    /// Deletes the keys that start with `prefix`, and returns their number. `progress` gets the
    /// number so far after each batch. Keys that are written meanwhile may remain.
    ///
    /// # Errors
    /// [`Error::Input`] for an empty prefix, or the error of a list or a batch. If the replicas
    /// lack a write that the session has seen, the call deletes the keys that they have. It then
    /// fails with an error that [is unsatisfied](Error::is_unsatisfied).
    pub async fn delete_prefix(
        &self,
        prefix: &str,
        progress: impl FnMut(u64),
    ) -> Result<u64, Error> {
        self.delete_listed(prefix, None, progress).await
    }

    /// Works like [`Session::delete_prefix`], with [`Delete::force`] for each key that the replicas
    /// list.
    ///
    /// # Errors
    /// Those of [`Session::delete_prefix`].
    pub async fn delete_prefix_with_force(
        &self,
        prefix: &str,
        force: bool,
        progress: impl FnMut(u64),
    ) -> Result<u64, Error> {
        self.delete_listed(prefix, Some(force), progress).await
    }

    async fn delete_listed(
        &self,
        prefix: &str,
        force: Option<bool>,
        mut progress: impl FnMut(u64),
    ) -> Result<u64, Error> {
        if prefix.is_empty() {
            return Err(Error::Input(
                "the prefix is empty, which would delete all keys".to_owned(),
            ));
        }
        // The report of this session could be that of a concurrent call.
        let lister = self.another();
        lister.merge(self);
        let mut keys = lister.list(prefix).page_size(BATCH_MAX);
        let mut is_partial = false;
        let mut deleted = 0;
        loop {
            let mut batch = self.batch().unordered();
            let mut size = 0;
            while size < BATCH_MAX
                && let Some(key) = keys.next().await?
            {
                batch = batch.delete(&key);
                if let Some(force) = force {
                    batch = batch.force(force);
                }
                size += 1;
                is_partial |= lister.report().missing.is_some();
            }
            self.merge(&lister);
            if size == 0 && (is_partial || lister.report().missing.is_some()) {
                return Err(Error::NoAnswer {
                    write: Some(Fate::MayHaveHappened),
                    said: vec![format!(
                        "the list: 503 {UNSATISFIED}; {deleted} keys were deleted, and others may return"
                    )],
                });
            }
            if size == 0 {
                return Ok(deleted);
            }
            deleted += batch.await?.iter().filter(|it| it.status == 200).count() as u64;
            progress(deleted);
        }
    }

    /// Returns a session with an empty causal context and the same nodes, credentials, connections
    /// and options.
    #[must_use]
    pub fn another(&self) -> Self {
        Self(self.0.another())
    }
}
