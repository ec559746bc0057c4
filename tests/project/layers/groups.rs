//! Checks the folders of the core: their order, their size, and that the gate knows no Redis key.

use std::collections::BTreeMap;

use crate::layers::cycles::sibling_dependencies;
use crate::layers::source::SOURCES;
use crate::layers::{assert_none, sources_of};

/// For each of these modules, all its children. A child may import only those before it.
const ORDERS: &[(&str, &str)] = &[
    (
        "core",
        "collect json_pairs id sharding clock write metadata request membership accounting crdt \
         store roles watch wire snapshot link replica gate redis",
    ),
    (
        "core::crdt",
        "sequence stored incarnations parts query removal collection list object set key_view \
         counter string read plan garbage repair packed",
    ),
    (
        "core::store",
        "layout reads log keyspace cleanup repair planning clients jobs",
    ),
    (
        "core::replica",
        "peers delivery time progress admission recovery durability health lifecycle event effect \
         queries step",
    ),
];

/// A folder with more files than this needs subfolders. The root files of those do not count.
const LOOSE_FILES_MAX: usize = 12;

#[test]
fn each_group_of_the_core_imports_only_the_groups_before_it() {
    let mut violations = Vec::new();
    let graph = sibling_dependencies(&SOURCES);
    for (parent, order) in ORDERS {
        let rank = |name: &str| order.split(' ').position(|it| it == name);
        for source in sources_of("core") {
            let module = source.module();
            let (name, path) = module.split_last().unwrap();
            if path.join("::") != *parent || name == "testing" {
                continue;
            }
            if rank(name).is_none() {
                violations.push(format!("add {parent}::{name} to this test"));
            }
            for (imported, file) in graph.get(&module).into_iter().flatten() {
                let imported = imported.last().unwrap();
                if rank(imported) > rank(name) {
                    violations.push(format!("{file} imports {parent}::{imported}"));
                }
            }
        }
    }
    assert_none(&violations);
}

#[test]
fn no_folder_of_the_core_is_a_long_flat_list() {
    let sources = sources_of("core");
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for source in &sources {
        let own_folder = source.path.replace(".rs", "/");
        if !sources.iter().any(|it| it.path.starts_with(&own_folder)) {
            let (folder, _) = source.path.rsplit_once('/').unwrap();
            *counts.entry(folder).or_default() += 1;
        }
    }
    counts.retain(|_, count| *count > LOOSE_FILES_MAX);
    assert!(counts.is_empty(), "{counts:?}");
}

/// The gate asks `KeyRoles` how to treat a key.
#[test]
fn the_gate_tests_no_redis_prefix() {
    let names = ["is_redis_key", "REDIS_KEY_ROOT", "databases::"];
    let mut violations = Vec::new();
    let mut gate = sources_of("core");
    gate.retain(|it| it.path.starts_with("core/gate"));
    assert!(!gate.is_empty());
    for source in gate {
        let used = names.iter().filter(|name| source.mentions(name));
        violations.extend(used.map(|name| format!("{} uses {name}", source.path)));
    }
    assert_none(&violations);
}
