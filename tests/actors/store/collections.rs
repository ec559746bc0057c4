//! The queries and edits of the Redis port.

use std::sync::Arc;

use causet::core::gate::ClientOutcome;
use causet::core::request::{Answer, Change, ClientWrite, Edit, KeyOutcome, KeyQuery, RedisType};
use causet::core::write::cell::CellName;
use causet::core::write::{Content, Value};
use causet::messages::causality::ClientReply;
use causet::messages::store::ReadKey;

use super::Fixture;
use crate::builders::{at, key, put};
use crate::support::in_virtual_time;

/// Returns a store in which `k` is a set of the numbers below `count`.
async fn with_set(count: usize) -> Fixture {
    let members: Vec<_> = (0..count).map(|it| it.to_string()).collect();
    let mut write = put("k", 1);
    Arc::make_mut(&mut write.version).content =
        Content::Value(Value::new(&format!("{members:?}")).unwrap());
    let store = Fixture::new();
    store.write(write).await;
    store
}

#[test]
fn the_store_answers_a_short_query_and_leaves_a_long_one_to_its_caller() {
    in_virtual_time(async {
        let store = with_set(5_000).await;
        for limit in [10, 4_000] {
            let query = KeyQuery::Page {
                after: None,
                limit,
                has_contents: false,
            };
            let response = store.actor.ask(|sender| ReadKey {
                key: key("k"),
                query: Some(query.into()),
                now: at(2),
                reply: ClientReply::new(sender),
            });
            let state = match response.await.outcome {
                ClientOutcome::Key(KeyOutcome::Found, state) if limit == 10 => state,
                ClientOutcome::Unfinished(query) if limit > 10 => query.finish().state,
                other => panic!("{other:?}"),
            };
            let answer = Answer::split(state.unwrap().content.value().unwrap())
                .next()
                .unwrap();
            assert_eq!((answer.head.len, answer.parts().count()), (5_000, limit));
        }
    });
}

#[test]
fn a_removal_becomes_nothing_or_a_patch_or_the_end_of_the_version() {
    in_virtual_time(async {
        let store = with_set(2).await;
        let check = async |labels: [&str; 2]| {
            let edit = Edit::Remove(RedisType::Set, labels.map(Arc::from).into());
            store
                .begin_check(ClientWrite::edit(key("k"), edit), 2)
                .await
                .0
                .verdicts
                .remove(0)
        };
        assert_eq!(
            check(["7", "8"]).await.unwrap_err().outcome,
            KeyOutcome::Absent
        );
        let one = check(["0", "0"]).await.unwrap();
        assert!(matches!(
            (one.outcome, one.chosen),
            (Some(KeyOutcome::Edited(1)), Some(Change::Patch(_)))
        ));
        let all = check(["0", "1"]).await.unwrap();
        assert_eq!(
            (all.outcome, all.chosen),
            (Some(KeyOutcome::Edited(2)), None)
        );
        assert_eq!(all.patch.ended, [CellName::Rewrite(put("k", 1).id())]);
    });
}
