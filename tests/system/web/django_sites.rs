//! Django's sessions and cache at two sites, at a distance and during a cut.
//!
//! Starting the servers and healing the link take seconds, so one test has all cases of a cut.

use serde_json::{Value, json};

use super::servers::{Server, Visitor, await_exchange, django_at_each_site, two_sites};
use crate::support::TIMEOUT;

/// Calls a method of the cache for a visitor without cookies. `call` is `METHOD/ARGUMENT/…`.
fn cache(server: &Server, call: &str) -> Value {
    Visitor::default().call(server, "POST", &format!("/cache?call={call}"))
}

#[test]
fn at_a_distance_the_later_delete_wins_and_every_increment_counts() {
    let (cluster, _link) = two_sites();
    let Some(sites) = django_at_each_site(&cluster) else {
        return;
    };
    for key in 0..10 {
        cache(&sites[0], &format!("set/{key}/old"));
        cache(&sites[1], &format!("delete/{key}"));
    }
    let fail = |attempt: &usize| Visitor::default().call(&sites[attempt % 2], "POST", "/fail");
    let increments = (0..60).filter(|it| fail(it) == "incremented").count();
    assert!(increments >= 58, "each site adds the key at most once");
    await_exchange(&sites);
    for server in &sites {
        assert_eq!(cache(server, "get/failures"), 1 + increments);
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
    await_exchange(&sites);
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
    await_exchange(&sites);
    for server in &sites {
        for visitor in [&mut reader, &mut shopper, &mut old] {
            let session = visitor.call(server, "GET", "/session");
            assert_eq!(session, json!({"user": "ann", "cart": "soup"}));
        }
        let expected = json!({"user": "ann", "cart": "soup", "theme": "dark"});
        assert_eq!(writer.call(server, "GET", "/session"), expected);
        assert_eq!(revoked.clone().call(server, "GET", "/session"), json!({}));
        // Both sites have added the first failure, which counts once.
        assert_eq!(cache(server, "get/failures"), 3);
        assert_eq!(cache(server, "get/price"), 7);
    }
}

#[test]
fn a_cut_neither_doubles_a_cached_number_nor_shields_a_login_from_revocation() {
    let (cluster, link) = two_sites();
    let Some(sites) = django_at_each_site(&cluster) else {
        return;
    };
    let [east, west] = &sites;
    link.partition();
    cluster.await_separation();
    cache(east, "set/price/40");
    cache(east, "add/setting/1");
    cache(west, "add/setting/1");
    cache(west, "get_or_set/price/40");
    let mut ann = Visitor::default();
    ann.call(east, "POST", "/login");
    let key = ann.cookies["sessionid"].clone();
    ann.call(west, "POST", "/set?theme=dark");
    assert_eq!(ann.call(west, "GET", "/session"), json!({"theme": "dark"}));

    link.heal();
    cluster.await_links(TIMEOUT);
    await_exchange(&sites);
    assert_eq!(ann.call(west, "GET", "/me"), "ann");
    Visitor::default().call(east, "POST", &format!("/revoke?key={key}"));
    await_exchange(&sites);
    for server in &sites {
        let session = ann.clone().call(server, "GET", "/session");
        let found = json!([
            session,
            cache(server, "get/price"),
            cache(server, "get/setting")
        ]);
        assert_eq!(found, json!([{}, 40, 1]));
    }
}
