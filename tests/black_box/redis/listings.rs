//! The commands that use all keys of a database show one moment.

use std::thread;

use crate::support::redis::{self, Client};

#[test]
fn keys_and_dbsize_show_a_key_once_while_it_is_being_renamed() {
    let site = redis::site(1, &[]);
    let mut client = Client::of(&site[0]);
    client.fill("m", 10_000, 1);
    client.run_all(["SET a 1"]);
    thread::scope(|scope| {
        let lister = scope.spawn(|| {
            let mut client = Client::of(&site[0]);
            for _ in 0..20 {
                assert_eq!(client.call("KEYS [az]").items().len(), 1);
                client.expect_all(&[("DBSIZE", "10001"); 20]);
                let queued = client.pipeline(["MULTI", "GET m1", "KEYS [az]", "EXEC"]);
                assert_eq!(queued[3].items()[1].items().len(), 1);
                let scripted = client.eval("return #redis.call('KEYS', '[az]')", "0");
                assert_eq!(scripted.number(), Some(1));
            }
        });
        while !lister.is_finished() {
            client.run_all(["RENAME a z", "RENAME z a"]);
        }
    });
}
