//! The shared cases, with each library. The asyncio client runs them among the system tests.

use super::rust_driver;
use crate::support::client_cases::{Driver, real, run_program, scripted};
use crate::support::javascript::node_js;
use crate::support::python::python;

const RUST: Driver = Driver {
    library: "rust",
    run: rust_driver::run_all,
};

const PYTHON: Driver = Driver {
    library: "python",
    run: |mode, scripts| {
        let mut python = python().unwrap();
        python.arg("tests/driver.py");
        run_program(python, mode, scripts)
    },
};

const JAVASCRIPT: Driver = Driver {
    library: "javascript",
    run: |mode, scripts| {
        let mut node = node_js().unwrap();
        node.arg("tests/driver.js");
        run_program(node, mode, scripts)
    },
};

/// Returns the driver of each library that this machine can run.
pub(super) fn drivers() -> Vec<Driver> {
    let mut drivers = vec![RUST];
    drivers.extend(python().map(|_| PYTHON));
    drivers.extend(node_js().map(|_| JAVASCRIPT));
    drivers
}

#[test]
fn the_rust_client_passes_the_shared_cases() {
    real::assert_all_pass(RUST);
}

#[test]
fn the_rust_client_passes_the_scripted_cases() {
    scripted::assert_all_pass(RUST);
}

#[test]
fn the_python_client_passes_the_shared_cases() {
    if python().is_some() {
        real::assert_all_pass(PYTHON);
    }
}

#[test]
fn the_python_client_passes_the_scripted_cases() {
    if python().is_some() {
        scripted::assert_all_pass(PYTHON);
    }
}

#[test]
fn the_javascript_client_passes_the_shared_cases() {
    if node_js().is_some() {
        real::assert_all_pass(JAVASCRIPT);
    }
}

#[test]
fn the_javascript_client_passes_the_scripted_cases() {
    if node_js().is_some() {
        scripted::assert_all_pass(JAVASCRIPT);
    }
}
