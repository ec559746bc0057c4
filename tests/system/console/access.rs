//! The console of a cluster that requires tokens.

use super::six_nodes;
use crate::rigs::browser::{Browser, ENTER};
use crate::support::Credentials;

#[test]
fn a_token_is_asked_for_kept_and_forgotten() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let credentials = Credentials::new();
    let reader = credentials.add_token("reader", &["--read", "app/"]);
    let settings = [credentials.secret_settings(), credentials.token_settings()];
    let cluster = six_nodes(&settings.concat());
    cluster[0].create("app%2Fcolour", r#""blue""#);

    browser.open(&cluster[0].url());
    browser.await_text("h1", "needs a token");
    assert_eq!(browser.evaluate("document.activeElement.id"), "token");
    browser.fill("#token", &format!("wrong{ENTER}"));
    browser.await_text(".notice", "does not know that token");
    browser.fill("#token", &format!("{}{ENTER}", credentials.token()));
    browser.await_text("#verdict", "6 of 6 replicas are up");
    browser.reload();
    browser.await_text("#verdict", "6 of 6 replicas are up");

    browser.click("#forget-token");
    browser.await_text("h1", "needs a token");
    let stored = "sessionStorage.length + localStorage.length + document.cookie.length";
    assert_eq!(browser.evaluate(stored), 0);
    browser.expect_no_errors(&[("/status", "status of 401")]);

    browser.fill("#token", &format!("{reader}{ENTER}"));
    browser.await_text("main", "may not monitor");
    browser.click("main a[href='#/keys']");
    browser.await_text(".list", "may not read all keys");
    browser.fill("#prefix", "app/");
    browser.await_texts("#liveness", &["Live"]);
    browser.click("#row-0");
    browser.fill("#edit-value", r#""red""#);
    browser.click("#save");
    browser.await_text("#edit-message", "Token does not grant this request");
    browser.expect_no_errors(&[("/status", "status of 403"), ("/kvs", "status of 403")]);
}
