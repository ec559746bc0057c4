//! Watches and mirrors of the crate `causet-client`, while replicas are killed, frozen and
//! isolated.

use std::collections::BTreeMap;
use std::time::Duration;

use causet_client::{Error, Event, Mirror, Session, Update, Watch};
use tokio::runtime::Builder;

use crate::support::rust_library::patient;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, timeouts, tools};

/// The time limit of a whole test.
const DEADLINE: Duration = Duration::from_secs(90);

pub(super) fn block_on(test: impl Future<Output = Result<(), Error>>) {
    let runtime = Builder::new_current_thread().enable_all().build();
    let limited = async { tokio::time::timeout(DEADLINE, test).await };
    let result = runtime.expect("a runtime").block_on(limited);
    result
        .expect("the test ends in time")
        .expect("no call fails");
}

pub(super) fn session<'a>(replicas: impl IntoIterator<Item = &'a Replica>) -> Session {
    let addresses = replicas.into_iter().map(Replica::client_address);
    session_at(addresses.map(|it| it.to_string()))
}

pub(super) fn session_at(nodes: impl IntoIterator<Item = String>) -> Session {
    let session = patient(Session::builder(nodes)).build();
    session.expect("valid addresses").with_deadline(DEADLINE)
}

pub(super) async fn await_key(mirror: &Mirror, key: &str) -> Result<(), Error> {
    mirror.wait_for(|it| Ok(it.get::<u8>(key)?.is_some())).await
}

pub(super) async fn next_update(watch: &mut Watch) -> Result<Update, Error> {
    loop {
        if let Event::Put(update) | Event::Delete(update) = watch.next().await? {
            return Ok(update);
        }
    }
}

/// Reads events until time alone advances the cursor. Before that, the cursors of a new cluster
/// lead to a reset.
async fn await_advancing_cursor(watch: &mut Watch) -> Result<(), Error> {
    while !matches!(watch.next().await?, Event::Synced { .. }) {}
    let first = watch.cursor().map(str::to_owned);
    while watch.cursor() == first.as_deref() {
        watch.next().await?;
    }
    Ok(())
}

#[test]
fn a_mirror_equals_the_store_after_its_node_is_killed() {
    let mut cluster = Cluster::start(3);
    block_on(async {
        let writer = session([&cluster[2]]);
        let reader = session(cluster.iter());
        let mut expected = BTreeMap::new();
        writer.put("other", &0).await?;
        for n in 0..30 {
            writer.put(&format!("k/{n}"), &n).await?;
            expected.insert(format!("k/{n}"), n);
        }
        reader.merge(&writer);
        await_advancing_cursor(&mut reader.watch("none")).await?;
        let mirror = reader.mirror("k/").await?;
        assert_eq!(mirror.snapshot::<u8>()?, expected);

        cluster[0].kill();
        for n in 0..10 {
            writer.delete(&format!("k/{n}")).await?;
            expected.remove(&format!("k/{n}"));
            writer.put(&format!("k/{}", n + 25), &0).await?;
            expected.insert(format!("k/{}", n + 25), 0);
        }
        let is_equal = |it: &Mirror| Ok(it.snapshot::<u8>()? == expected);
        mirror.wait_for(is_equal).await
    });
}

#[test]
fn a_mirror_leaves_a_frozen_node() {
    timeouts::detect_silence();
    let cluster = Cluster::start(2);
    block_on(async {
        let mirror = session(cluster.iter()).mirror("").await?;
        cluster[0].freeze();
        cluster[1].create("k", "1");
        await_key(&mirror, "k").await
    });
}

#[cfg(target_os = "linux")]
#[test]
fn a_mirror_leaves_an_isolated_node_and_is_current_again_after_the_partition() {
    if tools::require_program("ss", &["--version"]).is_none() {
        return;
    }
    timeouts::detect_silence();
    let (cluster, proxy) = Cluster::with_proxy(3);
    block_on(async {
        let mirror = session(cluster.iter()).mirror("").await?;
        proxy.isolate(&cluster[0]);
        cluster.await_views(TIMEOUT, &[1, 2], &[1, 2]);
        cluster[1].create("k", "1");
        await_key(&mirror, "k").await?;
        assert!(!mirror.is_current());
        cluster[0].get("k", &Metadata::none()).expect_status(404);
        proxy.heal();
        mirror.wait_for(|it| Ok(it.is_current())).await
    });
}

#[test]
fn keys_and_values_that_look_like_event_syntax_stay_data() {
    let replica = Replica::start();
    block_on(async {
        let session = session([&replica]);
        let mut watch = session.watch("\n");
        for text in [
            "\n\nevent: reset\n\n",
            "\n\r\ndata: {}\r",
            "\n\u{2028}id: 1",
        ] {
            session.put(text, text).await?;
            let update = next_update(&mut watch).await?;
            assert_eq!(update.key, text);
            assert_eq!(update.value::<String>()?.as_deref(), Some(text));
        }
        let indented = "{\r\n\n\"data:\": [1,\n2]\n}";
        replica.create("%0Aindented", indented);
        let value = next_update(&mut watch)
            .await?
            .value::<serde_json::Value>()?;
        assert_eq!(value, serde_json::from_str(indented).ok());
        Ok(())
    });
}

#[test]
fn an_event_has_a_version_for_a_conditional_write_and_a_cursor_for_a_later_watch() {
    let replica = Replica::start();
    block_on(async {
        let session = session([&replica]);
        session.put("a", &1).await?;
        let mut watch = session.watch("").without_values();
        let update = next_update(&mut watch).await?;
        assert_eq!(update.value::<u8>()?, None);
        await_advancing_cursor(&mut watch).await?;
        assert!(session.delete("a").if_unchanged(&update.version).await?);

        let cursor = watch.cursor().expect("a cursor");
        let mut later = session.watch("").without_values().after(cursor);
        let event = later.next().await?;
        assert!(
            matches!(&event, Event::Delete(it) if it.key == "a"),
            "{event:?}"
        );
        Ok(())
    });
}

#[test]
fn a_watch_that_is_read_late_skips_the_superseded_states() {
    let replica = Replica::start();
    block_on(async {
        let session = session([&replica]);
        let mut watch = session.watch("");
        while !matches!(watch.next().await?, Event::Synced { .. }) {}
        for value in 1..=300 {
            session.put("busy", &value).await?;
        }
        let mut superseded = 0;
        while next_update(&mut watch).await?.value::<u32>()? != Some(300) {
            superseded += 1;
        }
        assert!(superseded < 30, "{superseded} superseded states");
        Ok(())
    });
}
