//! Django's session and cache backends.

use std::time::Duration;

use super::servers::{Middleware, Policy, Server, Visitor, two_sites};
use crate::support::full_replica::full_replica;
use crate::support::python::{assert_passes, web_python};
use crate::support::waiting::sleep;
use crate::support::{Cluster, Replica, TIMEOUT, http, secured_mode};

/// Runs test modules of `clients/python/tests` against a sharded cluster with default settings.
fn assert_modules_pass(modules: &[&str]) {
    secured_mode::without_security();
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    let Some(mut python) = web_python() else {
        return;
    };
    let full = full_replica();
    let small = [("store-max-bytes", "1048576"), ("body-max-bytes", "262144")];
    let evicting = [&small[..], &[("evict", "django/cache/")]].concat();
    let small = Replica::builder().settings(&small).start();
    let evicting = Replica::builder().settings(&evicting).start();
    let nodes = cluster.iter().map(|it| it.client_address().to_string());
    python.env("NODES", nodes.collect::<Vec<_>>().join(","));
    for (name, node) in [("FULL", &full), ("SMALL", &small), ("EVICTING", &evicting)] {
        python.env(format!("{name}_NODE"), node.client_address().to_string());
    }
    python.arg("tests/run_django.py").args(modules);
    println!("{}", assert_passes(python));
}

#[test]
fn django_s_own_tests_of_sessions_and_caches_pass() {
    assert_modules_pass(&["django_conformance"]);
}

#[test]
fn the_tests_of_the_middleware_and_the_backends_pass() {
    assert_modules_pass(&["django_middleware", "django_cache", "django_sessions"]);
}

#[test]
fn sessions_that_earlier_releases_have_stored_in_two_keys_pass_the_same_tests() {
    assert_modules_pass(&["django_two_keys"]);
}

/// Each request of this server extends the session.
fn is_logged_in(visitor: &Visitor, server: &Server) -> bool {
    visitor.clone().call(server, "GET", "/me") == "ann"
}

#[test]
fn a_logout_is_final_although_the_other_site_extends_the_session() {
    let (cluster, link) = two_sites();
    let start = |site: usize| Server::start(&[Middleware::Django], &cluster[site], Policy::Strict);
    let Some((mut here, mut there)) = start(0).zip(start(1)) else {
        return;
    };
    let here = here.remove(0);
    let there = there.remove(0);
    let mut visitors = vec![Visitor::default(); 100];
    for visitor in &mut visitors {
        visitor.call(&here, "POST", "/login");
    }
    assert!(visitors.iter().rev().all(|it| is_logged_in(it, &there)));

    let (racing, separated) = visitors.split_at(50);
    for visitor in racing {
        visitor.clone().call(&here, "POST", "/logout");
        sleep(Duration::from_millis(10));
        let racing = http::request(there.address, &visitor.request("GET", "/me")).unwrap();
        // Django responds with 400 if the logout arrives between its load and its save.
        assert!([200, 400].contains(&racing.status), "{racing:?}");
    }
    // On a busy machine, those logouts may have arrived first. These cannot.
    link.partition();
    for visitor in separated {
        visitor.clone().call(&here, "POST", "/logout");
        assert!(is_logged_in(visitor, &there));
    }
    link.heal();
    cluster.await_links(TIMEOUT);

    // With these cookies, a request depends on all writes of both sites.
    let mut witness = Visitor::default();
    for server in [&here, &there] {
        witness.call(server, "POST", "/put?key=last&value=1");
    }
    for mut visitor in visitors {
        visitor.cookies.extend(witness.cookies.clone());
        assert!(!is_logged_in(&visitor, &here) && !is_logged_in(&visitor, &there));
    }
}

#[test]
fn a_logout_at_a_site_that_lacks_the_session_ends_it_everywhere() {
    let (cluster, link) = two_sites();
    let start = |site: usize| Server::start(&[Middleware::Django], &cluster[site], Policy::Default);
    let Some((here, there)) = start(0).zip(start(1)) else {
        return;
    };
    link.partition();
    cluster.await_views(TIMEOUT, &[1], &[1]);
    let mut ann = Visitor::default();
    ann.call(&here[0], "POST", "/login");
    let login = ann.cookies["sessionid"].clone();
    ann.call(&there[0], "POST", "/logout");
    link.heal();
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    ann.cookies.insert("sessionid".to_owned(), login);
    assert!(!is_logged_in(&ann, &here[0]) && !is_logged_in(&ann, &there[0]));
}
