//! The settings in which nodes differ.

use super::*;

/// Returns the warnings of two equal nodes, of which `change` alters the second.
fn warnings(change: impl FnOnce(&mut ReplicaSnapshot)) -> String {
    let metrics = r#"causet_zone{zone="west"} 1
causet_redis_site{site="west"} 1
causet_redis_port 6379
causet_evictable_prefix{prefix="redis/1/"} 1"#;
    let mut snapshot = cluster(&[metrics, metrics]);
    for replica in &mut snapshot.replicas {
        replica.gauges.store_limit = Some(4 << 30);
    }
    change(&mut snapshot.replicas[1]);
    let warnings = Diagnosis::of(&snapshot).warnings.into_iter();
    warnings.map(|it| it.what).collect()
}

#[test]
fn two_sites_in_one_zone_cause_a_warning() {
    assert_eq!(warnings(|_| {}), "");
    assert_eq!(
        warnings(|it| it.gauges.redis_site = Some("wset".to_owned())),
        "the nodes of zone west have different sites (west at 10.0.0.1:1; wset at 10.0.0.2:1)"
    );
}

#[test]
fn a_node_in_the_default_region_beside_named_regions_causes_a_warning() {
    let text = warnings(|it| it.gauges.redis_site = Some("default".to_owned()));
    assert!(
        text.starts_with("--redis-site (CAUSET_REDIS_SITE) is missing at 10.0.0.2:1"),
        "{text}"
    );
}

#[test]
fn different_sites_for_the_global_keys_cause_a_warning() {
    let metrics = |site: &str| {
        format!(
            r#"causet_redis_global_prefix{{prefix="redis/2/"}} 1
causet_redis_global_site{{site="{site}"}} 1"#
        )
    };
    let warnings = |other| -> String {
        let snapshot = cluster(&[&metrics("east"), &metrics(other)]);
        let warnings = Diagnosis::of(&snapshot).warnings.into_iter();
        warnings.map(|it| it.what).collect()
    };
    let disputed = Diagnosis::of(&cluster(&[&metrics("east"), &metrics("west")]));
    let mut problems = disputed.problems.iter();
    assert!(problems.any(|it| it.what.contains("disagree on the site of the global keys")));
    assert_eq!(warnings("east"), "");
    assert_eq!(
        warnings("west"),
        "the nodes name different sites for the global keys (east at 10.0.0.1:1; west at 10.0.0.2:1)"
    );
}

#[test]
fn different_redis_ports_cause_a_warning_unless_the_nodes_share_a_machine() {
    let text = warnings(|it| it.gauges.redis_port = Some(6390));
    assert!(text.contains("6390 at 10.0.0.2:1"), "{text}");
    let on_one_machine = warnings(|it| {
        it.gauges.redis_port = Some(6390);
        it.address = "10.0.0.1:2".parse().unwrap();
    });
    assert_eq!(on_one_machine, "");
}

#[test]
fn a_store_of_less_than_half_the_size_of_another_causes_a_warning() {
    assert_eq!(warnings(|it| it.gauges.store_limit = Some(2 << 30)), "");
    let text = warnings(|it| it.gauges.store_limit = Some(20 << 20));
    assert!(
        text.starts_with("the store of 10.0.0.2:1 holds 20"),
        "{text}"
    );
}
