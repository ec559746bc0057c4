//! Checking and applying patches.

use causet::core::causality::metadata::Metadata;
use causet::core::causality::patch::{Patch, PatchError, PatchPlan};
use causet::core::causality::write::{Content, Value};
use causet::core::store::OpenTotals;
use causet::messages::causality::{ClientOutcome, ClientReply};
use causet::messages::store::{CheckPatch, PendingPatch};

use super::{Fixture, Outcome};
use crate::builders::{at, delete, key, put, write_by, writer};
use crate::support::{in_virtual_time, pass};

const INCREMENT: Patch = Patch::Increment {
    amount: 5,
    id: None,
};

impl Fixture {
    async fn check(
        &self,
        patch: Patch,
        if_unchanged: Option<u64>,
    ) -> Result<PatchPlan, ClientOutcome> {
        let _response = self.actor.request(|sender| CheckPatch {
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
        });
        pass(1).await;
        self.checked.take().pop().unwrap().verdict
    }

    /// Increments the key `k` at `ms`. Returns the counter, and whether the key was created.
    async fn increment(&self, ms: u64) -> (String, bool) {
        let plan = self.check(INCREMENT, None).await.unwrap();
        let content = Content::Patch(INCREMENT.changes(&plan, put("k", ms).id()));
        let response = self.begin_write(write_by(1, "k", ms, content)).await;
        match response.unwrap().outcome {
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

#[test]
fn a_check_reports_a_wrong_type_and_a_failed_condition() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("k", 1)]);
        assert!(matches!(
            store.check(Patch::Members(Vec::new()), None).await,
            Err(ClientOutcome::Rejected(PatchError::WrongType, Some(_)))
        ));
        let token = put("k", 1).version.read_token(&key("k"), at(0));
        assert!(store.check(INCREMENT, Some(token)).await.is_ok());
        store.increment(2).await;
        let verdict = store.check(INCREMENT, Some(token)).await;
        assert!(matches!(verdict, Err(ClientOutcome::Conflict(Some(_)))));
    });
}
