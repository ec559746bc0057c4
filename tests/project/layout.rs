//! Checks that the tests are where `docs/internals/testing.md` says.

use std::fs;

use syn::Item;

use crate::layers::source::rust_files_in;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

#[test]
fn every_entry_of_tests_is_the_folder_of_one_program_or_has_shared_files() {
    let entries = fs::read_dir(format!("{ROOT}/tests")).unwrap();
    let entries = entries.map(|entry| entry.unwrap());
    let others = entries.filter(|entry| !entry.path().join("main.rs").exists());
    let mut names: Vec<_> = others
        .map(|it| it.file_name().into_string().unwrap())
        .collect();
    // Finder leaves `.DS_Store` in the folders that it shows.
    names.retain(|name| name != ".DS_Store");
    names.sort();
    assert_eq!(
        names,
        ["fixtures", "fuzz", "mutants", "simulator", "support"]
    );
}

/// True if `text` has no test outside an inline module `tests`, and nothing follows that module.
fn has_its_tests_at_the_end(text: &str) -> bool {
    let mut items = syn::parse_file(text).unwrap().items;
    items.pop_if(
        |last| matches!(last, Item::Mod(it) if it.ident == "tests" && it.content.is_some()),
    );
    !items.iter().any(holds_tests)
}

fn holds_tests(item: &Item) -> bool {
    match item {
        Item::Fn(function) => function.attrs.iter().any(|attribute| {
            let name = attribute.path().segments.last();
            name.is_some_and(|it| it.ident == "test")
        }),
        Item::Mod(module) => {
            let mut items = module.content.iter().flat_map(|(_, items)| items);
            module.ident == "tests" || items.any(holds_tests)
        }
        _ => false,
    }
}

#[test]
fn unit_tests_are_in_a_module_tests_at_the_end_of_their_file() {
    let mut misplaced = Vec::new();
    for folder in ["src", "clients/rust/src", "tests/simulator/src"] {
        for path in rust_files_in(folder) {
            let text = fs::read_to_string(&path).unwrap();
            let relative = path.strip_prefix(format!("{ROOT}/{folder}")).unwrap();
            // The files of a folder `tests` are the topics of such a module.
            let is_topic = relative.iter().any(|name| name == "tests");
            if !is_topic && !has_its_tests_at_the_end(&text) {
                misplaced.push(path);
            }
        }
    }
    assert!(misplaced.is_empty(), "{misplaced:#?}");
}

#[test]
fn other_places_for_unit_tests_are_noticed() {
    assert!(has_its_tests_at_the_end(
        "fn f() {} mod tests { #[test] fn g() {} }"
    ));
    for text in [
        "mod tests;",
        "mod tests {} fn f() {}",
        "#[tokio::test] async fn f() {}",
        "mod checks { #[test] fn f() {} }",
    ] {
        assert!(!has_its_tests_at_the_end(text), "{text}");
    }
}

/// `cargo test-long` selects the tests by that module's name, and would silently skip any other.
#[test]
fn the_tests_of_the_second_tier_are_in_a_module_long() {
    let mut found = 0;
    for path in ["src", "clients/rust", "tests"]
        .into_iter()
        .flat_map(rust_files_in)
    {
        let mut end_of_module = None;
        for line in fs::read_to_string(&path).unwrap().lines() {
            if let Some(indent) = line.strip_suffix("mod long {") {
                end_of_module = Some(format!("{indent}}}"));
            } else if end_of_module.as_deref() == Some(line) {
                end_of_module = None;
            } else if line.trim() == r#"#[ignore = "second tier"]"# {
                assert!(end_of_module.is_some(), "{}", path.display());
                found += 1;
            }
        }
    }
    assert!(found > 0);
}
