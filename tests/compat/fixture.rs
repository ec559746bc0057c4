//! Reads the fixtures, and compares messages with them.

use std::fmt::Debug;
use std::fs;

use causet::core::wire;
use serde::Serialize;
use serde::de::DeserializeOwned;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/protocol-13");

pub(crate) fn read(file: &str) -> String {
    let path = format!("{DIRECTORY}/{file}");
    fs::read_to_string(&path).expect(&path)
}

/// Returns the messages in `NAME.hex`.
pub(crate) fn messages(name: &str) -> Vec<Vec<u8>> {
    let text = read(&format!("{name}.hex"));
    text.lines().map(|it| hex::decode(it).unwrap()).collect()
}

/// Asserts that the lines of `NAME.hex` decode to `messages`, and are their encodings.
#[track_caller]
pub(crate) fn assert_pinned<M: Debug + PartialEq>(
    name: &str,
    values: &[M],
    encode: impl Fn(&M) -> Vec<u8>,
    decode: impl Fn(&[u8]) -> M,
) {
    let released = messages(name);
    assert_eq!(released.len(), values.len(), "messages in {name}.hex");
    let changed: Vec<usize> = (0..values.len())
        .filter(|&index| encode(&values[index]) != released[index])
        .collect();
    if let Some(&first) = changed.first() {
        let lines: Vec<usize> = changed.iter().map(|index| index + 1).collect();
        panic!(
            "the lines {lines:?} of {name}.hex have changed; the first is {:?}\n\
             released: {}\n     now: {}",
            values[first],
            hex::encode(&released[first]),
            hex::encode(encode(&values[first])),
        );
    }
    for (bytes, message) in released.iter().zip(values) {
        assert_eq!(decode(bytes), *message, "{name}.hex");
    }
}

/// Compares the requests or responses of a call, or parts of messages, with `NAME.hex`.
#[track_caller]
pub(crate) fn assert_call<M>(name: &str, messages: &[M])
where
    M: Debug + PartialEq + Serialize + DeserializeOwned,
{
    assert_pinned(name, messages, wire::encode, |it| wire::decode(it).unwrap());
}
