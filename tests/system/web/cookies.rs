//! A browser moves between two sites, and between servers with each kind of middleware.

use serde_json::{Value, json};

use super::servers::{Middleware, Policy, Server, two_sites};
use crate::rigs::browser::Browser;
use crate::support::{TIMEOUT, until};

/// Calls a function of `cookies.js` in the page.
#[track_caller]
fn step(browser: &Browser, name: &str, arguments: &Value) -> Value {
    browser.evaluate(&format!("steps.{name}(...{arguments})"))
}

#[test]
fn a_browser_never_misses_its_own_writes_and_cannot_forge_its_cookie() {
    let Some(browser) = Browser::start() else {
        return;
    };
    let (cluster, _link) = two_sites();
    let start = |node| Server::start(&Middleware::ALL, node, Policy::Default);
    let Some(servers) = cluster.iter().map(start).collect::<Option<Vec<_>>>() else {
        return;
    };
    let urls = |site: &Vec<Server>| site.iter().map(Server::url).collect::<Value>();
    let sites: Value = servers.iter().map(urls).collect();
    browser.open(&format!("{}/get?key=page", servers[0][0].url()));
    browser.evaluate(&format!("(() => {{ {} }})()", include_str!("cookies.js")));

    a_login_is_found_at_the_other_site(&browser, &sites);
    a_parallel_fetch_does_not_hide_a_comment(&browser, &sites);
    parallel_writes_are_all_found(&browser, &sites);
    for kind in 0..Middleware::ALL.len() {
        an_altered_cookie_harms_nobody(&browser, &sites[0][kind], &sites[1][kind]);
    }
}

fn a_login_is_found_at_the_other_site(browser: &Browser, sites: &Value) {
    let mut rounds = 0..;
    until(TIMEOUT, "a login is lost without the cookie", || {
        step(
            browser,
            "findsLogin",
            &json!([sites, rounds.next(), "omit"]),
        ) == false
    });
    for round in 0..50 {
        let found = step(browser, "findsLogin", &json!([sites, round, "include"]));
        assert_eq!(found, true, "round {round}");
    }
    // The last read may have set a cookie of its own.
    let mut cookies = browser.cookies();
    cookies.retain(|it| it["name"].as_str().unwrap().contains("write"));
    assert_eq!(cookies.len(), 1, "each cookie has removed the last");
    assert_eq!(cookies[0]["sameSite"], "Lax");
    assert_eq!(browser.evaluate("document.cookie"), "");
}

fn a_parallel_fetch_does_not_hide_a_comment(browser: &Browser, sites: &Value) {
    for round in 0..100 {
        let found = step(browser, "findsCommentDespiteFetch", &json!([sites, round]));
        assert_eq!(found, true, "round {round}");
    }
}

fn parallel_writes_are_all_found(browser: &Browser, sites: &Value) {
    let found = step(browser, "findsParallelWrites", &json!([sites, 64]));
    assert_eq!(found, true);
}

fn an_altered_cookie_harms_nobody(browser: &Browser, here: &Value, there: &Value) {
    let stamp_of = |cookie: &Value| step(browser, "stampOf", &json!([cookie["value"]])).as_u64();
    browser.set_cookies(&[]);
    step(browser, "put", &json!([here, "first"]));
    let mut altered = browser.cookies().remove(0);
    altered["value"] = step(browser, "movedAhead", &json!([altered["value"], 50]));
    browser.set_cookies(std::slice::from_ref(&altered));

    step(browser, "put", &json!([here, "comment"]));
    let mut issued = browser.cookies();
    issued.retain(|cookie| cookie["name"] != altered["name"]);
    assert!(stamp_of(&issued[0]) < stamp_of(&altered), "{issued:?}");

    // Another visitor reads the comment, and is then served everywhere.
    browser.set_cookies(&[]);
    for (site, key) in [(here, "comment"), (here, "first"), (there, "comment")] {
        assert_eq!(step(browser, "finds", &json!([site, key])), true);
    }
}
