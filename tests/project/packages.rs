//! The crates and the clients can be packaged. `scripts/package-check` also installs them.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];

/// Runs `cargo package` without building anything, and returns its standard output.
fn package(arguments: &[&str]) -> String {
    let target = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["package", "--no-verify", "--allow-dirty", "--locked"]);
    cargo.args(arguments).current_dir(ROOT);
    let output = cargo
        .arg("--target-dir")
        .arg(target.path())
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_workspace_can_be_packaged() {
    package(&["--package=causet", "--package=causet-client", "--offline"]);
}

#[test]
fn each_crate_has_its_sources_its_readme_and_its_licences_and_nothing_else() {
    for name in ["causet", "causet-client"] {
        let list = package(&["--list", "--offline", "--package", name]);
        assert!(list.contains("src/lib.rs\n"), "{list}");
        let is_code = |file: &&str| {
            ["src/", "clients/js/causet.js", "Cargo.", ".cargo_vcs"]
                .iter()
                .any(|it| file.starts_with(it))
        };
        let others: Vec<&str> = list.lines().filter(|file| !is_code(file)).collect();
        assert_eq!(others, [LICENCES[0], LICENCES[1], "README.md"], "{name}");
    }
}

/// A package can include only files below its own directory, so each client has copies.
#[test]
fn the_clients_have_the_project_s_licences() {
    for client in ["clients/rust", "clients/python", "clients/js"] {
        for licence in LICENCES {
            let read = |directory| fs::read(Path::new(ROOT).join(directory).join(licence)).ok();
            assert!(read(client) == read("."), "{client}/{licence} differs");
        }
    }
}

#[test]
fn the_javascript_package_has_the_project_s_version_and_no_dependencies() {
    let text = include_str!("../../clients/js/package.json");
    let manifest: serde_json::Value = serde_json::from_str(text).unwrap();
    assert_eq!(manifest["version"], env!("CARGO_PKG_VERSION"));
    assert!(!text.to_lowercase().contains("dependencies"), "{text}");
}
