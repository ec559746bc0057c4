//! A script that stops halfway until the test lets it go on. The test sees and releases it by HTTP,
//! which takes no turns.

use crate::support::redis::{self, Client, Reply};
use crate::support::{Metadata, Replica, TIMEOUT, until};

pub(super) struct HeldScript {
    client: Client,
    latch: String,
}

impl HeldScript {
    /// Sends a script that declares only the key `latch`, and waits until it has run `before`.
    pub(super) fn start(node: &Replica, latch: &str, before: &str, after: &str) -> Self {
        let source = format!(
            "{before} redis.call('SET', KEYS[1], 1) repeat until redis.call('EXISTS', KEYS[1]) == 0 {after}"
        );
        let mut client = Client::of(node);
        client
            .send(redis::encode(&["EVAL", &source, "1", latch]))
            .unwrap();
        until(TIMEOUT, "the script has begun", || {
            node.get(&path_of(latch), &Metadata::none()).status == 200
        });
        Self {
            client,
            latch: latch.to_owned(),
        }
    }

    pub(super) fn finish(mut self, node: &Replica) -> Reply {
        release(node, &self.latch);
        self.client.receive().unwrap()
    }
}

pub(super) fn release(node: &Replica, latch: &str) {
    until(TIMEOUT, "the latch is deleted", || {
        node.delete(&path_of(latch), &Metadata::none()).status == 200
    });
}

/// Returns names of keys in one shard, which `node` does not own.
pub(super) fn foreign_names<const N: usize>(node: &Replica) -> [String; N] {
    let own = crate::support::shards::shard_of_node(node);
    let names = (0..).map(|it| format!("key{it}"));
    let mut foreign =
        names.filter(|it| node.get(&path_of(it), &Metadata::none()).json()["shard-id"] != own);
    std::array::from_fn(|_| foreign.next().unwrap())
}

/// Returns the number under a key, even in the middle of a script.
pub(super) fn peek(node: &Replica, name: &str) -> Option<u64> {
    node.get(&path_of(name), &Metadata::none()).json()["value"].as_u64()
}

fn path_of(name: &str) -> String {
    format!("redis%2F0%2F{name}")
}
