//! Checks that every link and source path in the Markdown pages has an existing target.

use std::fs;
use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Returns the Markdown files below `folder`, apart from build output and hidden folders.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("the folder is readable") {
        let path = entry.expect("the entry is readable").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() && !name.starts_with('.') && name != "target" {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found
}

/// Returns the text of a page without its fenced code blocks.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).expect("the page is readable");
    text.split("```").step_by(2).collect()
}

/// Returns the anchor that GitHub gives to a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase();
    let is_kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    let kept: String = title.chars().filter(is_kept).collect();
    kept.replace(' ', "-")
}

/// True if the relative `link` in `page` points to an existing file. If the link has an anchor, the
/// file must also have that heading.
fn resolves(page: &Path, link: &str) -> bool {
    let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = match file {
        "" => page.to_owned(),
        _ => page.with_file_name(file),
    };
    let is_heading = |line: &str| line.starts_with('#') && anchor(line) == fragment;
    target.exists() && (fragment.is_empty() || prose(&target).lines().any(is_heading))
}

#[test]
fn every_relative_link_leads_to_a_file_and_a_heading() {
    let mut checked = 0;
    let mut broken = Vec::new();
    for page in pages(Path::new(ROOT)) {
        for rest in prose(&page).split("](").skip(1) {
            let link = rest.split(')').next().unwrap_or_default();
            if !link.contains("://") {
                checked += 1;
                if !resolves(&page, link) {
                    broken.push(format!("{}: {link}", page.display()));
                }
            }
        }
    }
    assert!(checked > 100, "only {checked} links were found");
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn every_rust_file_that_a_page_names_exists() {
    let root = Path::new(ROOT);
    let mut missing = Vec::new();
    for page in pages(root) {
        for code in prose(&page).split('`').skip(1).step_by(2) {
            let path = Path::new(code);
            let is_path = code.contains('/') && path.extension().is_some_and(|it| it == "rs");
            if is_path && !root.join(path).exists() && !root.join("src").join(path).exists() {
                missing.push(format!("{}: {code}", page.display()));
            }
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn a_link_to_a_missing_file_or_heading_does_not_resolve() {
    let readme = Path::new(ROOT).join("README.md");
    assert!(resolves(&readme, "docs/internals/protocol.md#1-terms"));
    assert!(!resolves(&readme, "docs/internals/protocol.md#terms"));
    assert!(!resolves(&readme, "docs/missing.md"));
}
