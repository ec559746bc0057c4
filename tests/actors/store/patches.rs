//! Checking and applying patches.

use causet::core::metadata::Metadata;
use causet::core::store::OpenTotals;
use causet::core::write::patch::{Patch, PatchError, PatchPlan};
use causet::core::write::{Content, Value};
use causet::messages::causality::{ClientOutcome, ClientReply, ClientResponse};
use causet::messages::store::{ApplyLocalWrite, CheckPatch, PatchChecked, PendingPatch};
use tokio::sync::oneshot;

use super::{Fixture, Outcome};
use crate::builders::{at, delete, key, put, write_by, writer};
use crate::support::{in_virtual_time, pass};

const INCREMENT: Patch = Patch::Increment {
    amount: 5,
    id: None,
};

impl Fixture {
    async fn begin_patch(
        &self,
        patch: Patch,
        if_unchanged: Option<u64>,
    ) -> (PatchChecked, oneshot::Receiver<ClientResponse>) {
        let response = self.actor.request(|sender| CheckPatch {
            pending: Box::new(PendingPatch {
                key: key("k"),
                patch: patch.into(),
                ttl_ms: None,
                if_unchanged,
                metadata: Metadata::default(),
                reply: ClientReply::new(sender),
            }),
            totals: OpenTotals {
                writer: writer(1),
                ended_upto: at(0),
            },
            write_counter: (0, 0),
            followers: 0,
        });
        pass(1).await;
        (self.checked.take().pop().unwrap(), response)
    }

    async fn check_patch(
        &self,
        patch: Patch,
        if_unchanged: Option<u64>,
    ) -> Result<PatchPlan, ClientOutcome> {
        self.begin_patch(patch, if_unchanged).await.0.verdict
    }

    /// Increments the key `k` at `ms`. Returns the counter, and whether the key was created.
    async fn increment(&self, ms: u64) -> (String, bool) {
        let checked = self.begin_patch(INCREMENT, None).await;
        self.finish_increment(checked, ms).await
    }

    async fn finish_increment(
        &self,
        (checked, response): (PatchChecked, oneshot::Receiver<ClientResponse>),
        ms: u64,
    ) -> (String, bool) {
        let changes = INCREMENT.changes(&checked.verdict.unwrap(), put("k", ms).id());
        self.actor.tell(ApplyLocalWrite {
            write: write_by(1, "k", ms, Content::Patch(changes)),
            reply: checked.check.pending.reply,
        });
        match response.await.unwrap().outcome {
            ClientOutcome::Patched { state, is_created } => (
                state.content.value().map_or("", Value::json).to_owned(),
                is_created,
            ),
            other => panic!("unexpected {other:?}"),
        }
    }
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
        let content = Content::Patch(INCREMENT.changes(&PatchPlan::default(), id));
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
        assert!(matches!(
            store.check_patch(Patch::Members(Vec::new()), None).await,
            Err(ClientOutcome::Rejected(PatchError::WrongType, Some(_)))
        ));
        let token = put("k", 1).version.read_token(&key("k"), at(0));
        assert!(store.check_patch(INCREMENT, Some(token)).await.is_ok());
        store.increment(2).await;
        let verdict = store.check_patch(INCREMENT, Some(token)).await;
        assert!(matches!(verdict, Err(ClientOutcome::Conflict(Some(_)))));
    });
}
