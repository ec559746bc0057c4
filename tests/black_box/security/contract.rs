//! The HTTP contract holds with a secret, TLS and tokens switched on.

use std::env;
use std::process::Command;

use crate::support::replica::WORKERS_ONLY;
use crate::support::{Process, Replica, TIMEOUT, secured_mode, slots};

/// The modules that the second tier repeats with security. The others take
/// minutes; `docs/internals/testing.md` has the command for all of them.
const CORE_MODULES: &str = "api::bodies api::causality api::conditional_writes api::connections \
                            api::errors api::keys api::lists api::patches::values api::results \
                            api::shards api::values api::watch::events api::write_concern \
                            operations::membership";

const GUARD: &str = "replicas_demand_tls_and_a_token_exactly_in_secured_mode";

#[test]
fn the_results_of_the_contract_hold_with_everything_switched_on() {
    repeat_with_security("api::results");
}

fn repeat_with_security(modules: &str) {
    slots::HEAVY.take_slot();
    let modules = modules.split(' ');
    let mut filters: Vec<_> = modules.map(|it| format!("{it}::")).collect();
    filters.push(GUARD.to_owned());
    let mut command = Command::new(env::current_exe().unwrap());
    command.env(secured_mode::VARIABLE, "1");
    // Most tests open so few connections that the actors' thread would serve them all.
    command.env(WORKERS_ONLY, "1");
    // The new process has its own slots, so it must leave room for the tests of this one.
    command.arg("--test-threads=3").args(&filters);
    let finished = Process::spawn(command).finish_within(20 * TIMEOUT);
    let report = finished.expect_code(0).stdout;
    for filter in filters {
        assert!(report.contains(&filter), "no test matches {filter}");
    }
}

/// Without this test, a mode that secures nothing would pass.
#[test]
fn replicas_demand_tls_and_a_token_exactly_in_secured_mode() {
    let replica = Replica::start();
    let statuses = [
        replica.endpoint(),
        replica.endpoint().without_token(),
        replica.endpoint().without_tls(),
    ]
    .map(|client| client.fetch("/view").status);
    let is_secured = env::var("CAUSET_TEST_SECURE").is_ok_and(|it| it == "1");
    let expected = if is_secured {
        [200, 401, 403]
    } else {
        [200; 3]
    };
    assert_eq!(statuses, expected);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn the_core_of_the_contract_holds_with_everything_switched_on() {
        repeat_with_security(CORE_MODULES);
    }
}
