//! Starts the watchers of a run, and compares their copies with the store once it is at rest.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use actix_rt::task::JoinHandle;
use causet::core::gate::{ClientOutcome, ClientResponse, Operation};
use causet::core::id::Key;
use causet::core::metadata::Metadata;
use causet::core::request::KeyOutcome;
use causet::core::write::Value;
use tokio::time::Instant;

use super::super::watcher::Watcher;
use super::Run;

/// A copy must equal the store after this many `synced` events at rest. The first may have waited
/// for a slow reader, and the second may consist of batches that were already on their way.
const SYNCS_MAX: usize = 3;
/// The time in which a watcher must get these events. It may first have to leave a silent node.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

impl Run {
    pub(super) fn start_watchers(&self) -> Vec<JoinHandle<()>> {
        let start = |watcher: &Rc<Watcher>| actix_rt::spawn(watcher.clone().run());
        self.watchers.iter().map(start).collect()
    }

    /// Checks that every watcher catches up with the store, and then ends the watchers' `tasks`.
    pub(super) async fn judge_watchers(&mut self, tasks: Vec<JoinHandle<()>>) {
        let until = Instant::now() + self.contract_bound(SYNC_TIMEOUT);
        let mut behind = self.watchers.clone();
        for watcher in &behind {
            watcher.come_to_rest();
        }
        while !behind.is_empty() && Instant::now() < until {
            self.wait_until(Instant::now() + Duration::from_millis(100))
                .await;
            if behind.iter().all(|watcher| watcher.syncs_at_rest() > 0)
                && let Some(store) = self.present_keys().await
            {
                behind.retain(|watcher| !is_judged(watcher, &store));
            }
        }
        // The watcher with the fewest events has held up the others.
        if let Some(watcher) = behind.iter().min_by_key(|it| it.syncs_at_rest()) {
            let text = format!("{} synced events at rest", watcher.syncs_at_rest());
            watcher.report("watch not synced", &text);
        }
        for task in tasks {
            task.abort();
            if task.await.is_err_and(|error| error.is_panic()) {
                self.violation("panic", "a watcher panicked".to_owned());
            }
        }
        let violations = self.watchers.iter().filter_map(|it| it.violation());
        self.violations.extend(violations);
    }

    /// Reads the token and the value of each key of the plan at one of its owners. Returns `None`
    /// if a read is refused.
    async fn present_keys(&self) -> Option<BTreeMap<Key, (u64, Value)>> {
        let mut present = BTreeMap::new();
        for name in self.key_names() {
            let key = Key::new(&name)?;
            let mut handles = self.cluster.running().map(|(_, node)| node.handle());
            let owner = handles.find(|handle| {
                let topology = handle.topology();
                topology.owns(topology.map.shard_of(&key))
            })?;
            let get = Operation::Get { key: key.clone() };
            let response = owner.execute(get, Metadata::default(), None).await;
            let ClientResponse {
                outcome, admitted, ..
            } = response.ok()?;
            match outcome {
                ClientOutcome::Key(KeyOutcome::Found, Some(version)) => {
                    let token = version.read_token(&key, admitted.now);
                    present.insert(key, (token, version.content.value()?.clone()));
                }
                ClientOutcome::Key(KeyOutcome::Absent, _) => {}
                _ => return None,
            }
        }
        Some(present)
    }
}

/// True if the watcher's copy equals the store, or has had its time and is reported as wrong.
fn is_judged(watcher: &Watcher, store: &BTreeMap<Key, (u64, Value)>) -> bool {
    let Some(difference) = watcher.difference(store) else {
        return true;
    };
    let is_overdue = watcher.syncs_at_rest() >= SYNCS_MAX;
    if is_overdue {
        watcher.report("watched copy differs", &difference);
    }
    is_overdue
}
