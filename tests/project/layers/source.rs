//! Reads the source tree, and finds the Rust paths (such as `crate::core::id`) that each file uses.
//!
//! No names are resolved. That is enough, because a module can only reach a sibling through a path
//! that starts with `crate` or `super`.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use crate::layers::paths::{ItemPath, Paths, WrittenPath};

/// One Rust file of the library.
#[derive(Debug)]
pub(crate) struct Source {
    /// The path below `src/`, with forward slashes.
    pub(crate) path: String,
    paths: Paths,
}

/// A path into this crate, either in a `use` declaration or in other code.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reference {
    /// The segments from the crate root.
    pub(crate) target: ItemPath,
    /// The name that a `use` declaration gives to the target in the file's module, if any.
    pub(crate) binding: Option<String>,
    /// True inside an item marked `#[cfg(test)]`.
    pub(crate) is_test_only: bool,
}

impl Source {
    pub(crate) fn new(path: &str, text: &str) -> Self {
        let file = syn::parse_file(text).unwrap_or_else(|error| panic!("{path}: {error}"));
        Self {
            path: path.to_owned(),
            paths: Paths::of(&file),
        }
    }

    /// Moves a file of the simulator's crate into the module `simulator`.
    fn into_simulator(mut self) -> Self {
        self.path = format!("simulator/{}", self.path.replace("lib.rs", "mod.rs"));
        for path in &mut self.paths.written {
            if matches!(&path.segments[..], [first, _, ..] if first == "crate") {
                path.segments.insert(1, "simulator".to_owned());
            }
        }
        self
    }

    /// Returns the path of the module that this file defines.
    pub(crate) fn module(&self) -> ItemPath {
        let stem = self.path.trim_end_matches(".rs").trim_end_matches("/mod");
        match stem {
            "lib" | "main" => Vec::new(),
            _ => stem.split('/').map(str::to_owned).collect(),
        }
    }

    /// True if a path in the code contains `text`. A semicolon stands for the end of a path.
    pub(crate) fn mentions(&self, text: &str) -> bool {
        let mut paths = self.paths.written.iter();
        paths.any(|path| (path.segments.join("::") + ";").contains(text))
    }

    /// True if a path in the code starts with the crate `name`.
    pub(crate) fn uses_crate(&self, name: &str) -> bool {
        let mut paths = self.paths.written.iter();
        paths.any(|path| matches!(&path.segments[..], [first, _, ..] if first == name))
    }

    /// Returns the child modules that are declared as `#[cfg(test)] mod NAME;`.
    pub(crate) fn test_modules(&self) -> Vec<ItemPath> {
        let names = self.paths.test_modules.iter().cloned();
        names
            .map(|name| [self.module(), vec![name]].concat())
            .collect()
    }

    /// Returns every path that starts with `crate`, `super`, `self` or a child module's name.
    pub(crate) fn references(&self) -> Vec<Reference> {
        let paths = self.paths.written.iter();
        paths.filter_map(|path| self.resolve(path)).collect()
    }

    fn resolve(&self, path: &WrittenPath) -> Option<Reference> {
        let [first, _, ..] = &path.segments[..] else {
            return None;
        };
        if !ROOTS.contains(&first.as_str()) && !self.paths.modules.contains(first) {
            return None;
        }
        let mut target = [self.module(), path.inline_modules.clone()].concat();
        for segment in &path.segments {
            match segment.as_str() {
                "crate" | "causet" => target.clear(),
                "super" => drop(target.pop()),
                "self" => {}
                _ => target.push(segment.clone()),
            }
        }
        Some(Reference {
            target,
            binding: (path.binding.clone()).filter(|_| path.inline_modules.is_empty()),
            is_test_only: path.is_test_only,
        })
    }
}

/// The words with which a path into this crate can start. The binary writes `causet` in place of
/// `crate`.
const ROOTS: [&str; 4] = ["crate", "causet", "super", "self"];

/// All Rust files below `src/`, and those of the simulator as if it were the module `simulator`.
pub(crate) static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);

fn read_sources() -> Vec<Source> {
    let mut sources = sources_in("src");
    assert!(sources.len() > 30, "the source tree was not found");
    sources.extend(
        sources_in("tests/simulator/src")
            .into_iter()
            .map(Source::into_simulator),
    );
    sources
}

/// Parses the Rust files below a folder of the repository.
pub(crate) fn sources_in(folder: &str) -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let parse = |path: PathBuf| {
        let relative = path
            .strip_prefix(&root)
            .expect("the file is below the root");
        let text = fs::read_to_string(&path).expect("the file is UTF-8");
        Source::new(&relative.to_string_lossy().replace('\\', "/"), &text)
    };
    rust_files_in(folder).into_iter().map(parse).collect()
}

/// Returns the sorted paths of the Rust files below a folder of the repository.
pub(crate) fn rust_files_in(folder: impl AsRef<Path>) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder is readable") {
        let path = entry.expect("the entry is readable").path();
        if path.is_dir() {
            files.extend(rust_files_in(path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

fn targets(path: &str, text: &str) -> Vec<String> {
    let references = Source::new(path, text).references().into_iter();
    references
        .map(|reference| reference.target.join("::"))
        .collect()
}

#[test]
fn references_are_found_in_paths_and_in_nested_groups() {
    let text =
        "use crate::{actors::{store::Store, view}, time as t}; fn f() { super::b::g::<u8>() }";
    let expected = ["actors::store::Store", "actors::view", "time", "x::b::g"];
    assert_eq!(targets("x/a.rs", text), expected);
    assert_eq!(
        targets("x/a.rs", "mod inner { use super::super::b; }"),
        ["x::b"]
    );
}

#[test]
fn references_are_found_in_the_arguments_of_macros_and_attributes() {
    let text = "#[error(\"{}\", crate::a::f())] struct S; m!(x: [super::b::C::<u8>], crate::d);";
    assert_eq!(targets("x/y.rs", text), ["a::f", "x::b::C", "d"]);
}

#[test]
fn comments_and_literals_contain_no_references() {
    let text = r##"// crate::a
        const S: (&'static str, &str, char) = ("\" crate::b //", r#"" crate::c"#, '"'); use crate::d;"##;
    assert_eq!(targets("x.rs", text), ["d"]);
}
