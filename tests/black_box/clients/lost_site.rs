//! Sessions that have read at a site go on at the other one when it is lost, if they prefer that.

use serde_json::{Value, json};

use super::cases::{Driver, drivers};
use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, slots};

const SESSIONS: usize = 20;

/// Has each session make one call, and returns the outcomes. `before` holds those of the last call.
fn call_in_each(run: Driver, nodes: &[&Replica], before: &[Value], call: &Value) -> Vec<Value> {
    let nodes: Vec<String> = (nodes.iter().map(|it| it.client_address().to_string())).collect();
    let script = |outcome: &Value| {
        json!({
            "nodes": nodes,
            "deadline": 60,
            "prefer_available": true,
            "access_token": null,
            "files": {},
            "tokens": outcome["session"],
            "calls": [call],
        })
    };
    run(&before.iter().map(script).collect::<Vec<_>>()).concat()
}

#[track_caller]
fn assert_all(outcomes: &[Value], result: &str, is_missing: bool) {
    for outcome in outcomes {
        let is_right = outcome["result"] == result && outcome["missing"] == is_missing;
        assert!(is_right, "{outcome}");
    }
}

#[test]
fn sessions_are_served_after_the_loss_of_their_site_and_read_its_writes_when_it_returns() {
    slots::HEAVY.take_slot();
    for (library, run) in drivers() {
        let (cluster, link) = Cluster::with_proxy(2);
        let (home, other) = (&cluster[0], &cluster[1]);
        let login = home.create("login", r#""in""#);
        other.get_waiting("login", &login).expect_status(200);
        link.partition();
        let cut_at = now();
        home.put("feed", r#""news""#, &Metadata::none());
        let new = vec![json!({"session": []}); SESSIONS];
        let read = call_in_each(run, &[home, other], &new, &json!(["get", "feed"]));
        assert_all(&read, "news", false);

        // A frozen node is the harder loss: it accepts connections and never responds.
        home.freeze();
        let lost_at = now();
        let served = call_in_each(run, &[home, other], &read, &json!(["get", "login"]));
        let (cut, waited) = (lost_at - cut_at, lost_at.elapsed());
        println!("{library}: lost {cut:.1?} after the cut, all served {waited:.1?} later");
        assert_all(&served, "in", true);

        home.thaw();
        link.heal();
        cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
        let returned = call_in_each(run, &[other], &served, &json!(["get", "feed"]));
        assert_all(&returned, "news", false);
    }
}
