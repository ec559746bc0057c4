//! The size of a key does not grow with the number of its patches. These tests are here because
//! this target links the optimized library.

use std::sync::Arc;

use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::request::{ClientWrite, Expire};
use causet::core::store::Store;
use causet::core::write::{Content, Value, Version, Write};

use crate::testing::{increment, patch_write, text_at, write_for, write_id};

fn assert_flat_after_touches(count: u64) {
    let key = Key::new("session").unwrap();
    let mut store = Store::default();
    let session = Value::new(r#"{"user":7}"#).unwrap();
    let version = Version {
        id: write_id(1, 1),
        deps: Arc::default(),
        content: Content::Expiring(session, Timestamp::from_ms(100)),
    };
    store.apply(Write {
        key: key.clone(),
        version: Arc::new(version),
    });
    let request = ClientWrite::touch(key, Expire::After(100));
    let touch = |store: &mut Store, ms| {
        let write = write_for(store, &request, write_id(2, ms), Timestamp::from_ms(ms));
        store.apply(write.unwrap());
    };
    touch(&mut store, 2);
    let first = store.summary();
    for ms in 3..=count + 1 {
        touch(&mut store, ms);
    }
    assert_eq!(store.summary(), first);
}

fn assert_flat_after_increments(count: u64) {
    let key = Key::new("counter").unwrap();
    let mut store = Store::default();
    let patch = increment(1);
    let add = |store: &mut Store, ms| {
        let write = patch_write(store, &key, &patch, write_id(1, ms), None);
        store.apply(write.unwrap());
    };
    add(&mut store, 1);
    let first = store.summary().bytes;
    for ms in 2..=count {
        add(&mut store, ms);
    }
    assert_eq!(text_at(&store, &key, 0), count.to_string());
    assert_eq!(store.summary().bytes, first);
}

#[test]
fn a_thousand_touches_leave_the_size_of_a_session_flat() {
    assert_flat_after_touches(1_000);
}

#[test]
fn a_thousand_increments_leave_the_size_of_a_key_flat() {
    assert_flat_after_increments(1_000);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_million_touches_leave_the_size_of_a_session_flat() {
        assert_flat_after_touches(1_000_000);
    }

    #[test]
    #[ignore = "second tier"]
    fn a_million_increments_leave_the_size_of_a_key_flat() {
        assert_flat_after_increments(1_000_000);
    }
}
