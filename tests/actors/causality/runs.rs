//! Runs of several writes, with a real store behind the probe.

use causet::core::gate::{AppliedRun, ClientOutcome, ClientResponse, Operation};
use causet::core::id::timestamp::Timestamp;
use causet::core::metadata::Metadata;
use causet::core::request::{ClientRefusal, ClientWrite, KeyOutcome};
use causet::core::store::Store;
use causet::core::write::Write;
use causet::core::write::patch::{Patch, PatchError};
use causet::messages::causality::StoreLimitCrossed;
use causet::messages::store::WritesChecked;

use super::fixtures::{approved, id, key, only, refusal, value, write, writes_of};
use super::harness::{Harness, ToBroadcaster, ToStore};
use crate::support::{in_virtual_time, pass};

fn put(name: &str) -> ClientWrite {
    ClientWrite::put(key(name), value())
}

fn increment(name: &str) -> ClientWrite {
    let patch = Patch::Increment {
        amount: 1,
        id: None,
    };
    ClientWrite::patch(key(name), patch)
}

fn outcomes(response: &ClientResponse) -> Vec<KeyOutcome> {
    let ClientOutcome::Key(last, _) = response.outcome else {
        panic!("{response:?}");
    };
    let earlier = response.earlier.iter().map(|it| it.outcome);
    earlier.chain([last]).collect()
}

fn names(writes: &[Write]) -> String {
    writes.iter().map(|it| it.key.as_str()).collect()
}

impl Harness {
    /// Plays the store until it has no message left. Returns the written keys of each message.
    async fn play_store(&self, store: &mut Store) -> Vec<String> {
        let mut written = Vec::new();
        while let Some(message) = self.take_oldest() {
            let check = match message {
                ToStore::CheckWrites(it) => it.0,
                ToStore::ApplyLocalWrites(it) => {
                    written.push(names(&writes_of(&it)));
                    match it.commit.apply(store) {
                        AppliedRun::Unfinished(check) => check,
                        AppliedRun::Finished(reply, outcome) => {
                            reply.send(outcome);
                            continue;
                        }
                    }
                }
                ToStore::ApplyWrites(it) => {
                    store.apply_all(it.writes);
                    continue;
                }
                ToStore::AcknowledgePush(_) => continue,
                other => panic!("{other:?}"),
            };
            let verdicts = check.verdicts(store);
            self.send(WritesChecked { check, verdicts }).await;
        }
        written
    }

    fn take_oldest(&self) -> Option<ToStore> {
        let mut messages = self.store.borrow_mut();
        (!messages.is_empty()).then(|| messages.remove(0))
    }

    async fn run(&self, writes: Vec<ClientWrite>) -> (Vec<String>, ClientResponse) {
        let response = self.submit(Operation::Write(writes), &[]).await;
        let written = self.play_store(&mut Store::default()).await;
        (written, response.await.unwrap())
    }
}

#[test]
fn plain_writes_reach_the_store_and_the_peers_in_one_message() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let (written, response) = node.run(["a", "b", "a"].map(put).into()).await;
        assert_eq!(written, ["aba"]);
        let [created, replaced] = [KeyOutcome::Created, KeyOutcome::Replaced];
        assert_eq!(outcomes(&response), [created, created, replaced]);

        let pushes = only(take!(node.broadcaster, ToBroadcaster::PushWrites)).writes;
        let mut previous = Timestamp::ZERO;
        for pushed in pushes.iter().map(|it| &it.pushed) {
            assert_eq!(pushed.previous_timestamp, previous);
            assert!(!pushed.is_continued, "a run is not atomic");
            previous = pushed.write.id().timestamp;
        }
        let metadata = response.updated_metadata(Metadata::default());
        assert_eq!(metadata.deps.clock.highest(), previous);
        assert_eq!(node.metrics.writes_accepted.get(), 3);
    });
}

#[test]
fn distinct_keys_share_a_check_and_a_repeated_key_builds_on_its_last_write() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let writes = ["a", "b", "c", "a", "b", "b"].map(increment);
        let (written, response) = node.run(writes.into()).await;
        assert_eq!(written, ["abc", "ab", "b"]);
        let last = response.outcome.observed_version();
        let states = response.earlier.iter().map(|it| it.state.as_ref());
        let values = states.chain([last]).map(|it| it?.content.value());
        let counts: String = values.map(|it| it.unwrap().json()).collect();
        assert_eq!(counts, "111223");
    });
}

#[test]
fn a_run_ends_with_the_first_write_that_writes_nothing() {
    in_virtual_time(async {
        let wrong_type = KeyOutcome::Rejected(PatchError::WrongType);
        let absent = ClientWrite::delete(key("b"));
        for (failing, outcome) in [(absent, KeyOutcome::Absent), (increment("a"), wrong_type)] {
            let node = Harness::serving().await;
            let (written, response) = node.run(vec![put("a"), failing, put("c")]).await;
            assert_eq!(written.concat(), "a");
            assert_eq!(outcomes(&response), [KeyOutcome::Created, outcome]);
        }
    });
}

#[test]
fn a_change_of_one_key_repeats_the_check_from_its_write_on() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let delete = ClientWrite::delete(key("k"));
        let writes = vec![increment("a"), delete, increment("c")];
        let response = node.submit(Operation::Write(writes), &[]).await;
        let _acknowledgement = node.push(write(id(2, 500), &[])).await;
        // The store finds the key absent, because it gets the peer's write behind the check.
        assert_eq!(node.play_store(&mut Store::default()).await, ["a", "kc"]);
        assert_eq!(outcomes(&response.await.unwrap())[1], KeyOutcome::Deleted);
    });
}

#[test]
fn a_run_ends_at_a_key_that_another_patch_has() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let _other = node.submit(increment("b").into(), &[]).await;
        let _unanswered = only(node.checks());
        let (written, response) = node.run(["a", "b", "c"].map(increment).into()).await;
        assert_eq!(
            (written.concat(), outcomes(&response).len()),
            ("a".into(), 1)
        );
        assert_eq!(node.metrics.patches_waiting.get(), 0);
    });
}

#[test]
fn a_refusal_shortens_a_run_and_is_the_response_only_for_its_first_write() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.send(StoreLimitCrossed {
            full: true,
            disk_full: true,
        })
        .await;
        let mut delete = ClientWrite::delete(key("a"));
        delete.options.force = true;
        let (_, response) = node.run(vec![delete.clone(), put("b")]).await;
        assert_eq!(outcomes(&response), [KeyOutcome::DeletedAbsent]);
        let (written, response) = node.run(vec![put("b"), delete]).await;
        assert_eq!(written, [] as [String; 0]);
        assert_eq!(refusal(response), ClientRefusal::StoreFull);
    });
}

#[test]
fn a_pause_of_the_process_during_a_check_ends_the_run() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let run = Operation::Write(["a", "b"].map(increment).into());
        let response = node.request(run, Metadata::default(), Some(250));
        pass(1).await;
        let check = only(node.checks());
        tokio::time::advance(std::time::Duration::from_secs(3)).await;
        node.send(approved(check)).await;
        assert_eq!(refusal(response.await.unwrap()), ClientRefusal::Paused);
        assert_eq!(node.applied(), []);
    });
}
