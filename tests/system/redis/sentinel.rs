//! Sentinel clients outlast the loss of their home. `--nocapture` shows how long each one takes.
//!
//! A driver gets the site's name and the ports of its sentinels, and has timeouts of 0.5 s. Until it
//! is killed, it takes a new lock and then prints the key `greeting`.

use std::process::Command;

use super::with_file;
use crate::support::python::web_python;
use crate::support::redis::{self, Client};
use crate::support::waiting::now;
use crate::support::{Process, Replica, TIMEOUT, eventually, timeouts, tools};

fn drivers() -> Option<[(&'static str, Command); 3]> {
    let php = tools::require_program("php", &["-r", "require 'Predis/Autoloader.php';"])?;
    let ruby = tools::require_program("/usr/bin/ruby", &["-e", "require 'redis'"])?;
    Some([
        ("redis-py", with_file(web_python()?, "sentinel.py")),
        ("Predis", with_file(php, "sentinel.php")),
        ("redis-rb", with_file(ruby, "sentinel.rb")),
    ])
}

fn rounds(driver: &Process) -> usize {
    driver.stdout().matches("hello\n").count()
}

fn assert_clients_outlast(fault: &str, inflict: fn(&mut Replica)) {
    let Some(drivers) = drivers() else {
        return;
    };
    timeouts::use_defaults();
    let mut cluster = redis::site(3, &[]);
    let home = redis::await_home(&cluster);
    Client::of(&cluster[home]).expect("SET greeting hello", "OK");
    cluster.await_convergence(TIMEOUT);
    // The home is also the first sentinel that each client asks.
    let ports = [0, 1, 2].map(|it| redis::endpoint(&cluster[(home + it) % 3]).address.port());
    let drivers = drivers.map(|(library, mut command)| {
        command.arg("east").args(ports.map(|it| it.to_string()));
        let driver = Process::spawn(command);
        driver.await_stdout_line("hello");
        (library, driver)
    });

    let home = redis::await_home(&cluster);
    let start = now();
    inflict(&mut cluster[home]);

    // A driver's next round may have got its lock before the fault.
    let mut waiting = Vec::from(drivers.map(|(library, it)| (library, rounds(&it) + 2, it)));
    eventually(2 * TIMEOUT, "all clients take locks again", || {
        for (library, ..) in waiting.extract_if(.., |(_, goal, it)| rounds(it) >= *goal) {
            println!(
                "{library} took a lock {:.1?} after {fault}",
                start.elapsed()
            );
        }
        waiting
            .first()
            .map_or(Ok(()), |(library, _, it)| Err((*library, it.stderr())))
    });
}

#[test]
fn clients_outlast_a_crash_of_the_home() {
    assert_clients_outlast("a crash", Replica::kill);
}

#[test]
fn clients_outlast_a_freeze_of_the_home() {
    assert_clients_outlast("a freeze", |home| home.freeze());
}
