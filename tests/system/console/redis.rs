//! The Redis view, and the databases in the keys view.

use crate::rigs::browser::Browser;
use crate::support::redis::{self, Client};
use crate::support::{Replica, secured_mode};

const MARKUP: &str = "<img/src=x/onerror=alert(1)>";

#[test]
fn the_view_shows_sites_queues_commands_and_clients_with_their_markup_as_text() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let settings = [("redis-home", "east=redis/2/"), ("redis-slow-ms", "0")];
    let node = redis::site_node("east", &settings).start();
    let mut client = Client::of(&node).select(2);
    client.run_all([format!("CLIENT SETNAME {MARKUP}")]);
    client.run_all([format!("RPUSH {MARKUP} a b c")]);
    client.expect_all(&[("GET absent", "nil"), ("PFADD k a", "-UNSUPPORTED")]);

    browser.open(&format!("{}/#/redis", node.url()));
    let queue = format!("redis/2/{MARKUP}");
    let name = node.name();
    browser.await_texts(
        "#redis-sites td:nth-child(-n+4)",
        &["east", &name, &name, &name],
    );
    browser.await_texts("#redis-sites .badge", &["Not protected"]);
    browser.await_text("#redis-sites td .hint", "Add 2 nodes to the site");
    browser.await_texts("#redis-queues td", &[&queue, "list", "3"]);
    browser.await_texts("#redis-errors td", &["PFADD", "UNSUPPORTED", "1"]);
    browser.await_text("#redis-commands", "RPUSH");
    browser.await_text("#redis-summary", "0 %");
    browser.await_text("#redis-slow", &queue);
    browser.await_text("#redis-clients", MARKUP);
    browser.await_texts("main img", &[]);
    client.run_all([format!("LPOP {MARKUP}")]);
    browser.await_texts("#redis-queues td", &[&queue, "list", "2"]);

    let without_port = Replica::builder().start();
    browser.open(&format!("{}/#/redis", without_port.url()));
    browser.await_text("main", "This node has no Redis port");
    browser.expect_no_errors(&[]);
}

#[test]
fn a_prefix_finds_the_sessions_of_a_database_with_their_types_and_ttls() {
    let Some(browser) = Browser::start() else {
        return;
    };
    secured_mode::without_security();
    let node = redis::site_node("east", &[]).start();
    Client::of(&node).run_all(["SETEX sess:1 259200 ann", "HSET sess:2 f v", "SADD tags a"]);
    for number in 0..60 {
        node.create(&format!("redis-import%2F0%2F{number}"), "1");
    }

    browser.open(&format!("{}/#/keys", node.url()));
    let all = ["redis/0/sess:1", "redis/0/sess:2", "redis/0/tags"];
    browser.await_texts("#keys .key", &all);
    browser.click("#database option[value='0']");
    browser.fill("#prefix", "sess:");
    browser.await_texts("#keys .key", &["sess:1", "sess:2"]);
    browser.await_texts("#keys .type", &["string", "hash"]);
    browser.await_texts("#keys .ttl", &["3 days", "none"]);
    browser.reload();
    browser.await_texts("#keys .key", &["sess:1", "sess:2"]);
    browser.expect_no_errors(&[]);
}
