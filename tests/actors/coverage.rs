//! Checks that each actor's tests send every message that the actor handles.
//!
//! The check reads source text. It finds the handlers in `src/actors/NAME*`. The code in
//! `tests/actors/NAME*` must then construct each message, or call a shared builder that returns it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Returns the code of the module `name` in `folder`, with its submodules and without comments.
fn module_code(folder: &Path, name: &str) -> String {
    let text = fs::read_to_string(folder.join(format!("{name}.rs"))).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split("//").next());
    let mut code = lines.collect::<Vec<_>>().join("\n");
    let children = folder.join(name);
    for child in module_names(&children) {
        code.push('\n');
        code.push_str(&module_code(&children, &child));
    }
    code
}

/// Returns the names of the modules in `folder`; none if it does not exist.
fn module_names(folder: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(folder).into_iter().flatten();
    let paths = entries.map(|entry| entry.unwrap().path());
    let names = paths.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned());
    names.filter(|name| name != "mod").collect()
}

/// Returns the message types `M` for which `code` has an `impl Handler<Mail<M>>`, or an
/// `impl ReplicaMessage for M`.
fn handled_messages(code: &str) -> BTreeSet<&str> {
    let prefixes = ["impl Handler<Mail<", "impl ReplicaMessage for "];
    let impls = code
        .lines()
        .filter_map(|line| prefixes.iter().find_map(|it| line.strip_prefix(it)));
    impls
        .filter_map(|rest| rest.split(['>', ' ']).next())
        .collect()
}

/// True if `code` builds a value of type `message`: as a struct or tuple literal, as one of its
/// variants in a call, or as a unit struct that is the only argument of a call. Imports, types and
/// enum variants of the same name do not count.
fn constructs(code: &str, message: &str) -> bool {
    code.match_indices(message).any(|(start, _)| {
        let before = &code[..start];
        let after = &code[start + message.len()..];
        let is_suffix = before.ends_with(|c: char| c.is_alphanumeric() || c == '_' || c == ':');
        let is_type_or_pattern = before.ends_with("-> ") || before.ends_with("let ");
        let is_literal = after.starts_with(" {")
            || after.starts_with('(')
            || before.ends_with('(') && after.starts_with("::");
        let is_argument = before.ends_with('(') && after.starts_with(')');
        !is_suffix && !is_type_or_pattern && (is_literal || is_argument)
    })
}

/// True if `code` calls a function of `builders` that returns a `message`.
fn calls_builder(code: &str, builders: &str, message: &str) -> bool {
    let return_type = format!(") -> {message} {{");
    let signatures = builders.lines().filter(|line| line.ends_with(&return_type));
    let mut names = signatures.filter_map(|line| line.split("fn ").nth(1)?.split('(').next());
    names.any(|name| constructs(code, name))
}

#[test]
fn every_message_that_an_actor_handles_is_sent_by_its_tests() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let sources = root.join("src/actors");
    let tests = root.join("tests/actors");
    let actors = module_names(&sources);
    assert!(!actors.is_empty(), "no actors found");
    let builders = module_code(&tests, "builders");
    let mut untested = Vec::new();
    for actor in actors {
        let source = module_code(&sources, &actor);
        let tests = module_code(&tests, &actor);
        let handled = handled_messages(&source);
        assert!(!handled.is_empty(), "no handlers found for {actor}");
        let is_sent = |it: &str| constructs(&tests, it) || calls_builder(&tests, &builders, it);
        let missing = handled.iter().filter(|it| !is_sent(it));
        untested.extend(missing.map(|message| format!("{actor}: {message}")));
    }
    assert!(untested.is_empty(), "never sent by a test: {untested:#?}");
}

#[test]
fn only_an_expression_counts_as_constructing_a_message() {
    for code in [
        "ask(|reply| Ping { reply })",
        "tell(Ping(1))",
        "tell(Ping)",
        "tell(Ping::Loud)",
    ] {
        assert!(constructs(code, "Ping"), "{code}");
    }
    for code in [
        "use messages::{Ping, Pong};",
        "fn ping() -> Ping {",
        "let Ping { reply } = message;",
        "ToStore::Ping(_) => true,",
        "tell(SendPing { reply })",
        "tell(Pinged)",
    ] {
        assert!(!constructs(code, "Ping"), "{code}");
    }
}
