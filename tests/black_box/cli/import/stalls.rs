//! An import whose replica stops responding.

use std::io::{self, Write};
use std::time::Duration;

use super::{assert_says, command};
use crate::support::{Process, Replica};

/// This test waits out the deadline of 35 s.
#[test]
fn an_import_into_a_frozen_replica_ends_in_an_error() {
    let replica = Replica::start();
    let (reader, mut writer) = io::pipe().unwrap();
    let mut command = command(&replica, &[]);
    command.stdin(reader);
    let import = Process::spawn(command);
    // These lines exceed the pipe's buffer, so the write returns only after the import has found
    // the replica alive and begun to read.
    writer.write_all(&vec![b'\n'; 1 << 20]).unwrap();
    replica.freeze();
    writer.write_all(br#"{"key":"k","value":1}"#).unwrap();
    drop(writer);
    let output = import
        .finish_within(Duration::from_secs(120))
        .expect_code(1);
    assert_says(
        &output,
        &format!("no response from {}", replica.client_address()),
    );
    assert_says(&output, "import again");
}
