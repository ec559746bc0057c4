//! Starts clusters of replica processes, and waits until they reach an expected state.

use std::ops::{Index, IndexMut};
use std::time::Duration;

use super::metadata::{Metadata, timestamp_in};
use super::proxy::Proxy;
use super::replica::{Replica, ReplicaBuilder};
use super::waiting::{TIMEOUT, eventually, until};

/// The IP address of the proxy. A replica behind the proxy advertises this address, but listens on
/// `INNER`.
const OUTER: [u8; 4] = [127, 0, 0, 2];
const INNER: [u8; 4] = [127, 0, 0, 3];

/// Replicas, indexed in the order of their start.
#[derive(Debug)]
pub(crate) struct Cluster {
    replicas: Vec<Replica>,
}

impl Cluster {
    /// Starts `count` replicas and waits until all are ready and connected to each other.
    pub(crate) fn start(count: usize) -> Self {
        Self::with_settings(count, &[])
    }

    /// Like [`Cluster::start`], with the same settings for every replica.
    pub(crate) fn with_settings(count: usize, settings: &[(&str, &str)]) -> Self {
        let builders = (0..count).map(|_| Replica::builder().settings(settings));
        let cluster = Self::spawn(builders.collect());
        cluster.await_connected();
        cluster
    }

    /// Like [`Cluster::start`], but all traffic between the replicas passes through the returned
    /// proxy. Clients bypass it.
    pub(crate) fn with_proxy(count: usize) -> (Self, Proxy) {
        Self::with_proxy_and_settings(count, &[])
    }

    /// Like [`Cluster::with_proxy`], with settings.
    pub(crate) fn with_proxy_and_settings(
        count: usize,
        settings: &[(&str, &str)],
    ) -> (Self, Proxy) {
        Self::behind_proxy((0..count).map(|_| Replica::builder().settings(settings)))
    }

    /// Like [`Cluster::with_proxy`], for these replicas.
    pub(crate) fn behind_proxy(
        builders: impl IntoIterator<Item = ReplicaBuilder>,
    ) -> (Self, Proxy) {
        let builders: Vec<_> = builders
            .into_iter()
            .map(|it| it.at(OUTER, Some(INNER)))
            .collect();
        let ports = builders.iter().map(|builder| builder.address().port());
        let proxy = Proxy::between(OUTER.into(), INNER.into(), ports);
        let cluster = Self::spawn(builders);
        cluster.await_connected();
        (cluster, proxy)
    }

    /// Starts the replicas without waiting. Each gets all of their addresses as its `VIEW`.
    pub(crate) fn spawn(builders: Vec<ReplicaBuilder>) -> Self {
        let view: Vec<String> = builders.iter().map(|it| it.address().to_string()).collect();
        let view = view.join(",");
        let spawn = |builder: ReplicaBuilder| builder.view(view.clone()).spawn();
        Self {
            replicas: builders.into_iter().map(spawn).collect(),
        }
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Replica> {
        self.replicas.iter()
    }

    /// Stops all nodes at once with SIGTERM and asserts that they exit cleanly.
    #[track_caller]
    pub(crate) fn stop_all(&mut self) {
        self.iter().for_each(Replica::terminate);
        for replica in &mut self.replicas {
            assert_eq!(replica.await_exit(TIMEOUT).code(), Some(0));
        }
    }

    /// Returns the addresses of all replicas, sorted as in a view.
    pub(crate) fn names(&self) -> Vec<String> {
        self.names_of(&(0..self.replicas.len()).collect::<Vec<_>>())
    }

    /// Returns the addresses of the replicas with these indices, sorted as in a view.
    pub(crate) fn names_of(&self, members: &[usize]) -> Vec<String> {
        let mut addresses: Vec<_> = members.iter().map(|&i| self[i].address()).collect();
        addresses.sort_unstable();
        addresses.iter().map(ToString::to_string).collect()
    }

    /// Waits until every replica is ready and has all replicas in its view.
    #[track_caller]
    pub(crate) fn await_ready(&self) {
        self.iter().for_each(Replica::await_ready);
        let all: Vec<usize> = (0..self.replicas.len()).collect();
        self.await_views(TIMEOUT, &all, &all);
    }

    /// Waits until every replica is ready, has a full view, and has a steady link to every other
    /// replica. A node can forward requests only after that.
    #[track_caller]
    pub(crate) fn await_connected(&self) {
        self.await_ready();
        self.await_links(TIMEOUT);
    }

    /// Waits until every replica has contacted every other replica and can send writes to it.
    ///
    /// A full view does not prove this, because a view lists all of `VIEW` from the start. Call
    /// this before a test removes or forgets a peer. Before the first contact, such a request does
    /// not affect the running peer.
    #[track_caller]
    pub(crate) fn await_links(&self, timeout: Duration) {
        let others = self.replicas.len() - 1;
        eventually(timeout, "every link is steady", || {
            let links: Vec<usize> = self.iter().map(Replica::steady_links).collect();
            if links.iter().all(|steady| *steady == others) {
                Ok(())
            } else {
                Err(links)
            }
        });
    }

    /// Waits until the view of each of the `observers` is exactly `members`.
    #[track_caller]
    pub(crate) fn await_views(&self, timeout: Duration, observers: &[usize], members: &[usize]) {
        let expected = self.names_of(members);
        let what = format!("replicas {observers:?} see exactly {expected:?}");
        eventually(timeout, &what, || {
            let views: Vec<_> = observers.iter().map(|&i| self[i].view()).collect();
            if views.iter().all(|view| *view == expected) {
                Ok(())
            } else {
                Err(views)
            }
        });
    }

    /// Waits until the view of every replica holds only that replica. After a partition of the
    /// proxy, this needs [`detect_silence`](super::timeouts::detect_silence).
    #[track_caller]
    pub(crate) fn await_separation(&self) {
        for node in 0..self.replicas.len() {
            self.await_views(TIMEOUT, &[node], &[node]);
        }
    }

    /// Waits until the watermarks of all nodes have passed the time of this call. After that, no
    /// node is still waiting for an earlier write.
    #[track_caller]
    pub(crate) fn await_watermarks(&self) {
        self.await_watermarks_of(&(0..self.replicas.len()).collect::<Vec<_>>());
    }

    /// Like [`Cluster::await_watermarks`], among these nodes only.
    #[track_caller]
    pub(crate) fn await_watermarks_of(&self, nodes: &[usize]) {
        let present = timestamp_in(1);
        let names = self.names_of(nodes);
        eventually(2 * TIMEOUT, &format!("watermarks pass {present}"), || {
            nodes.iter().try_for_each(|&node| {
                let watermarks = self[node].digest()["floors"].take();
                let passed = |name: &String| watermarks[name].as_u64() >= Some(present);
                let all = names.iter().all(passed);
                all.ok_or((self[node].name(), watermarks))
            })
        });
    }

    /// Waits until the GC horizon of every node has passed the time of this call. It writes and
    /// deletes keys with the prefix `horizon` in every shard, and waits for their collection.
    #[track_caller]
    pub(crate) fn await_gc_horizon(&self) {
        self.await_gc_horizon_of(&(0..self.replicas.len()).collect::<Vec<_>>());
    }

    /// Like [`Cluster::await_gc_horizon`], for these nodes only.
    #[track_caller]
    pub(crate) fn await_gc_horizon_of(&self, nodes: &[usize]) {
        let replicas: Vec<&Replica> = nodes.iter().map(|&node| &self[node]).collect();
        let writer = replicas[0];
        let shards = writer.fetch("/shard/ids").json()["shard-ids"].take();
        let mut unmarked = shards.as_array().expect("a list of shards").clone();
        let mut keys = (0..).map(|number| format!("horizon{number}"));
        while let Some(key) = keys.next().filter(|_| !unmarked.is_empty()) {
            let created = writer.put_waiting(&key, "0", &Metadata::none());
            let created = created.expect_status(201);
            let deleted = writer.delete_waiting(&key, &created.metadata());
            let deleted = deleted.expect_status(200).metadata();
            for replica in &replicas {
                replica.get_waiting(&key, &deleted).expect_status(404);
            }
            // An unsharded cluster names no shard.
            let marked = created.json()["shard-id"].take();
            unmarked.retain(|shard| !marked.is_null() && *shard != marked);
        }
        for replica in replicas {
            until(2 * TIMEOUT, "the tombstones are collected", || {
                replica.digest()["tombstones"] == 0
            });
        }
    }

    /// Waits until all replicas of each shard hold the same data.
    #[track_caller]
    pub(crate) fn await_convergence(&self, timeout: Duration) {
        eventually(timeout, "the replicas of each shard converge", || {
            let state = |replica: &Replica| {
                let shard = replica.digest()["domain"].to_string();
                (shard, replica.data_summary())
            };
            let mut states: Vec<_> = self.iter().map(state).collect();
            states.sort_by(|a, b| a.0.cmp(&b.0));
            let mut pairs = states.windows(2);
            if pairs.all(|pair| pair[0].0 != pair[1].0 || pair[0].1 == pair[1].1) {
                Ok(())
            } else {
                Err(states)
            }
        });
    }
}

impl From<Vec<Replica>> for Cluster {
    fn from(replicas: Vec<Replica>) -> Self {
        Self { replicas }
    }
}

impl Index<usize> for Cluster {
    type Output = Replica;

    fn index(&self, index: usize) -> &Replica {
        &self.replicas[index]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, index: usize) -> &mut Replica {
        &mut self.replicas[index]
    }
}
