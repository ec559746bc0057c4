//! The usage view.

use crate::rigs::browser::Browser;
use crate::support::requests::string_of_size;
use crate::support::{Replica, secured_mode};

#[test]
fn prefixes_lead_down_to_the_largest_key() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let node = Replica::builder()
        .settings(&[("store-max-bytes", "1048576"), ("body-max-bytes", "700000")])
        .start();
    node.create("cache:page:1", &string_of_size(106_000));
    node.create("cache:menu:1", "1");
    node.create("%3Cb%3E:1", "1");
    browser.open(&format!("{}/#/usage", node.url()));
    browser.await_texts("#prefixes tbody th", &["cache:", "<b>:"]);
    browser.await_text("#stores", "10 % of 1");
    browser.click("#prefixes tbody a");
    browser.await_texts("#prefixes tbody th", &["cache:page:", "cache:menu:"]);
    browser.click("#largest a");
    browser.await_texts("#editor-title", &["cache:page:1"]);
    browser.expect_no_errors(&[]);
}
