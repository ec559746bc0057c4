//! Django's sessions and cache at two sites, at a distance and during a cut.
//!
//! Starting the servers and healing the link take seconds, so one test has all cases of a cut.

use serde_json::{Value, json};

use super::servers::{Middleware, Policy, Server, Visitor, two_sites};
use crate::support::{Cluster, TIMEOUT, until};

fn django_at_each_site(cluster: &Cluster) -> Option<[Server; 2]> {
    let start = |site: usize| Server::start(&[Middleware::Django], &cluster[site], Policy::Brief);
    Some([start(0)?.pop()?, start(1)?.pop()?])
}

/// Calls a method of the cache for a visitor without cookies. `call` is `METHOD/ARGUMENT/…`.
fn cache(server: &Server, call: &str) -> Value {
    Visitor::default().call(server, "POST", &format!("/cache?call={call}"))
}

/// Returns a visitor who depends on all that both sites have written so far.
fn witness(sites: &[Server; 2]) -> Visitor {
    let mut witness = Visitor::default();
    for server in sites {
        witness.call(server, "POST", "/put?key=last&value=1");
    }
    for server in sites {
        until(TIMEOUT, "the site has the writes of the other", || {
            witness.clone().call(server, "GET", "/get?key=last")["stale"] == false
        });
    }
    witness
}

#[test]
fn at_a_distance_the_later_delete_wins_and_every_failed_login_counts() {
    let (cluster, _link) = two_sites();
    let Some(sites) = django_at_each_site(&cluster) else {
        return;
    };
    for key in 0..10 {
        cache(&sites[0], &format!("set/{key}/old"));
        cache(&sites[1], &format!("delete/{key}"));
    }
    for attempt in 0..60 {
        Visitor::default().call(&sites[attempt % 2], "POST", "/fail");
    }
    witness(&sites);
    for server in &sites {
        assert_eq!(cache(server, "get/failures"), 60);
        assert_eq!(cache(server, "keys/[0-9]"), json!([]));
    }
}

#[test]
fn after_a_cut_logins_and_carts_return_and_revoked_sessions_do_not() {
    let (cluster, link) = two_sites();
    let Some(sites) = django_at_each_site(&cluster) else {
        return;
    };
    let [here, there] = &sites;
    let [mut shopper, mut old] = [(); 2].map(|()| Visitor::default());
    shopper.call(here, "POST", "/login");
    old.call(here, "POST", "/login_in_two_keys");
    witness(&sites);
    link.partition();
    cluster.await_views(TIMEOUT, &[1], &[1]);

    let [mut reader, mut writer, mut revoked] = [(); 3].map(|()| Visitor::default());
    for visitor in [&mut reader, &mut writer, &mut revoked, &mut shopper] {
        visitor.call(here, "POST", "/login");
        visitor.call(here, "POST", "/set?cart=soup");
    }
    assert_eq!(reader.call(there, "GET", "/session"), json!({}));
    assert_eq!(
        shopper.call(there, "GET", "/session"),
        json!({"user": "ann"})
    );
    writer.call(there, "POST", "/set?cart=&theme=dark");
    let key = &revoked.cookies["sessionid"];
    Visitor::default().call(there, "POST", &format!("/revoke?key={key}"));
    for _ in 0..3 {
        revoked.call(here, "POST", "/set?cart=more");
    }
    for server in [here, here, there, there] {
        reader.call(server, "POST", "/fail");
    }
    cache(here, "get_or_set/price/7");
    cache(there, "get_or_set/price/7");
    // One site loses the data of a session, as by an expiry, while the other extends it.
    Visitor::default().call(there, "POST", "/expire_data");
    Visitor::default().call(there, "POST", "/clearsessions");
    old.call(here, "POST", "/set?cart=soup");

    link.heal();
    cluster.await_links(TIMEOUT);
    witness(&sites);
    for server in &sites {
        for visitor in [&mut reader, &mut shopper, &mut old] {
            let session = visitor.call(server, "GET", "/session");
            assert_eq!(session, json!({"user": "ann", "cart": "soup"}));
        }
        let expected = json!({"user": "ann", "cart": "soup", "theme": "dark"});
        assert_eq!(writer.call(server, "GET", "/session"), expected);
        assert_eq!(revoked.clone().call(server, "GET", "/session"), json!({}));
        assert_eq!(cache(server, "get/failures"), 4);
        assert_eq!(cache(server, "get/price"), 7);
    }
}
