//! The console at a node that is cut off from two other zones.

use serde_json::{Value, json};

use crate::rigs::browser::Browser;
use crate::support::timeouts::{QUICK_RECOVERY, detect_silence};
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually, secured_mode};

fn patch(replica: &Replica, key: &str, members: &str) {
    let response = replica.patch(key, members, &Metadata::none());
    assert!(response.status < 300, "{response:?}");
}

fn read(replica: &Replica, key: &str) -> Value {
    replica.get(key, &Metadata::none()).json()
}

#[track_caller]
fn edit(browser: &Browser, key: &str, field: &str, text: &str) {
    browser.evaluate(&format!("location.hash = '#/keys?key={key}'"));
    browser.await_texts("#editor-title", &[key]);
    browser.fill(field, text);
    browser.click("#save");
    browser.await_text("#edit-message", "Saved");
}

#[test]
fn a_minority_says_so_and_its_edits_erase_nothing_on_the_other_side() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    detect_silence();
    let zoned = |zone| {
        Replica::builder()
            .settings(QUICK_RECOVERY)
            .settings(&[("zone", zone)])
    };
    let (cluster, proxy) = Cluster::behind_proxy(["east", "north", "west"].map(zoned));
    let [here, there] = [&cluster[0], &cluster[1]];
    for key in ["likes", "views"] {
        patch(here, key, r#""increment":46"#);
    }
    patch(here, "profile", r#""fields":{"a":1,"b":2}"#);
    patch(here, "tags", r#""add":["a","b"]"#);
    here.create("text", r#""a""#);
    cluster.await_convergence(TIMEOUT);
    proxy.isolate(here);
    cluster.await_views(TIMEOUT, &[0], &[0]);
    for key in ["likes", "views"] {
        patch(there, key, r#""increment":1100"#);
    }
    patch(there, "profile", r#""fields":{"c":3}"#);
    patch(there, "tags", r#""add":["c"]"#);
    there.put("text", r#""b""#, &Metadata::none());

    browser.open(&format!("{}/#/keys", here.url()));
    edit(&browser, "likes", "#edit-ttl", "5000");
    edit(&browser, "text", "#edit-ttl", "5000");
    edit(&browser, "views", "#edit-value", "50");
    edit(
        &browser,
        "profile",
        "#edit-value",
        r#"{"a": [1, "}"], "d": 4}"#,
    );
    edit(&browser, "tags", "#edit-value", r#"["b", "d"]"#);
    browser.await_texts(
        "#keys .type",
        &["number", "object", "array", "text", "number"],
    );
    browser.await_text("#value-hint", "A set");

    browser.evaluate("location.hash = '#/cluster'");
    browser.await_text(".findings li:first-child", "may be the one that is cut off");
    browser.await_text(".findings", "Zone west is out of reach");
    assert!(
        !browser
            .texts(".findings")
            .concat()
            .contains("causet forget")
    );
    browser.await_texts(".ring .zone text", &["east", "north", "west"]);

    proxy.heal();
    let expected = json!([1146, 1150, {"a": [1, "}"], "c": 3, "d": 4}, ["b", "c", "d"], "b"]);
    eventually(TIMEOUT, "both sides' changes are merged", || {
        let keys = ["likes", "views", "profile", "tags", "text"];
        let values = json!(keys.map(|key| read(there, key)["value"].clone()));
        (values == expected).ok_or(values)
    });
    assert!(read(there, "likes")["ttl"].is_number());
    browser.expect_no_errors(&[]);
}
