//! Clients that roam, and remember what they have seen.

use rand::RngExt;

use crate::node::Message;
use crate::world::World;
use causet::core::causality::metadata::Metadata;
use causet::core::causality::write::{Content, Value};
use causet::core::id::Key;
use causet::core::id::writer::WriteId;
use causet::core::replication::replica::RequestScope;
use causet::core::sharding::placement::slot_of;
use causet::core::wire::WriteBatch;

const KEYS: u32 = 12;
/// So long after they have met, clusters that ran apart have each other's data.
const ACQUAINTED_MS: u64 = 400;

/// What a client carries, and what it has seen: numbers of writes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Client {
    pub(crate) metadata: Metadata,
    pub(crate) seen: Seen,
}

/// A set of writes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Seen(Vec<u64>);

impl Seen {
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

    pub(crate) fn has(&self, write: usize) -> bool {
        self.0
            .get(write / 64)
            .is_some_and(|word| word >> (write % 64) & 1 == 1)
    }
}

/// A write that was made for a client.
#[derive(Debug, Clone)]
pub(crate) struct Made {
    pub(crate) key: Key,
    pub(crate) name: WriteId,
    pub(crate) deletes: bool,
    /// All that its client had seen, and it.
    pub(crate) past: Seen,
    /// A crash has destroyed its last copy.
    pub(crate) lost: bool,
    /// At some time, no member that some node waits for had it. It may return.
    pub(crate) missing: bool,
    pub(crate) at: u64,
}

pub(crate) fn keys() -> impl Iterator<Item = Key> {
    (0..KEYS).map(|n| Key::new(&format!("k{n}")).unwrap())
}

#[derive(Clone, Copy)]
enum Ask {
    Put,
    Delete,
    Get,
}

impl World {
    /// Clients of clusters that run apart do not roam between them.
    fn side_of(&self, client: usize) -> Option<u32> {
        self.are_apart().then_some(u32::from(client % 2 == 1))
    }

    fn are_apart(&self) -> bool {
        self.sides.contains(&1) && self.met.is_none_or(|met| self.now < met + ACQUAINTED_MS)
    }

    pub(crate) fn request(&mut self) {
        let who = self.rng.random_range(0..self.clients.len());
        let mut client = self.clients[who].clone();
        match self.rng.random_range(0..100) {
            0..8 => client = Client::default(),
            8..18 => {
                let other = self.rng.random_range(0..self.clients.len());
                if self.side_of(who) != self.side_of(other) {
                    return;
                }
                let other = &self.clients[other];
                client.metadata.merge(&other.metadata);
                client.seen.merge(&other.seen);
            }
            18..26 if !self.handed_out.is_empty() && self.side_of(who).is_none() => {
                client = self.handed_out[self.rng.random_range(0..self.handed_out.len())].clone();
            }
            _ => {}
        }
        let ask = match self.rng.random_range(0..10) {
            0..4 => Ask::Put,
            4..6 => Ask::Delete,
            _ => Ask::Get,
        };
        let key = keys().nth(self.rng.random_range(0..KEYS) as usize).unwrap();
        let first = self.rng.random_range(0..self.nodes.len());
        let order = (first..self.nodes.len()).chain(0..first);
        let side = self.side_of(who);
        let holds = |at: &usize| {
            let node = self.nodes[*at].as_ref();
            side.is_none_or(|side| side == self.sides[*at])
                && node
                    .and_then(|it| it.replica.range_states().get(slot_of(&key)))
                    .is_some_and(|it| it.bootstrapped)
        };
        let at = order.into_iter().find(holds);
        let Some(at) = at else {
            return;
        };
        self.count("requests");
        if self.perform(at, &key, ask, &mut client) {
            self.handed_out.push(client.clone());
            self.clients[who] = client;
        } else {
            self.count("refused");
        }
    }

    fn perform(&mut self, at: usize, key: &Key, ask: Ask, client: &mut Client) -> bool {
        let wall_ms = self.wall(at);
        let Some(node) = &mut self.nodes[at] else {
            return false;
        };
        let Ok(admitted) = node.replica.admit(RequestScope::Key(key), &client.metadata) else {
            return false;
        };
        let winner = node.store.get(key).cloned();
        let is_live = winner
            .as_ref()
            .is_some_and(|it| it.content.value().is_some());
        let content = match ask {
            Ask::Put => Some(Content::Value(Value::new("1").unwrap())),
            Ask::Delete if is_live => Some(Content::Tombstone),
            Ask::Delete | Ask::Get => None,
        };
        let told = !admitted.lost.is_empty() || admitted.base_is_lost;
        let lost = admitted.lost.clone();
        let Some(content) = content else {
            self.judge_read(at, key, winner.as_deref(), (client, told));
            if let Some(version) = &winner {
                let made = self.writes.iter().find(|it| it.name == version.id);
                client
                    .seen
                    .merge(&made.expect("somebody has made it").past.clone());
            }
            client.metadata =
                admitted.response_metadata(client.metadata.clone(), winner.as_deref());
            self.judge_lost(&lost, told);
            return true;
        };
        if !node.replica.is_bootstrapped() {
            return false;
        }
        let deletes = content.value().is_none();
        let written = node
            .replica
            .write(key.clone(), content, &client.metadata, wall_ms);
        let Some((write, after)) = written else {
            return false;
        };
        let peers = node.cluster.shard_peers(node.own);
        node.store.apply(write.clone());
        client.metadata = admitted.response_metadata(client.metadata.clone(), Some(&write.version));
        let batch = WriteBatch {
            writer: write.id().writer,
            after,
            writes: vec![write.clone()],
        };
        let sent = peers
            .into_iter()
            .map(|to| (to, Message::Push(batch.clone())));
        let sent = sent.collect();
        self.note_write(at, &write, deletes, client);
        self.send(at, sent);
        self.judge_lost(&lost, told);
        true
    }

    fn note_write(
        &mut self,
        at: usize,
        write: &causet::core::causality::write::Write,
        deletes: bool,
        client: &mut Client,
    ) {
        let (id, name) = (self.writes.len(), write.id());
        let seen = |other: &(usize, &Made)| client.seen.has(other.0) && other.1.name >= name;
        if let Some((other, _)) = self.writes.iter().enumerate().find(seen) {
            self.wrong("stamp below a cause", &format!("write {id} and {other}"));
        }
        if self.writes.iter().any(|other| other.name == name) {
            self.wrong("name used twice", &name.to_string());
        }
        client.seen.insert(id);
        self.writes.push(Made {
            key: write.key.clone(),
            name,
            deletes,
            past: client.seen.clone(),
            lost: false,
            missing: false,
            at: self.now,
        });
        self.find_lost(id);
        self.count("writes");
        let key = write.key.as_str();
        self.tell(|| {
            format!(
                "WRITE {id} n{at} {key} deletes {deletes} {name} {:?}",
                write.version.deps
            )
        });
    }
}
