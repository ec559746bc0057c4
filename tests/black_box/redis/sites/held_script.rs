//! Scripts that stop halfway until the test lets them go on.

use crate::support::redis::{self, Client, Reply};
use crate::support::{Metadata, Replica, TIMEOUT, until};

/// The test sees and releases this script by HTTP, which takes no turns. That write waits until the
/// script has outlasted its span.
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

/// This script waits for a subscriber, so the test can release it within its span.
pub(super) struct ScriptInSpan(Client);

impl ScriptInSpan {
    /// Sends a script with these keys and their number, and waits until it has run `before`.
    pub(super) fn start(home: &Replica, keys: &str, before: &str, after: &str) -> Self {
        let source =
            format!("{before} repeat until redis.call('PUBSUB', 'NUMSUB', 'go')[2] > 0 {after}");
        let polls = || super::counted(home, &["commands_total", "\"PUBSUB\""]);
        let earlier = polls();
        let mut client = Client::of(home);
        let arguments: Vec<_> = ["EVAL", &source]
            .into_iter()
            .chain(keys.split(' '))
            .collect();
        client.send(redis::encode(&arguments)).unwrap();
        until(TIMEOUT, "the script has begun", || polls() > earlier);
        Self(client)
    }

    pub(super) fn finish(mut self, node: &Replica) -> Reply {
        let mut subscriber = Client::of(node);
        subscriber.run_all(["SUBSCRIBE go"]);
        let reply = self.0.receive().unwrap();
        subscriber.run_all(["UNSUBSCRIBE go"]);
        reply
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
