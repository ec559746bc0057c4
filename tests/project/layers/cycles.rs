//! Finds import cycles among sibling modules, at every depth of the module tree.
//!
//! A module depends on a sibling if its code refers to any item of that sibling. Descendants count
//! as part of a module, on both sides. A child may use the items that its parent defines. An
//! imported or re-exported item belongs to the module that defines it. Test-only code is exempt.

use std::collections::{BTreeMap, BTreeSet};

use crate::layers::paths::ItemPath;
use crate::layers::source::{SOURCES, Source, sources_in};

/// Maps each module to the siblings that it depends on. Each dependency comes with the path of one
/// file that causes it.
type Graph<'a> = BTreeMap<ItemPath, BTreeMap<ItemPath, &'a str>>;

pub(super) fn sibling_dependencies(sources: &[Source]) -> Graph<'_> {
    let test_modules: Vec<ItemPath> = sources.iter().flat_map(Source::test_modules).collect();
    let modules: BTreeSet<ItemPath> = sources.iter().map(Source::module).collect();
    let mut references = Vec::new();
    let mut imports = BTreeMap::new();
    for source in sources {
        let module = source.module();
        if test_modules.iter().any(|test| module.starts_with(test)) {
            continue;
        }
        for reference in source
            .references()
            .into_iter()
            .filter(|it| !it.is_test_only)
        {
            if let Some(name) = reference.binding {
                imports.insert(
                    [module.clone(), vec![name]].concat(),
                    reference.target.clone(),
                );
            }
            references.push((source, reference.target));
        }
    }
    // A module and an imported function may have the same name.
    imports.retain(|name, _| !modules.contains(name));
    let mut graph = Graph::new();
    for (source, target) in references {
        let from = source.module();
        let to = resolve(target, &imports);
        let depth = from.iter().zip(&to).take_while(|(a, b)| a == b).count();
        if let (Some(from), Some(to)) = (from.get(..=depth), to.get(..=depth))
            && modules.contains(to)
        {
            let siblings = graph.entry(from.to_vec()).or_default();
            siblings.entry(to.to_vec()).or_insert(source.path.as_str());
        }
    }
    graph
}

/// Follows the imports and re-exports of `path`, and returns the path at which the item is defined.
fn resolve(path: ItemPath, imports: &BTreeMap<ItemPath, ItemPath>) -> ItemPath {
    match (1..=path.len()).find(|length| imports.contains_key(&path[..*length])) {
        Some(length) => resolve(
            [&imports[&path[..length]], &path[length..]].concat(),
            imports,
        ),
        None => path,
    }
}

fn reaches(graph: &Graph<'_>, start: &ItemPath, goal: &ItemPath) -> bool {
    let mut visited = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(module) = pending.pop() {
        if visited.insert(module) {
            pending.extend(graph.get(module).into_iter().flat_map(BTreeMap::keys));
        }
    }
    visited.contains(goal)
}

/// Returns one message for each dependency that is part of a cycle.
fn cyclic_dependencies(sources: &[Source]) -> Vec<String> {
    let graph = sibling_dependencies(sources);
    let mut found = Vec::new();
    for (from, siblings) in &graph {
        for (to, file) in siblings.iter().filter(|(to, _)| reaches(&graph, to, from)) {
            found.push(format!(
                "{} -> {} in {file}",
                from.join("::"),
                to.join("::")
            ));
        }
    }
    found
}

#[test]
fn no_modules_import_each_other_in_a_cycle() {
    super::assert_none(&cyclic_dependencies(&SOURCES));
}

#[test]
fn no_modules_of_the_rust_client_import_each_other_in_a_cycle() {
    super::assert_none(&cyclic_dependencies(&sources_in("clients/rust/src")));
}

/// Returns the cyclic dependencies in a test tree of the modules `x`, `x::a`, `x::b` and `x::b::c`.
/// Each argument is the code of the module with that name.
fn cycles_in(x: &str, a: &str, b: &str, c: &str) -> Vec<String> {
    let files = [
        ("x.rs", x),
        ("x/a.rs", a),
        ("x/b/mod.rs", b),
        ("x/b/c.rs", c),
    ];
    cyclic_dependencies(&files.map(|(path, text)| Source::new(path, text)))
}

#[test]
fn a_cycle_is_found_through_descendants_and_re_exports() {
    let expected = ["x::a -> x::b in x/a.rs", "x::b -> x::a in x/b/c.rs"];
    let a = "use super::b::B;";
    assert_eq!(
        cycles_in("", a, "", "fn f() { crate::x::a::g() }"),
        expected
    );
    assert_eq!(
        cycles_in("mod a; pub use a::A;", a, "", "use super::super::A;"),
        expected
    );
}

#[test]
fn a_parents_own_items_and_test_code_cause_no_cycle() {
    let x = "mod a; use self::a::A; struct X;";
    let a = "use super::{X, b::B};";
    assert_eq!(cycles_in(x, a, "use super::X;", ""), [""; 0]);
    assert_eq!(
        cycles_in(x, a, "#[cfg(test)] mod c;", "use crate::x::a::A;"),
        [""; 0]
    );
    let inline_tests = "#[cfg(test)] mod tests { use crate::x::a::A; }";
    assert_eq!(cycles_in(x, a, inline_tests, ""), [""; 0]);
    assert_eq!(
        cycles_in(x, a, &format!("{inline_tests} use super::a;"), "").len(),
        2
    );
}
