//! Counters, fields and sets through the crate `causet-client`, at real replicas.

use std::time::Duration;

use causet_client::{Error, Rejection, Session, Version};
use futures::future::try_join_all;
use serde_json::{Value, json};
use tokio::runtime::Builder;

use crate::support::Cluster;
use crate::support::rust_library::patient;

const DEADLINE: Duration = Duration::from_secs(120);

/// Runs `work` with one session for each replica of a new cluster.
fn with_sessions(work: impl AsyncFnOnce([Session; 2]) -> Result<(), Error>) {
    let cluster = Cluster::start(2);
    let session = |at: usize| patient(Session::builder([cluster[at].name()])).build();
    let sessions = [0, 1].map(|at| session(at).expect("an address").with_deadline(DEADLINE));
    let runtime = Builder::new_current_thread().enable_all().build();
    let result = runtime.expect("a runtime").block_on(work(sessions));
    result.expect("every call succeeds");
}

async fn patch(session: &Session, name: &str) -> Result<(), Error> {
    let gone = format!("gone {name}");
    session.increment("count", 2).await?;
    session.increment("count", 1).id("shared").await?;
    session.update_fields("fields", &json!({name: 1})).await?;
    session.add("set", [name, &gone]).await?;
    session.remove("set", [gone]).await.map(drop)
}

#[test]
fn patches_at_all_replicas_at_once_are_all_kept() {
    with_sessions(async |[one, other]| {
        try_join_all([patch(&one, "a"), patch(&other, "b"), patch(&other, "c")]).await?;
        one.merge(&other);
        let entries = one.get_many::<Value>(["count", "fields", "set"]).await?;
        let values: Value = entries.into_iter().flatten().map(|it| it.value).collect();
        let expected = json!([7, {"a": 1, "b": 1, "c": 1}, ["a", "b", "c"]]);
        assert_eq!(values, expected);
        Ok(())
    });
}

#[test]
fn a_patch_takes_the_options_of_a_put() {
    with_sessions(async |[session, _]| {
        let increment = |version: &Version| session.increment("a", 1).if_unchanged(version);
        let first = increment(&Version::absent()).ttl(DEADLINE).await?;
        assert!(first.expires_in.is_some_and(|left| left <= DEADLINE));
        let (second, _) = increment(&first.version).replicas(2).await?;
        assert_eq!(second.value, Some(2));
        assert!(session.report().replicas.is_some());
        let stale = increment(&first.version).await;
        assert!(matches!(stale, Err(Error::Changed(_))), "{stale:?}");
        session.add("b", ["x"]).ttl(DEADLINE).await?;
        let set = session.get::<Value>("b").await?;
        assert!(set.is_some_and(|it| it.expires_in.is_some()));
        Ok(())
    });
}

#[test]
fn a_patch_of_a_full_key_is_rejected() {
    with_sessions(async |[session, _]| {
        let half = "x".repeat(4_500_000);
        session.update_fields("a", &json!({"a": half})).await?;
        match session.update_fields("a", &json!({"b": half})).await {
            Err(Error::Rejected { cause, .. }) => assert_eq!(cause, Rejection::KeyFull),
            other => panic!("{other:?}"),
        }
        Ok(())
    });
}

#[test]
fn a_result_in_a_batch_names_its_rejection() {
    with_sessions(async |[session, _]| {
        let batch = session.batch().unordered().increment("a", i64::MAX);
        let outcome = batch.increment("a", 1).add("a", ["x"]).await;
        let Err(Error::Incomplete(results)) = outcome else {
            panic!("{outcome:?}");
        };
        let rejections: Vec<_> = results.iter().map(|it| it.rejection).collect();
        let expected = [None, Some(Rejection::Overflow), Some(Rejection::WrongType)];
        assert_eq!(rejections, expected);
        Ok(())
    });
}
