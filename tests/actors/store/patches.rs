//! Checking and applying patches.

use causet::core::gate::{ClientOutcome, ClientResponse};
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::write::element::ElementKind;
use causet::core::write::patch::{Patch, PatchError};
use causet::core::write::plan::PatchPlan;
use causet::core::write::{Content, Value};
use causet::messages::store::{ReadContributors, WritesChecked};
use tokio::sync::oneshot;

use super::{Fixture, Outcome, local_write};
use crate::builders::{at, delete, key, member, put, write_by};
use crate::support::in_virtual_time;

const INCREMENT: Patch = Patch::Increment {
    amount: 5,
    id: None,
};

/// A checked patch, and the channel on which its client waits.
type CheckedPatch = (WritesChecked, oneshot::Receiver<ClientResponse>);

impl Fixture {
    async fn begin_patch(&self, patch: Patch, if_unchanged: Option<u64>) -> CheckedPatch {
        let write = ClientWrite {
            if_unchanged,
            ..ClientWrite::patch(key("k"), patch)
        };
        self.begin_check(write, 0).await
    }

    /// Returns the outcome if the key does not take the patch. It must come with the key's state.
    async fn check_patch(&self, patch: Patch, if_unchanged: Option<u64>) -> Option<KeyOutcome> {
        let (checked, _) = self.begin_patch(patch, if_unchanged).await;
        let result = checked.verdicts[0].clone().err()?;
        assert!(result.state.is_some());
        Some(result.outcome)
    }

    /// Increments the key `k` at `ms`. Returns the counter, and whether the key was created.
    async fn increment(&self, ms: u64) -> (String, bool) {
        let checked = self.begin_patch(INCREMENT, None).await;
        self.finish_increment(checked, ms).await
    }

    async fn finish_increment(&self, checked: CheckedPatch, ms: u64) -> (String, bool) {
        let (WritesChecked { check, verdicts }, response) = checked;
        let plan = verdicts[0].as_ref().unwrap();
        let changes = plan.patch.changes(Some(&INCREMENT), put("k", ms).id());
        let write = write_by(1, "k", ms, Content::Patch(changes));
        (self.actor).tell(local_write(write, plan.outcome, 0, check.run.reply));
        match response.await.unwrap().outcome {
            ClientOutcome::Key(KeyOutcome::Patched { is_created }, Some(state)) => (
                state.content.value().map_or("", Value::json).to_owned(),
                is_created,
            ),
            other => panic!("unexpected {other:?}"),
        }
    }
}

#[test]
fn the_contributors_of_a_key_are_the_writers_of_its_elements() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.increment(1).await;
        let push = Patch::Elements(ElementKind::List, vec![("a".into(), Value::new("1"))]);
        let changes = PatchPlan::default().changes(Some(&push), put("list", 3).id());
        store.apply([
            put("plain", 2),
            write_by(1, "list", 3, Content::Patch(changes)),
        ]);
        for (name, expected) in [
            ("list", vec![member(1)]),
            ("k", vec![]),
            ("plain", vec![]),
            ("absent", vec![]),
        ] {
            let key = key(name);
            let members = store.actor.ask(|reply| ReadContributors { key, reply });
            assert_eq!(Vec::from_iter(members.await), expected);
        }
    });
}

#[test]
fn an_increment_creates_its_key_and_the_next_continues_its_total() {
    in_virtual_time(async {
        let store = Fixture::new();
        assert_eq!(store.increment(1).await, ("5".to_owned(), true));
        assert_eq!(store.increment(2).await, ("10".to_owned(), false));
        assert_eq!(store.metrics.cells.get(), 1);
        assert_eq!(store.read("k").await, Outcome::Found(2));
        assert_eq!(store.list_all().await, ["k"]);
        assert_eq!(store.write(delete("k", 3)).await, Outcome::Deleted(3));
        assert_eq!(store.metrics.cells.get(), 0);
    });
}

/// The patch has the deadline of its own `ttl`, which a 200 would deny.
#[test]
fn a_patch_reports_a_creation_even_if_a_peers_patch_arrives_after_its_check() {
    in_virtual_time(async {
        let store = Fixture::new();
        let checked = store.begin_patch(INCREMENT, None).await;
        let id = write_by(2, "k", 1, Content::Tombstone).id();
        let content = Content::Patch(PatchPlan::default().changes(Some(&INCREMENT), id));
        store.apply([write_by(2, "k", 1, content)]);
        let outcome = store.finish_increment(checked, 2).await;
        assert_eq!(outcome, ("10".to_owned(), true));
    });
}

#[test]
fn a_check_reports_a_wrong_type_and_a_failed_condition() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("k", 1)]);
        assert_eq!(
            store.check_patch(Patch::Members(Vec::new()), None).await,
            Some(KeyOutcome::Rejected(PatchError::WrongType))
        );
        let token = put("k", 1).version.read_token(&key("k"), at(0));
        assert_eq!(store.check_patch(INCREMENT, Some(token)).await, None);
        store.increment(2).await;
        let verdict = store.check_patch(INCREMENT, Some(token)).await;
        assert_eq!(verdict, Some(KeyOutcome::Conflict));
    });
}
