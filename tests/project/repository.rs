//! Checks that the repository works with `cargo install --git` and Docker Compose.

use std::fs;
use std::path::{Path, PathBuf};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// Returns the manifests that `cargo install --git` would consider: those of packages with a
/// binary, outside hidden directories and `target`.
fn packages(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name == "Cargo.toml" {
            let text = fs::read_to_string(&path).unwrap();
            let is_program = dir.join("src/main.rs").exists()
                || dir.join("src/bin").exists()
                || text.contains("[[bin]]");
            found.extend(is_program.then_some(path));
        } else if path.is_dir() && !name.starts_with('.') && name != "target" {
            found.extend(packages(&path));
        }
    }
    found
}

#[test]
fn cargo_install_finds_exactly_one_package() {
    assert_eq!(
        packages(Path::new(ROOT)),
        [Path::new(ROOT).join("Cargo.toml")]
    );
}

/// `compose.yaml` must have no `version` key, because Compose warns about it. A service that reuses
/// the local image must set `pull_policy: never`, or Compose tries to pull the image.
#[test]
fn compose_neither_warns_nor_contacts_a_registry() {
    let files = [
        "compose.yaml",
        "compose.secure.yaml",
        "examples/regions/compose.yaml",
    ];
    let file = files
        .map(|name| fs::read_to_string(Path::new(ROOT).join(name)).unwrap())
        .concat();
    let lines: Vec<&str> = file.lines().collect();
    assert!(!lines.iter().any(|line| line.starts_with("version:")));
    let images = lines.iter().enumerate();
    for (index, _) in images.filter(|(_, line)| line.trim() == "image: causet") {
        assert!(lines[index + 1].trim().starts_with("pull_policy: never"));
    }
}

/// causet has no authentication, and Docker's published ports bypass the host's firewall.
#[test]
fn compose_and_the_examples_publish_ports_on_loopback_only() {
    let mut published = Vec::new();
    for file in [
        "compose.yaml",
        "compose.secure.yaml",
        "README.md",
        "docs/tutorial.md",
        "docs/guides/deploy.md",
        "examples/regions/compose.yaml",
    ] {
        let text = fs::read_to_string(Path::new(ROOT).join(file)).unwrap();
        for start in ["ports: [\"", " -p "] {
            published.extend(
                text.replace("redis-cli -p ", "")
                    .split(start)
                    .skip(1)
                    .map(|it| it.lines().take(1).collect()),
            );
        }
    }
    let is_local = |port: &String| port.starts_with("127.0.0.1:");
    assert!(
        published.len() > 6 && published.iter().all(is_local),
        "{published:#?}"
    );
}
