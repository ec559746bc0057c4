//! The asyncio client, which needs the package h11 from `scripts/web-tools`.

use crate::support::client_cases::{Driver, real, run_program, scripted};
use crate::support::name_server::{Mode, NameServer};
use crate::support::python::{assert_passes, web_python};
use crate::support::{Cluster, run};

const ASYNCIO: Driver = Driver {
    library: "python",
    run: |mode, scripts| {
        let mut python = web_python().unwrap();
        python.arg("tests/driver_aio.py");
        run_program(python, mode, scripts)
    },
};

#[test]
fn the_asyncio_client_passes_the_shared_cases() {
    if web_python().is_some() {
        real::assert_all_pass(ASYNCIO);
    }
}

#[test]
fn the_asyncio_client_passes_the_scripted_cases() {
    if web_python().is_some() {
        scripted::assert_all_pass(ASYNCIO);
    }
}

#[test]
fn the_tests_of_the_asyncio_client_pass() {
    let Some(mut python) = web_python() else {
        return;
    };
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    let addresses = cluster.iter().map(|it| it.client_address().to_string());
    python.env("NODES", addresses.collect::<Vec<_>>().join(","));
    python.args([
        "-m", "unittest", "discover", "-s", "tests", "-p", "aio_*.py",
    ]);
    assert_passes(python);
}

#[test]
fn an_asyncio_program_exits_although_the_lookup_never_returns() {
    let Some((mut python, server)) = web_python().zip(NameServer::new(Mode::Silent)) else {
        return;
    };
    let call = "causet.aio.Session('node.test:1', 3).put('k', 1)";
    python.args([
        "-c",
        &format!("import asyncio, causet; asyncio.run({call})"),
    ]);
    let output = run(server.attach_command(python)).expect_code(1);
    let error = output.last_stderr_line();
    assert!(error.contains("the name lookup timed out"), "{output:?}");
    assert_eq!(server.lookups("node.test"), 1, "retries share a lookup");
}
