//! Sessions that have read at a site go on at the other one when it is lost, if they prefer that.

use serde_json::{Value, json};

use super::cases::drivers;
use crate::support::client_cases::{Driver, Mode};
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, slots, timeouts};

const SESSIONS: usize = 20;

/// Has each session read `key`, and returns the outcomes. `before` holds those of the last call.
fn read_in_each(driver: Driver, nodes: &[&Replica], before: &[Value], key: &str) -> Vec<Value> {
    let nodes: Vec<String> = (nodes.iter().map(|it| it.client_address().to_string())).collect();
    let script = |outcome: &Value| {
        json!({
            "nodes": nodes,
            "deadline": 60,
            "prefer_available": true,
            "access_token": null,
            "files": {},
            "tokens": outcome["session"],
            "calls": [["get", key]],
        })
    };
    let scripts: Vec<Value> = before.iter().map(script).collect();
    (driver.run)(Mode::Unchanged, &scripts).concat()
}

#[track_caller]
fn assert_all(driver: Driver, outcomes: &[Value], result: &str, is_missing: bool) {
    assert_eq!(outcomes.len(), SESSIONS);
    for outcome in outcomes {
        let is_right = outcome["result"] == result && outcome["missing"] == is_missing;
        assert!(is_right, "{}: {outcome}", driver.library);
    }
}

#[test]
fn sessions_are_served_after_the_loss_of_their_site_and_read_its_writes_when_it_returns() {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let (cluster, link) = Cluster::with_proxy(2);
    let home = &cluster[0];
    let other = &cluster[1];
    let login = home.create("login", r#""in""#);
    other.get_waiting("login", &login).expect_status(200);
    link.partition();
    home.put("feed", r#""news""#, &Metadata::none());
    let new = vec![json!({"session": []}); SESSIONS];
    let mut libraries: Vec<_> = drivers().into_iter().map(|it| (it, new.clone())).collect();
    for (driver, outcomes) in &mut libraries {
        *outcomes = read_in_each(*driver, &[home], outcomes, "feed");
        assert_all(*driver, outcomes, "news", false);
    }

    // A frozen node is the harder loss: it accepts connections and never responds.
    home.freeze();
    for (driver, outcomes) in &mut libraries {
        *outcomes = read_in_each(*driver, &[home, other], outcomes, "login");
        assert_all(*driver, outcomes, "in", true);
    }

    home.thaw();
    link.heal();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    for (driver, outcomes) in libraries {
        let returned = read_in_each(driver, &[other], &outcomes, "feed");
        assert_all(driver, &returned, "news", false);
    }
}
