//! Local and pushed writes, the checks of conditional writes, and the size limit.

use causet::core::gate::ClientOutcome;
use causet::core::metadata::read_token;
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::store::Store as VersionStore;
use causet::core::wire::PushResponse;
use causet::core::write::Write;
use causet::messages::lifecycle::Halt;
use causet::messages::store::AcknowledgePush;

use super::Outcome::{Absent, Conflict, Created, Deleted, DeletedAbsent, Found, Replaced};
use super::{Fixture, Outcome, Setup, put_bytes};
use crate::builders::{at, delete, key, put, put_expiring, value};
use crate::support::{answered, in_virtual_time};

/// The time at which the store checks the conditions of conditional writes, in milliseconds.
const NOW_MS: u64 = 100;

impl Fixture {
    /// Asks the store to check the condition of a write. Returns the outcome for the client, or
    /// `None` if the write may be made.
    async fn check(&self, write: ClientWrite) -> Option<Outcome> {
        let (checked, response) = self.begin_check(write, NOW_MS).await;
        let result = checked.verdicts[0].clone().err()?;
        checked.check.run.reply.send(result.into());
        Some(Outcome::of(&response.await.unwrap()))
    }
}

/// Returns a conditional PUT of key "k". It succeeds only if `read` is still the key's current
/// version.
fn put_if_unchanged(read: Option<Write>) -> ClientWrite {
    ClientWrite {
        if_unchanged: Some(read_token(&key("k"), read.map(|write| write.id()))),
        ..ClientWrite::put(key("k"), value())
    }
}

#[test]
fn a_local_write_reports_its_effect_on_the_key() {
    in_virtual_time(async {
        let store = Fixture::new();
        assert_eq!(store.write(put("k", 1)).await, Created(1));
        assert_eq!(store.write(put("k", 2)).await, Replaced(2));
        assert_eq!(store.write(delete("k", 3)).await, Deleted(3));
        assert_eq!(store.write(delete("k", 4)).await, DeletedAbsent(4));
        assert_eq!(store.write(put("k", 5)).await, Created(5));
    });
}

#[test]
fn a_local_write_treats_an_expired_value_as_absent() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply(["a", "b", "c"].map(|name| put_expiring(name, 1, 10)));
        assert_eq!(store.write(put("a", 9)).await, Replaced(9));
        assert_eq!(store.write(put("b", 10)).await, Created(10));
        assert_eq!(store.write(delete("c", 11)).await, DeletedAbsent(11));
    });
}

#[test]
fn the_pushed_write_with_the_largest_id_wins_in_any_order() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("a", 1), put("a", 2), put("b", 4), put("b", 3)]);
        assert_eq!(store.read("a").await, Found(2));
        assert_eq!(store.read("b").await, Found(4));
        assert_eq!(store.metrics.keys.get(), 2);
    });
}

#[test]
fn without_a_disk_a_push_is_acknowledged_at_once() {
    in_virtual_time(async {
        let store = Fixture::new();
        let response = PushResponse::Admitted(at(5));
        let sent = store.actor.ask(|reply| AcknowledgePush { response, reply });
        assert_eq!(sent.await, response);
    });
}

#[test]
fn a_delete_of_an_existing_key_is_returned_to_causality_unchanged() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("k", 1)]);
        let delete = ClientWrite::delete(key("k"));
        let (checked, mut response) = store.begin_check(delete.clone(), NOW_MS).await;
        assert_eq!(store.read("k").await, Found(1), "the check writes nothing");
        assert!(answered(&mut response).is_none());
        assert!(checked.verdicts[0].is_ok());
        let check = checked.check;
        assert_eq!(check.run.writes, [delete]);
        assert_eq!(check.run.metadata.timestamp, at(42));
        assert_eq!(check.keys[0].followers, 3);
        check
            .run
            .reply
            .send(ClientOutcome::Key(KeyOutcome::Absent, None));
        assert!(answered(&mut response).is_some(), "it carries the reply");
    });
}

#[test]
fn a_delete_of_an_unknown_deleted_or_expired_key_is_answered_without_a_write() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([delete("deleted", 1), put_expiring("expired", 2, NOW_MS)]);
        for (name, seen) in [
            ("unknown", None),
            ("deleted", Some(1)),
            ("expired", Some(2)),
        ] {
            let outcome = store.check(ClientWrite::delete(key(name))).await;
            assert_eq!(outcome, Some(Absent(seen)), "{name}");
        }
    });
}

#[test]
fn a_conditional_write_is_confirmed_only_while_the_key_has_the_version_that_was_read() {
    in_virtual_time(async {
        let store = Fixture::new();
        let change = put_if_unchanged(Some(put("k", 1)));
        store.apply([put("k", 1)]);
        assert_eq!(store.check(change.clone()).await, None);
        store.apply([put("k", 2)]);
        assert_eq!(store.check(change.clone()).await, Some(Conflict(Some(2))));
        store.apply([delete("k", 3)]);
        assert_eq!(store.check(change).await, Some(Conflict(Some(3))));
    });
}

#[test]
fn a_conditional_create_is_confirmed_only_while_the_key_has_no_live_value() {
    in_virtual_time(async {
        let store = Fixture::new();
        let create = || store.check(put_if_unchanged(None));
        assert_eq!(create().await, None);
        store.apply([put("k", 1)]);
        assert_eq!(create().await, Some(Conflict(Some(1))));
        store.apply([delete("k", 2)]);
        assert_eq!(create().await, None);
        store.apply([put_expiring("k", 3, NOW_MS)]);
        assert_eq!(create().await, None);
    });
}

#[test]
fn reaching_the_size_limit_is_reported_once() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: 2 * put_bytes(),
            ..Setup::default()
        });
        store.write(put("a", 1)).await;
        store.apply([put("a", 2)]);
        assert_eq!(store.store_full_reports().await, [false; 0]);
        store.write(put("b", 3)).await;
        assert_eq!(store.store_full_reports().await, [true]);
        store.write(put("c", 4)).await;
        store.apply([put("d", 5)]);
        assert_eq!(store.store_full_reports().await, [true]);
        let bytes = store.metrics.store_bytes.get();
        assert_eq!(bytes, 4 * put_bytes().cast_signed());
    });
}

#[test]
fn falling_below_the_size_limit_is_reported() {
    in_virtual_time(async {
        let store = Fixture::start(Setup {
            bytes_max: put_bytes(),
            ..Setup::default()
        });
        for write in [put("k", 1), delete("k", 2), put("k", 3)] {
            store.apply([write]);
        }
        assert_eq!(store.store_full_reports().await, [true, false, true]);
    });
}

#[test]
fn recovered_versions_are_served_and_count_towards_the_limits_from_the_start() {
    in_virtual_time(async {
        let mut versions = VersionStore::default();
        versions.apply(put("k", 1));
        let store = Fixture::start(Setup {
            versions,
            bytes_max: put_bytes(),
            ..Setup::default()
        });
        assert_eq!(store.store_full_reports().await, [true]);
        assert_eq!(store.metrics.keys.get(), 1);
        assert_eq!(store.read("k").await, Found(1));
        assert_eq!(store.list_all().await, ["k"]);
    });
}

#[test]
fn halt_stops_the_actor_and_drops_the_requests_behind_it() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.actor.tell(Halt);
        let response = store.begin_write(put("k", 1));
        assert!(response.await.is_err());
        assert!(!store.actor.is_running());
    });
}

#[test]
fn a_large_span_is_applied_in_steps_between_which_other_tasks_run_but_no_read() {
    in_virtual_time(async {
        let store = Fixture::new();
        let writes = (1..=20_000).map(|ms| put(&format!("k{ms}"), ms));
        store.apply(writes.chain([put("last", 20_001)]));
        let other_task = async {
            tokio::task::yield_now().await;
            store.metrics.keys.get()
        };
        let (outcome, keys_meanwhile) = tokio::join!(store.read_at("last", 30_000), other_task);
        assert!(matches!(outcome, Found(..)));
        assert_eq!((keys_meanwhile, store.metrics.keys.get()), (0, 20_001));
    });
}
