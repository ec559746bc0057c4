//! Reads the source tree, and finds the Rust paths (such as `crate::core::id`) that each file uses.
//!
//! The analysis works on tokens instead of a syntax tree. That is enough, because a module can only
//! reach a sibling through a path that starts with `crate` or `super`.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The segments of a path from the crate root, such as `["core", "id", "Key"]`.
pub(crate) type ItemPath = Vec<String>;

/// One Rust file of the library.
#[derive(Debug)]
pub(crate) struct Source {
    /// The path below `src/`, with forward slashes.
    pub(crate) path: String,
    pub(crate) line_count: usize,
    /// Identifiers and punctuation, without comments and literals. `::` is one token.
    tokens: Vec<String>,
}

/// A Rust path that appears in a file, either in a `use` declaration or in other code.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Reference {
    pub(crate) target: ItemPath,
    /// The name that a `use` declaration gives to the target. `None` for a path in other code.
    pub(crate) binding: Option<String>,
    /// True inside an item marked `#[cfg(test)]`.
    pub(crate) is_test_only: bool,
}

impl Source {
    pub(crate) fn new(path: &str, text: &str) -> Self {
        Self {
            path: path.to_owned(),
            line_count: text.lines().count(),
            tokens: tokenize(text),
        }
    }

    /// Returns the path of the module that this file defines.
    pub(crate) fn module(&self) -> ItemPath {
        let stem = self.path.trim_end_matches(".rs").trim_end_matches("/mod");
        match stem {
            "lib" | "main" => Vec::new(),
            _ => stem.split('/').map(str::to_owned).collect(),
        }
    }

    /// True if the code contains `text`, ignoring whitespace, comments and literals.
    pub(crate) fn contains(&self, text: &str) -> bool {
        self.tokens.concat().contains(text)
    }

    /// True if a path in the code starts with the crate `name`.
    pub(crate) fn uses_crate(&self, name: &str) -> bool {
        (0..self.tokens.len()).any(|at| self.token(at) == name && self.starts_path(at))
    }

    /// Returns the child modules that are declared as `#[cfg(test)] mod NAME;`.
    pub(crate) fn test_modules(&self) -> Vec<ItemPath> {
        let attributes = (0..self.tokens.len()).filter(|at| self.is_test_attribute(*at));
        let ends = attributes.map(|at| self.end_of_item(at));
        let declarations =
            ends.filter(|end| self.token(*end) == ";" && self.token(end - 2) == "mod");
        declarations
            .map(|end| [self.module(), vec![self.token(end - 1).to_owned()]].concat())
            .collect()
    }

    /// Returns every path that starts with `crate`, `super`, `self` or a child module's name.
    pub(crate) fn references(&self) -> Vec<Reference> {
        let children = self.tokens.windows(2).filter(|pair| pair[0] == "mod");
        let children: Vec<&str> = children.map(|pair| pair[1].as_str()).collect();
        let mut references = Vec::new();
        // The enclosing inline modules, each with the position of its closing brace.
        let mut inline: Vec<(&str, usize)> = Vec::new();
        let (mut at, mut test_code_end) = (0, 0);
        while at < self.tokens.len() {
            inline.retain(|(_, end)| at < *end);
            let token = self.token(at);
            if self.is_test_attribute(at) {
                test_code_end = test_code_end.max(self.end_of_item(at));
            } else if token == "mod" && self.token(at + 2) == "{" {
                inline.push((self.token(at + 1), self.end_of_item(at)));
            } else if self.starts_path(at) && (ROOTS.contains(&token) || children.contains(&token))
            {
                let is_import = at > 0 && self.token(at - 1) == "use";
                let is_test_only = at < test_code_end;
                let mut scope = self.module();
                scope.extend(inline.iter().map(|(name, _)| (*name).to_owned()));
                let mut leaves = Vec::new();
                at = self.read_tree(at, scope, &mut leaves);
                references.extend(leaves.into_iter().map(|(target, name)| Reference {
                    target,
                    binding: (is_import && inline.is_empty()).then_some(name),
                    is_test_only,
                }));
                continue;
            }
            at += 1;
        }
        references
    }

    /// Parses the path or `use` tree that starts at token `at`, with `path` as its prefix. Adds the
    /// full path and local name of each item to `leaves`. Returns the position of the next token.
    fn read_tree(
        &self,
        mut at: usize,
        mut path: ItemPath,
        leaves: &mut Vec<(ItemPath, String)>,
    ) -> usize {
        loop {
            match self.token(at) {
                "{" => {
                    at += 1;
                    while self.token(at) != "}" {
                        at = self.read_tree(at, path.clone(), leaves);
                        at += usize::from(self.token(at) == ",");
                    }
                    return at + 1;
                }
                "crate" | "causet" => path.clear(),
                "super" => drop(path.pop()),
                "self" => {}
                segment => path.push(segment.to_owned()),
            }
            if self.token(at + 1) != "::" || self.token(at + 2) == "<" {
                break;
            }
            at += 2;
        }
        let mut name = path.last().cloned().unwrap_or_default();
        if self.token(at + 1) == "as" {
            at += 2;
            self.token(at).clone_into(&mut name);
        }
        leaves.push((path, name));
        at + 1
    }

    fn token(&self, at: usize) -> &str {
        self.tokens.get(at).map_or("", String::as_str)
    }

    fn starts_path(&self, at: usize) -> bool {
        self.token(at + 1) == "::" && (at == 0 || !["::", "."].contains(&self.token(at - 1)))
    }

    fn is_test_attribute(&self, at: usize) -> bool {
        let attribute = ["#", "[", "cfg", "(", "test", ")", "]"];
        attribute
            .iter()
            .zip(at..)
            .all(|(token, at)| self.token(at) == *token)
    }

    /// Returns the position of the semicolon or closing brace that ends the item starting at
    /// `start`.
    fn end_of_item(&self, start: usize) -> usize {
        let mut depth = 0;
        for at in start..self.tokens.len() {
            match self.token(at) {
                "(" | "[" | "{" => depth += 1,
                "}" if depth <= 1 => return at,
                ")" | "]" | "}" => depth -= 1,
                ";" if depth == 0 => return at,
                _ => {}
            }
        }
        self.tokens.len()
    }
}

/// The words with which a path into this crate can start. The binary writes `causet` in place of
/// `crate`.
const ROOTS: [&str; 4] = ["crate", "causet", "super", "self"];

fn tokenize(text: &str) -> Vec<String> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let length = if let Some(length) = comment_or_literal_length(rest) {
            length
        } else {
            let length = match first {
                ':' if rest.starts_with("::") => 2,
                _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
                _ => first.len_utf8(),
            };
            tokens.push(rest[..length].to_owned());
            length
        };
        rest = rest[length..].trim_start();
    }
    tokens
}

/// Returns the length of the comment, string or character literal at the start of `text`, if any.
fn comment_or_literal_length(text: &str) -> Option<usize> {
    let end_of = |closing: &str, from: usize| {
        text[from..]
            .find(closing)
            .map_or(text.len(), |at| from + at + closing.len())
    };
    if let Some(raw) = text.strip_prefix("br").or_else(|| text.strip_prefix('r')) {
        let quoted = raw.trim_start_matches('#');
        let closing = format!("\"{}", &raw[..raw.len() - quoted.len()]);
        return quoted
            .starts_with('"')
            .then(|| end_of(&closing, text.len() - quoted.len() + 1));
    }
    let mut chars = text.char_indices();
    match (chars.next()?.1, chars.clone().next()?.1) {
        ('/', '/') => Some(end_of("\n", 2)),
        ('/', '*') => Some(end_of("*/", 2)),
        ('\'', '\\') => Some(end_of("'", 3)),
        // Without a closing quote this is a lifetime.
        ('\'', _) => chars
            .nth(1)
            .filter(|(_, c)| *c == '\'')
            .map(|(at, _)| at + 1),
        ('"', _) => loop {
            match chars.next()? {
                (_, '\\') => drop(chars.next()),
                (at, '"') => return Some(at + 1),
                _ => {}
            }
        },
        _ => None,
    }
}

/// All Rust files below `src/`.
pub(crate) static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(read_sources);

fn read_sources() -> Vec<Source> {
    let sources = sources_in("src");
    assert!(sources.len() > 30, "the source tree was not found");
    sources
}

/// Returns the Rust files below a folder of the repository.
pub(crate) fn sources_in(folder: &str) -> Vec<Source> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let mut sources = Vec::new();
    collect(&root, &root, &mut sources);
    sources
}

fn collect(root: &Path, folder: &Path, sources: &mut Vec<Source>) {
    let entries = fs::read_dir(folder).expect("the folder is readable");
    let mut paths: Vec<PathBuf> = entries
        .map(|it| it.expect("the entry is readable").path())
        .collect();
    paths.sort();
    for path in paths {
        if path.is_dir() {
            collect(root, &path, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let relative = path.strip_prefix(root).expect("the file is below the root");
            let text = fs::read_to_string(&path).expect("the file is UTF-8");
            sources.push(Source::new(
                &relative.to_string_lossy().replace('\\', "/"),
                &text,
            ));
        }
    }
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
fn comments_and_literals_contain_no_references() {
    let text = r##"// crate::a
        const S: (&'static str, &str, char) = ("\" crate::b //", r#"" crate::c"#, '"'); use crate::d;"##;
    assert_eq!(targets("x.rs", text), ["d"]);
}
