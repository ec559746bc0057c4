//! The keys view and its editor.

use std::fmt::Write;

use serde_json::json;

use super::six_nodes;
use crate::rigs::browser::{Browser, ENTER};
use crate::support::{
    Metadata, Replica, Request, TIMEOUT, eventually, redis, requests, run, secured_mode, tools,
};

const KEYS: &str = "#keys .key";

#[test]
fn keys_are_shown_live_and_edited_safely() {
    let Some(mut curl) = tools::require_program("curl", &["--version"]) else {
        return;
    };
    let Some(browser) = Browser::start() else {
        return;
    };
    let cluster = six_nodes(&[]);
    let replica = &cluster[0];
    browser.open(&format!("{}/#/keys", replica.url()));
    browser.await_text(".list", "No keys yet");
    browser.await_texts("#liveness", &["Live"]);

    curl.args(["-sSf", "--noproxy", "*", "-XPUT", "-d", r#"{"value":"hi"}"#]);
    curl.arg(format!("{}/kvs/greeting", cluster[3].url()));
    run(curl).expect_code(0);
    browser.await_texts("#keys span:is(.key, .preview)", &["greeting", r#""hi""#]);

    markup_stays_text(&browser, replica);
    unusual_keys_are_editable(&browser, replica);
    dots_get_an_explanation(&browser, replica);
    saving_keeps_the_text_and_the_deadline(&browser, replica);
    a_list_is_stored_as_typed_and_a_set_refuses_an_order(&browser, replica);
    a_redis_string_is_shown_as_text(&browser, replica);
    a_sorted_set_is_shown_in_order_and_keeps_its_type(&browser, replica);
    a_large_value_is_not_loaded_into_the_page(&browser, replica);
    a_long_list_has_pages(&browser, replica);
    browser.expect_no_errors(&[]);

    a_concurrent_edit_is_refused(&browser, replica);
    creating_and_deleting_respect_other_writes(&browser, replica);
    // The 400 is the client's check, before a conditional delete, that no proxy drops its body.
    browser.expect_no_errors(&[
        ("/kvs/race", "status of 409"),
        ("/kvs/race", "status of 400"),
    ]);
}

#[test]
fn a_prefix_with_too_many_keys_for_a_watch_is_polled() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let replica = Replica::start();
    let mut connection = replica.connect();
    for number in 0..=5000 {
        let put = requests::put(&format!("key{number}"), "0", &Metadata::none());
        connection.request_with_retries(&put).expect_status(201);
    }
    browser.open(&format!("{}/#/keys", replica.url()));
    browser.await_texts("#liveness", &["Every 2 s"]);
    replica.await_gauge("causet_watchers", 0);
    replica.create("first", "0");
    browser.await_text(KEYS, "first");
    assert_eq!(browser.texts(KEYS).len(), 50);

    browser.fill("#prefix", "key50");
    browser.await_texts("#liveness", &["Live"]);
    browser.expect_no_errors(&[]);
}

#[test]
fn a_collection_that_is_too_large_to_read_is_explained_and_not_editable() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let replica = Replica::start();
    let key = "redis/0/large";
    for number in 0..33 {
        let fields = format!(r#""fields":{{"{number}":"{}"}}"#, "x".repeat(1 << 20));
        replica.patch(&encode(key), &fields, &Metadata::none());
    }
    // The list has only this key. A typed prefix would reload the list while the key is opened.
    browser.open(&format!("{}/#/keys", replica.url()));
    browser.await_texts(KEYS, &[key]);
    browser.await_texts("#keys .preview", &["33 fields"]);
    browser.press("#row-0", ENTER);
    browser.await_texts("#editor-title", &[key]);
    browser.await_text("#editor", "This hash of 33 fields is too large");
    browser.await_texts("#save", &[]);
    browser.expect_no_errors(&[("/kvs/redis", "status of 413")]);
}

#[test]
fn lists_and_streams_are_shown_with_their_markup_as_text() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let replica = redis::site_node("east", &[("redis-home", "east=redis/0/")]).start();
    redis::Client::of(&replica).run_all(["RPUSH jobs <b>a</b> b", "XADD log 1-1 f <b>v</b>"]);
    browser.open(&format!("{}/#/keys", replica.url()));
    for (key, text) in [
        ("redis/0/jobs", "<b>a</b>, b"),
        ("redis/0/log", "1-1 f <b>v</b>"),
    ] {
        open_key(&browser, key, key);
        browser.await_text("#keys .preview", text);
        browser.await_texts("main b", &[]);
    }
    browser.expect_no_errors(&[]);
}

fn encode(key: &str) -> String {
    key.bytes().fold(String::new(), |mut encoded, byte| {
        write!(encoded, "%{byte:02X}").unwrap();
        encoded
    })
}

/// Lists the keys with `prefix`, expects only `shown`, and opens that key by keyboard.
#[track_caller]
fn open_key(browser: &Browser, prefix: &str, shown: &str) {
    browser.fill("#prefix", prefix);
    browser.await_texts(KEYS, &[shown]);
    browser.press("#row-0", ENTER);
    browser.await_texts("#editor-title", &[shown]);
}

#[track_caller]
fn save(browser: &Browser, value: &str) {
    browser.fill("#edit-value", value);
    browser.click("#save");
    browser.await_text("#edit-message", "Saved");
}

/// Waits until `key` has this JSON text, or does not exist.
#[track_caller]
fn await_stored(replica: &Replica, key: &str, expected: Option<&str>) {
    eventually(TIMEOUT, &format!("{key} is {expected:?}"), || {
        let value = replica.get(&encode(key), &Metadata::none()).member("value");
        (value.as_deref() == expected).ok_or(value)
    });
}

fn a_list_is_stored_as_typed_and_a_set_refuses_an_order(browser: &Browser, replica: &Replica) {
    for (key, before, after) in [
        ("languages", r#"["de","en"]"#, r#"["en","de"]"#),
        ("arguments", r#"["run"]"#, r#"["run","-v","-v"]"#),
        ("ordered", r#"{"a":1}"#, r#"{"z":null,"a":1}"#),
    ] {
        replica.create(key, before);
        open_key(browser, key, key);
        save(browser, after);
        await_stored(replica, key, Some(after));
    }
    replica
        .patch("tags", r#""add":["de","en"]"#, &Metadata::none())
        .expect_status(201);
    open_key(browser, "tags", "tags");
    browser.fill("#edit-value", r#"["en","de"]"#);
    browser.click("#save");
    browser.await_text("#edit-message", "A set has no order");
    save(browser, r#"["en"]"#);
    await_stored(replica, "tags", Some(r#"["en"]"#));
}

fn a_sorted_set_is_shown_in_order_and_keeps_its_type(browser: &Browser, replica: &Replica) {
    let key = "redis/0/ranks";
    let fields = r#""fields":{"$z:a":"10","$z:b":"9","$z:c":"-inf"}"#;
    replica
        .patch(&encode(key), fields, &Metadata::none())
        .expect_status(201);
    open_key(browser, key, key);
    browser.await_texts("#keys .preview", &["c (-inf), b (9), a (10)"]);
    browser.await_texts("#members td", &["c", "-inf", "b", "9", "a", "10"]);
    for other in [r#"{"$z:a":1}"#, r#"{"$z:a":"1","b":"2"}"#, "{}", "1"] {
        browser.fill("#edit-value", other);
        browser.click("#save");
        browser.await_text("#edit-message", "A sorted set has only");
    }
    let edited = r#"{"$z:a":"1e0","$z:b":"9"}"#;
    save(browser, edited);
    browser.await_texts("#members td", &["a", "1e0", "b", "9"]);
    await_stored(replica, key, Some(edited));
}

fn a_redis_string_is_shown_as_text(browser: &Browser, replica: &Replica) {
    for (key, value, shown) in [
        ("redis/0/k", r#"{"$12345678":{"base64":"gGE="}}"#, r"\x80a"),
        ("redis/0/plain", r#""hi""#, "hi"),
        (
            "redis/0/hash",
            r#"{"f":"a","g":{"base64":"/w=="}}"#,
            r"f: a, g: \xff",
        ),
        ("redis/0/set", r#"["a","b"]"#, "a, b"),
    ] {
        replica.create(&encode(key), value);
        open_key(browser, key, key);
        browser.await_texts("#keys .preview", &[shown]);
    }
}

fn markup_stays_text(browser: &Browser, replica: &Replica) {
    let key = "<img src=x onerror=alert(1)>";
    let value = r#""</textarea><script>alert(2)</script><b>bold</b>""#;
    replica.create(&encode(key), value);
    open_key(browser, "<img", key);
    browser.await_texts("#keys .preview, #edit-value", &[value, value]);
    browser.await_texts("main :is(img, script, b)", &[]);
    save(browser, "1");
    await_stored(replica, key, Some("1"));
}

fn unusual_keys_are_editable(browser: &Browser, replica: &Replica) {
    for (prefix, key, shown) in [
        ("a#", "a#b%2F/../c@d?e&f+g é%", "a#b%2F/../c@d?e&f+g é%"),
        ("bidi", "bidi\u{202e}x\ny ", "bidiU+202ExU+000AyU+0020"),
    ] {
        replica.create(&encode(key), "0");
        open_key(browser, prefix, shown);
        save(browser, "[1]");
        await_stored(replica, key, Some("[1]"));
    }
}

fn dots_get_an_explanation(browser: &Browser, replica: &Replica) {
    replica.create(&encode(".."), "7");
    open_key(browser, ".", "..");
    browser.await_text("#editor", "Browsers cannot address");
    browser.await_texts("#editor .excerpt", &["7"]);
    browser.click("#new-key");
    browser.await_texts("#edit-key", &["."]);
    browser.click("#save");
    browser.await_text("#edit-message", "Browsers cannot address");
}

fn saving_keeps_the_text_and_the_deadline(browser: &Browser, replica: &Replica) {
    let value = r#"{"z": 9223372036854775807, "1": 1.10}"#;
    let ttl = || replica.get("exact", &Metadata::none()).json()["ttl"].as_f64();
    browser.fill("#edit-key", "exact");
    browser.fill("#edit-value", "{oops");
    browser.click("#save");
    browser.await_text("#edit-message", "not valid JSON");
    browser.fill("#edit-ttl", "5000");
    save(browser, value);
    await_stored(replica, "exact", Some(value));

    browser.reload();
    browser.await_texts("#edit-value", &[value]);
    let edited = value.replace('}', r#", "a": 2}"#);
    save(browser, &edited);
    await_stored(replica, "exact", Some(&edited));
    assert!(ttl().is_some_and(|ttl| ttl < 5000.0), "{:?}", ttl());

    browser.fill("#edit-ttl", ENTER);
    browser.await_page("the TTL is removed", || ttl().is_none());
}

fn a_large_value_is_not_loaded_into_the_page(browser: &Browser, replica: &Replica) {
    replica.create("large", &json!("x".repeat(2_000_000)).to_string());
    open_key(browser, "large", "large");
    browser.await_text("#editor", "2,000,002 characters");
    browser.await_text("#page-note", "too large to preview");
    assert!(browser.texts("body").concat().len() < 10_000);
    replica.delete("large", &Metadata::none());
}

fn a_long_list_has_pages(browser: &Browser, replica: &Replica) {
    let keys: Vec<String> = (100..152).map(|number| format!("page-{number}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    for key in &keys {
        replica.create(key, "0");
    }
    browser.fill("#prefix", "page-");
    browser.await_texts(KEYS, &keys[..50]);
    browser.click("#next-page");
    browser.await_texts(KEYS, &keys[50..]);
    browser.click("#previous-page");
    browser.await_texts(KEYS, &keys[..50]);
}

/// Writes as another client. The condition sends the write to the owner that checks the browser's.
fn write_elsewhere(replica: &Replica, value: &str) {
    eventually(TIMEOUT, "the other client has written", || {
        let seen = replica.get("race", &Metadata::none()).metadata();
        let body = format!(r#"{{"value":{value},"if-unchanged":{}}}"#, seen.text());
        let response = replica.request(&Request::new("PUT", "/kvs/race").body(body));
        (response.status == 200).ok_or(response)
    });
}

fn a_concurrent_edit_is_refused(browser: &Browser, replica: &Replica) {
    replica.create("race", r#""first""#);
    open_key(browser, "race", "race");
    browser.fill("#edit-value", r#""mine""#);
    write_elsewhere(replica, r#""theirs""#);
    browser.await_texts("#keys .preview", &[r#""theirs""#]);
    let caret = "[document.activeElement.id, document.activeElement.selectionStart]";
    assert_eq!(browser.evaluate(caret), json!(["edit-value", 6]));

    browser.click("#save");
    browser.await_texts("#conflict .excerpt", &[r#""theirs""#]);
    await_stored(replica, "race", Some(r#""theirs""#));
    browser.click("#insist");
    browser.await_text("#edit-message", "Saved");
    await_stored(replica, "race", Some(r#""mine""#));
}

fn creating_and_deleting_respect_other_writes(browser: &Browser, replica: &Replica) {
    browser.click("#new-key");
    browser.await_texts("#edit-key", &["race"]);
    browser.fill("#edit-value", "1");
    browser.click("#save");
    browser.await_text("#conflict", "already exists");
    browser.click("#keep-theirs");
    browser.await_texts("#edit-value", &[r#""mine""#]);

    write_elsewhere(replica, "2");
    browser.click("#delete");
    browser.click("#confirm-delete");
    browser.await_texts("#conflict .excerpt", &["2"]);
    await_stored(replica, "race", Some("2"));
    browser.click("#insist");
    browser.await_text(".list", "No keys with this prefix");
    await_stored(replica, "race", None);
}
