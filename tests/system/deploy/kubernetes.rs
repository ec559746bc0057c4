//! The manifests in `deploy/kubernetes`, installed as `deploy/kubernetes/README.md` says.
//!
//! A real API server validates them. No kubelet runs them: [`pods`] translates the pod template to
//! Docker, and [`stateful_set`] takes the steps of the controller.

mod api_server;
mod guide;
mod load;
mod manifests;
mod pods;
mod stateful_set;

use serde_json::json;

use self::api_server::ApiServer;
use self::load::Load;
use self::manifests::{Manifests, Variant};
use self::stateful_set::StatefulSet;
use crate::support::{Metadata, requests};

#[test]
fn an_api_server_accepts_the_manifests_and_their_pods_as_restricted() {
    let Some(server) = ApiServer::start() else {
        return;
    };
    for variant in [
        Variant::Base,
        Variant::Secure,
        Variant::Zoned,
        Variant::Redis,
        Variant::RedisCache,
    ] {
        let manifests = Manifests::render(variant).unwrap();
        server.admit(manifests.objects()).unwrap();
        server.admit(&[manifests.pod()]).unwrap();
    }

    let manifests = Manifests::render(Variant::Base).unwrap();
    server.admit(&[manifests.backup_pod()]).unwrap();
    let mut privileged = manifests.pod();
    privileged["spec"]["containers"][0]["securityContext"] = json!({"privileged": true});
    let refusal = server.admit(&[privileged]).unwrap_err();
    assert!(refusal.contains("violates PodSecurity"), "{refusal}");
    let mut misspelt = manifests.stateful_set().clone();
    misspelt["spec"]["replica"] = json!(3);
    let refusal = server.admit(&[misspelt]).unwrap_err();
    assert!(refusal.contains("unknown field"), "{refusal}");
}

/// An API server accepts a selector or a port name that matches nothing.
#[test]
fn the_services_and_the_budget_select_the_pods() {
    let Some(manifests) = Manifests::render(Variant::Base) else {
        return;
    };
    let pod = manifests.pod();
    let labels = &pod["metadata"]["labels"];
    let container = &pod["spec"]["containers"][0];
    assert_eq!(*labels, json!({"app.kubernetes.io/name": "causet"}));
    let headless = manifests.stateful_set()["spec"]["serviceName"].as_str();
    let headless = &manifests.find("Service", headless.unwrap())["spec"];
    let client = &manifests.find("Service", "causet-client")["spec"];
    for service in [headless, client] {
        assert_eq!(service["selector"], *labels);
        assert_eq!(
            service["ports"][0]["targetPort"],
            container["ports"][0]["name"]
        );
    }
    assert_eq!(headless["clusterIP"], "None");
    assert_eq!(headless["publishNotReadyAddresses"], true);
    assert!(client["publishNotReadyAddresses"].is_null());
    let budget = &manifests.find("PodDisruptionBudget", "causet")["spec"];
    assert_eq!(budget["selector"]["matchLabels"], *labels);
    for constraint in pod["spec"]["topologySpreadConstraints"].as_array().unwrap() {
        assert_eq!(constraint["labelSelector"]["matchLabels"], *labels);
    }
}

#[test]
fn the_redis_service_leads_to_the_port_that_the_pods_open() {
    let Some(manifests) = Manifests::render(Variant::Redis) else {
        return;
    };
    let pod = manifests.pod();
    let service = &manifests.find("Service", "causet-redis")["spec"];
    assert_eq!(service["selector"], pod["metadata"]["labels"]);
    assert!(service["sessionAffinity"].is_null());
    let has = |list: &str, item| {
        manifests::items(&pod["spec"]["containers"][0][list]).any(|it| *it == item)
    };
    assert!(has(
        "ports",
        json!({"name": service["ports"][0]["targetPort"], "containerPort": 6379})
    ));
    assert!(has(
        "env",
        json!({"name": "CAUSET_REDIS_PORT", "value": "6379"})
    ));
}

#[test]
fn only_the_overlays_with_a_cache_make_keys_evictable_and_form_a_site() {
    for (variant, compose) in [
        (
            Variant::Redis,
            include_str!("../../../deploy/compose/redis.yaml"),
        ),
        (
            Variant::RedisCache,
            include_str!("../../../deploy/compose/redis-cache.yaml"),
        ),
    ] {
        let Some(pod) = Manifests::render(variant).map(|it| it.pod()) else {
            return;
        };
        let cache = (variant == Variant::RedisCache).then_some("redis/1/");
        for (name, expected) in [
            ("CAUSET_REDIS_PORT", Some("6379")),
            ("CAUSET_EVICT", cache),
            ("CAUSET_REDIS_SITE", cache.and(Some("main"))),
        ] {
            let mut variables = manifests::items(&pod["spec"]["containers"][0]["env"]);
            let in_pod = variables.find(|it| it["name"] == name && it["value"] != "");
            assert_eq!(in_pod.and_then(|it| it["value"].as_str()), expected);
            let in_compose = compose.lines().find_map(|it| it.trim().strip_prefix(name));
            assert_eq!(
                in_compose.map(|it| it.trim_matches([':', ' ', '"'])),
                expected
            );
        }
    }
}

/// Replaces each pod, from the highest number down, as soon as the previous one is ready.
fn restart_under_load(set: &mut StatefulSet) {
    let load = Load::start(set.service());
    for ordinal in (0..set.replicas()).rev() {
        set.delete_pod(ordinal);
        let missed = load.next_write();
        set.create_pod(ordinal);
        set.await_ready();
        // Without metadata, the node would not wait for the write.
        let read = requests::get(&missed, &Metadata::none());
        set.endpoint(ordinal).request(&read).expect_status(200);
    }
    load.finish();
}

#[test]
fn a_rolling_restart_of_the_base_fails_no_call() {
    let Some(mut set) = StatefulSet::install(Variant::Base) else {
        return;
    };
    restart_under_load(&mut set);
    let status = set.run("kubectl exec causet-0 -- causet status");
    assert!(status.starts_with("well: 3 of 3"), "{status}");
    set.delete_pod(0);
    assert!(set.back_up().ends_with("Z-partial.jsonl"));
}

#[test]
fn a_rolling_restart_of_the_secure_overlay_fails_no_call() {
    let Some(mut set) = StatefulSet::install(Variant::Secure) else {
        return;
    };
    restart_under_load(&mut set);
    let status = set.run(&guide::command("Securing", "kubectl exec"));
    assert!(status.starts_with("well: 3 of 3"), "{status}");
    let encrypted = status.lines().filter(|line| line.contains(" 2/2 "));
    assert_eq!(encrypted.count(), 3, "{status}");
    assert!(set.back_up().ends_with("Z.jsonl"));
    let anonymous = set.endpoint(0).without_token();
    anonymous.fetch("/kvs").expect_status(401);
    anonymous.without_tls().fetch("/kvs").expect_status(403);
}

#[test]
fn the_scaling_steps_of_the_guide_fail_no_call() {
    let Some(mut set) = StatefulSet::install(Variant::Zoned) else {
        return;
    };
    let load = Load::start(set.service());
    let mut follow = |section: &str| {
        let commands = guide::commands(section);
        let output: String = commands.iter().map(|command| set.run(command)).collect();
        load.next_write();
        output
    };
    let output = follow("Scaling up");
    assert!(output.contains("well: 4 of 4"), "{output}");
    assert!(output.contains("eu-west-1c"), "{output}");
    let output = follow("Adding a shard");
    assert!(output.contains("\ns1 "), "{output}");
    let output = follow("Scaling down");
    assert!(output.contains("well: 3 of 3"), "{output}");
    load.finish();
}
