//! Model clients, which move between nodes and record the writes that they have observed.

use rand::RngExt;

use crate::model::host::Message;
use crate::model::world::World;
use causet::core::id::Key;
use causet::core::id::writer::WriteId;
use causet::core::metadata::Metadata;
use causet::core::sharding::placement::slot_of;
use causet::core::write::{Content, Value, Write};

const KEYS: u32 = 12;
/// After two separate clusters are joined, clients stay in their own cluster for this long. The
/// clusters exchange their data in that time.
const MERGE_MS: u64 = 400;

/// A client's metadata, and the writes that it has really observed.
#[derive(Debug, Clone, Default)]
pub(crate) struct Client {
    pub(crate) metadata: Metadata,
    pub(crate) seen: WriteSet,
}

/// A set of writes, as indices into `World::writes`.
#[derive(Debug, Clone, Default)]
pub(crate) struct WriteSet(Vec<u64>);

impl WriteSet {
    pub(crate) fn insert(&mut self, write: usize) {
        if self.0.len() <= write / 64 {
            self.0.resize(write / 64 + 1, 0);
        }
        self.0[write / 64] |= 1 << (write % 64);
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            *word |= other;
        }
    }

    pub(crate) fn contains(&self, write: usize) -> bool {
        self.0
            .get(write / 64)
            .is_some_and(|word| word >> (write % 64) & 1 == 1)
    }
}

/// The model's record of an accepted write.
#[derive(Debug, Clone)]
pub(crate) struct RecordedWrite {
    pub(crate) key: Key,
    pub(crate) id: WriteId,
    pub(crate) deletes: bool,
    /// The write itself and all writes that its client had observed.
    pub(crate) causes: WriteSet,
    /// True if a crash has destroyed the last copy of the write.
    pub(crate) lost: bool,
    /// True if the write was ever out of reach for some node, because no member of that node's
    /// cluster held it. The write may have become available again since.
    pub(crate) missing: bool,
    pub(crate) at: u64,
}

pub(crate) fn keys() -> impl Iterator<Item = Key> {
    (0..KEYS).map(|n| Key::new(&format!("k{n}")).unwrap())
}

#[derive(Clone, Copy)]
enum Operation {
    Put,
    Delete,
    Get,
}

impl World {
    /// Returns the cluster, 0 or 1, that `client` must use while there are two separate clusters.
    /// Returns `None` if the client may use any node.
    fn side_of(&self, client: usize) -> Option<u32> {
        self.are_separate().then_some(u32::from(client % 2 == 1))
    }

    fn are_separate(&self) -> bool {
        self.sides.contains(&1)
            && self
                .introduced_at
                .is_none_or(|introduced_at| self.now < introduced_at + MERGE_MS)
    }

    pub(crate) fn request(&mut self) {
        let client_index = self.rng.random_range(0..self.clients.len());
        let mut client = self.clients[client_index].clone();
        match self.rng.random_range(0..100) {
            0..8 => client = Client::default(),
            8..18 => {
                let other = self.rng.random_range(0..self.clients.len());
                if self.side_of(client_index) != self.side_of(other) {
                    return;
                }
                let other = &self.clients[other];
                client.metadata.merge(&other.metadata);
                client.seen.merge(&other.seen);
            }
            18..26 if !self.snapshots.is_empty() && self.side_of(client_index).is_none() => {
                client = self.snapshots[self.rng.random_range(0..self.snapshots.len())].clone();
            }
            _ => {}
        }
        let operation = match self.rng.random_range(0..10) {
            0..4 => Operation::Put,
            4..6 => Operation::Delete,
            _ => Operation::Get,
        };
        let key = keys().nth(self.rng.random_range(0..KEYS) as usize).unwrap();
        let first = self.rng.random_range(0..self.hosts.len());
        let order = (first..self.hosts.len()).chain(0..first);
        let side = self.side_of(client_index);
        let holds = |at: &usize| {
            let host = self.hosts[*at].as_ref();
            side.is_none_or(|side| side == self.sides[*at])
                && host.is_some_and(|host| {
                    let replica = &host.node.replica;
                    let slot = slot_of(&key);
                    let serves = replica.is_bootstrapped() && replica.owned_slots().contains(slot);
                    serves
                        || replica
                            .range_states()
                            .get(slot)
                            .is_some_and(|it| it.bootstrapped)
                })
        };
        let at = order.into_iter().find(holds);
        let Some(at) = at else {
            return;
        };
        self.count("requests");
        if self.perform(at, &key, operation, &mut client) {
            self.snapshots.push(client.clone());
            self.clients[client_index] = client;
        } else {
            self.count("refused");
        }
    }

    fn perform(&mut self, at: usize, key: &Key, operation: Operation, client: &mut Client) -> bool {
        let wall_ms = self.wall(at);
        let Some(host) = &mut self.hosts[at] else {
            return false;
        };
        let Ok((admission, current)) = host.node.read(key, &client.metadata) else {
            return false;
        };
        let is_live = current
            .as_ref()
            .is_some_and(|it| it.content.value().is_some());
        let content = match operation {
            Operation::Put => Some(Content::Value(Value::new("1").unwrap())),
            Operation::Delete if is_live => Some(Content::Tombstone),
            Operation::Delete | Operation::Get => None,
        };
        let has_losses = !admission.lost.is_empty() || admission.base_is_lost;
        let lost = admission.lost.clone();
        let Some(content) = content else {
            self.check_read(at, key, current.as_deref(), client, has_losses);
            if let Some(version) = &current {
                let recorded = self.writes.iter().find(|it| it.id == version.id);
                client
                    .seen
                    .merge(&recorded.expect("every version was recorded").causes.clone());
            }
            client.metadata =
                admission.response_metadata(client.metadata.clone(), current.as_deref());
            self.count_loss_reports(&lost, has_losses);
            return true;
        };
        host.set_time(self.now, wall_ms);
        let deletes = content.value().is_none();
        let Some(push) = host.node.write(key, content, &client.metadata) else {
            return false;
        };
        let write = &push.writes[0];
        client.metadata =
            admission.response_metadata(client.metadata.clone(), Some(&write.version));
        let peers = host.cluster.shard_peers(host.own).into_iter();
        let sent = peers.map(|to| (to, Message::Push(push.clone()))).collect();
        self.record_write(at, write, deletes, client);
        self.send(at, sent);
        self.count_loss_reports(&lost, has_losses);
        true
    }

    fn record_write(&mut self, at: usize, write: &Write, deletes: bool, client: &mut Client) {
        let index = self.writes.len();
        let id = write.id();
        let seen =
            |other: &(usize, &RecordedWrite)| client.seen.contains(other.0) && other.1.id >= id;
        if let Some((other, _)) = self.writes.iter().enumerate().find(seen) {
            self.fail(
                "timestamp not above a cause",
                &format!("write {index} and {other}"),
            );
        }
        if self.writes.iter().any(|other| other.id == id) {
            self.fail("write ID used twice", &id.to_string());
        }
        client.seen.insert(index);
        self.writes.push(RecordedWrite {
            key: write.key.clone(),
            id,
            deletes,
            causes: client.seen.clone(),
            lost: false,
            missing: false,
            at: self.now,
        });
        self.find_lost(index);
        self.count("writes");
        let key = write.key.as_str();
        self.trace(|| {
            format!(
                "WRITE {index} n{at} {key} deletes {deletes} {id} {:?}",
                write.version.deps
            )
        });
    }
}
