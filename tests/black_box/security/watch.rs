//! The keys that a token can follow with a watch, and for how long.

use causet::core::watch::{Cursor, WatchQuery};

use crate::support::events::{Watcher, changes, watch};
use crate::support::{Cluster, Credentials, Metadata, Replica, TIMEOUT, until};

const NOT_GRANTED: &str = "Token does not grant this request";

/// The keys that sort next to those with the prefix `app/`, percent-encoded.
const NEIGHBOURS: [&str; 5] = ["app", "app.", "app0", "app%252Fk", "b%2Fapp%2Fk"];

#[test]
fn a_watch_needs_a_read_grant_for_its_whole_prefix() {
    let credentials = Credentials::new();
    let grants = ["--read", "app/", "--write", "other/"];
    let token = credentials.add_token("reader", &grants);
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let reader = replica.endpoint().with_token(&token);
    for query in [
        "",
        "prefix=",
        "prefix=app",
        "prefix=other/",
        "prefix=app%252F",
        "prefix=app/&prefix=",
        "prefix=&prefix=app/",
        "%70refix=app/",
        "prefix=app/%FF",
    ] {
        let refusal = Watcher::open(&reader, &watch(query)).unwrap_err();
        refusal.expect_error(403, NOT_GRANTED);
    }
    let watchers = ["prefix=app/", "prefix=app%2F1"].map(|it| Watcher::synced(&reader, it));
    for key in NEIGHBOURS.into_iter().chain(["app%2F1"]) {
        replica.create(key, "1");
    }
    for mut watcher in watchers {
        watcher.expect("put app/1");
    }
}

/// Guards against a cursor that carries its prefix or its rights with it, and against collected
/// deletes that are not filtered by the prefix.
#[test]
fn the_cursor_of_a_wider_watch_reveals_no_other_key() {
    let credentials = Credentials::new();
    let token = credentials.add_token("reader", &["--read", "app/"]);
    let cluster = Cluster::with_settings(1, &credentials.settings());
    let replica = &cluster[0];
    let reader = cluster[0].endpoint().with_token(&token);
    replica.create("app%2Fold", "1");
    cluster.await_gc_horizon();
    let wide = Watcher::synced(&replica.endpoint(), "").position();
    for key in NEIGHBOURS.into_iter().chain(["app%2Fnew"]) {
        replica.create(key, "1");
    }
    replica.delete("app0", &Metadata::none()).expect_status(200);
    cluster.await_gc_horizon();

    let refusal = Watcher::open(&reader, &wide.request()).unwrap_err();
    refusal.expect_error(403, NOT_GRANTED);
    let changes_after = |cursor: &str| {
        let request = watch("prefix=app/").header("Last-Event-ID", cursor);
        changes(&Watcher::open(&reader, &request).unwrap().until_synced())
    };
    assert_eq!(
        changes_after(&wide.cursor),
        ["reset", "put app/new", "put app/old"]
    );

    // A cursor is not signed, so a client can relabel it for its own prefix.
    let narrow = WatchQuery {
        prefix: "app/".to_owned(),
        values: false,
    };
    let cursor = Cursor::decode(&wide.cursor, &WatchQuery::default()).unwrap();
    assert_eq!(changes_after(&cursor.encode(&narrow)), ["put app/new"]);
}

#[test]
fn removing_a_token_ends_its_watches_and_no_others() {
    let credentials = Credentials::new();
    let token = credentials.add_token("reader", &["--read", "app/"]);
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let reader = replica.endpoint().with_token(&token);
    let revoked = ["prefix=app/", "prefix=app/1"].map(|it| Watcher::synced(&reader, it));
    let mut kept = Watcher::synced(&replica.endpoint(), "prefix=app/");

    credentials.remove_token("reader");
    for mut watcher in revoked {
        watcher.until_end();
        let refusal = Watcher::open(&reader, &watcher.position().request()).unwrap_err();
        refusal.expect_error(401, "Token is missing or unknown");
    }
    replica.await_gauge("causet_watchers", 1);
    replica.create("app%2F1", "1");
    kept.expect("put app/1");
    until(TIMEOUT, "the revocation is logged", || {
        replica.log().contains("its token was revoked")
    });
    assert!(!replica.log().contains(&token));
}
