//! Checks the architecture of the source tree: the layers of `src/lib.rs`, the crates that each
//! layer may use, and the absence of import cycles.

mod cycles;
mod groups;
mod paths;
pub(crate) mod source;

use std::collections::BTreeSet;

use crate::layers::source::{SOURCES, Source};

/// Each top-level module, and the other top-level modules that it may import.
const LAYERS: &[(&str, &str)] = &[
    ("core", ""),
    ("config", "core prose"),
    ("time", "core"),
    ("encoding", ""),
    ("spelling", ""),
    ("prose", ""),
    ("budget", ""),
    ("redis", "budget config core metrics security service time"),
    ("status", "core prose"),
    ("security", "config core encoding time"),
    ("transport", "core security"),
    ("disk", "core"),
    ("messages", "budget core time transport"),
    ("metrics", "core messages"),
    (
        "actors",
        "budget config core disk messages metrics time transport",
    ),
    (
        "service",
        "config core messages metrics status time transport",
    ),
    (
        "http",
        "budget config core metrics security service spelling status time transport",
    ),
    (
        "server",
        "config http metrics redis security service time transport",
    ),
    (
        "node",
        "actors config core disk http messages metrics redis security server service time transport",
    ),
    ("checker", ""),
    (
        "simulator",
        "actors checker config core disk messages node redis service time transport",
    ),
    ("terminal", ""),
    (
        "tools",
        "checker config core encoding prose redis spelling status terminal time",
    ),
    (
        "cli",
        "checker config core encoding node prose security status terminal time tools",
    ),
];

/// Crates that do I/O, run tasks or read clocks.
const IMPURE_CRATES: &[&str] = &[
    "actix",
    "actix_rt",
    "actix_web",
    "awc",
    "futures",
    "log",
    "prometheus",
    "socket2",
    "tokio",
];

const HTTP_CRATES: &[&str] = &["actix_cors", "actix_http", "actix_web", "awc"];

/// Panics if there are any violations. The message lists all of them, one per line.
#[track_caller]
fn assert_none(violations: &[String]) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

/// Returns the files of one top-level module.
fn sources_of(layer: &str) -> Vec<&'static Source> {
    let mut sources: Vec<&Source> = SOURCES.iter().collect();
    sources.retain(|source| source.module().first().is_some_and(|it| it == layer));
    assert!(!sources.is_empty(), "there is no module {layer}");
    sources
}

/// Returns one message for each use of any of `crates` in the top-level module `layer`.
fn uses_of_crates(layer: &str, crates: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    for source in sources_of(layer) {
        let used = crates.iter().filter(|name| source.uses_crate(name));
        found.extend(used.map(|name| format!("{} uses {name}", source.path)));
    }
    found
}

/// Returns one message for each forbidden import in `layer`. `is_forbidden` receives the name of
/// the imported top-level module.
fn forbidden_imports(layer: &str, is_forbidden: impl Fn(&str) -> bool) -> Vec<String> {
    let mut found = BTreeSet::new();
    for source in sources_of(layer) {
        for reference in source.references() {
            let module = reference.target.first();
            if let Some(module) = module.filter(|it| *it != layer && is_forbidden(it)) {
                found.insert(format!("{} imports {module}", source.path));
            }
        }
    }
    found.into_iter().collect()
}

#[test]
fn every_layer_imports_only_the_layers_allowed_to_it() {
    let violations = LAYERS.iter().flat_map(|(layer, allowed)| {
        forbidden_imports(layer, |module| !allowed.split(' ').any(|it| it == module))
    });
    assert_none(&violations.collect::<Vec<_>>());
}

#[test]
fn every_module_belongs_to_a_layer() {
    let has_layer = |source: &Source| {
        let module = source.module();
        LAYERS
            .iter()
            .any(|(layer, _)| module.first().is_some_and(|it| it == layer))
    };
    let outside = SOURCES.iter().filter(|source| !has_layer(source));
    let outside: Vec<&str> = outside.map(|source| source.path.as_str()).collect();
    assert_eq!(outside, ["lib.rs", "main.rs"]);
}

#[test]
fn the_service_and_the_simulator_do_not_depend_on_http() {
    for layer in ["service", "simulator"] {
        assert_none(&uses_of_crates(layer, HTTP_CRATES));
        assert_none(&forbidden_imports(layer, |module| module == "http"));
    }
}

#[test]
fn http_reaches_the_actors_only_through_the_service() {
    assert_none(&uses_of_crates("http", &["actix"]));
    assert_none(&forbidden_imports("http", |module| {
        ["actors", "messages"].contains(&module)
    }));
}

#[test]
fn http_owns_no_socket_or_thread() {
    let crates = ["actix_server", "rustls", "socket2", "tokio_rustls"];
    assert_none(&uses_of_crates("http", &crates));
}

#[test]
fn the_core_uses_no_runtime_network_or_log() {
    assert_none(&uses_of_crates("core", IMPURE_CRATES));
}

/// The core must be deterministic, so it takes time and randomness as arguments. It may not use
/// the standard hash tables, because their iteration order is random.
#[test]
fn the_core_uses_no_clock_global_randomness_or_hash_table() {
    let forbidden = [
        "Instant",
        "SystemTime",
        "thread_rng",
        "rand::rng;",
        "HashMap",
        "HashSet",
        "std::net::Tcp",
    ];
    let mut violations = Vec::new();
    for source in sources_of("core") {
        let used = forbidden.iter().filter(|name| source.mentions(name));
        violations.extend(used.map(|name| format!("{} uses {name}", source.path)));
    }
    assert_none(&violations);
}

#[test]
fn the_lua_sandbox_imports_nothing_else() {
    let sandbox = ["redis", "lua"].map(str::to_owned);
    let mut violations = Vec::new();
    for source in sources_of("redis") {
        let references = source.references();
        let mut targets = references.iter().map(|it| &it.target);
        if source.module().starts_with(&sandbox)
            && let Some(outside) = targets.find(|it| !it.starts_with(&sandbox))
        {
            violations.push(format!("{} imports {}", source.path, outside.join("::")));
        }
    }
    assert_none(&violations);
}

#[test]
fn no_actor_imports_another() {
    let actors = [
        "broadcaster",
        "causality",
        "peer_link",
        "site",
        "store",
        "view",
    ];
    let mut violations = Vec::new();
    for source in sources_of("actors") {
        let module = source.module();
        let Some(own) = module.get(1) else {
            continue;
        };
        assert!(
            actors.contains(&own.as_str()),
            "add the new actor {own} to this test"
        );
        for reference in source.references() {
            if let [layer, other, ..] = &reference.target[..]
                && layer == "actors"
                && other != own
                && actors.contains(&other.as_str())
            {
                violations.push(format!("{} imports {other}", source.path));
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn tools_share_only_the_admin_client_and_the_export_format() {
    let mut violations = Vec::new();
    for source in sources_of("tools") {
        let module = source.module();
        for reference in source.references() {
            if let [layer, other, ..] = &reference.target[..]
                && layer == "tools"
                && module.get(1).is_some_and(|own| own != other)
                && !["admin", "export_format"].contains(&other.as_str())
            {
                violations.push(format!("{} imports {other}", source.path));
            }
        }
    }
    assert_none(&violations);
}
