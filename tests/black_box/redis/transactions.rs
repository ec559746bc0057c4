//! A transaction runs at one time, and never without its WATCH.

use std::iter::repeat_n;

use super::name_in;
use crate::support::redis::{self, Client, DATABASES};
use crate::support::{TIMEOUT, slots, until};

#[test]
fn a_refused_watch_fails_the_next_transaction_unless_the_client_takes_it_back() {
    let node = redis::node(&[("key-max-chars", "100")]).start();
    let mut client = Client::of(&node);
    let long_key = "k".repeat(2_000);
    let mut last_reply = |commands: &str| client.pipeline(commands.split(';')).pop().unwrap();
    for between in ["GET n;MULTI", "EXEC;MULTI", "MULTI;UNWATCH"] {
        let reply = last_reply(&format!("WATCH {long_key};{between};INCR n;EXEC"));
        assert_eq!(reply.code(), Some("EXECABORT"), "{between}");
    }
    for (end, count) in ["UNWATCH", "MULTI;DISCARD", "MULTI;EXEC", "RESET"]
        .iter()
        .zip(1..)
    {
        let reply = last_reply(&format!("WATCH {long_key};{end};MULTI;INCR n;EXEC"));
        assert_eq!(reply.items()[0].number(), Some(count), "{end}");
    }
}

#[test]
fn no_key_expires_within_a_transaction_at_any_shard() {
    slots::HEAVY.take_slot();
    let cluster = redis::sharded(DATABASES);
    let mut client = Client::of(&cluster[0]).select(2);
    for shard in ["s0", "s1"] {
        let [counter, text, hash] = ["n", "t", "h"].map(|stem| name_in(&cluster[0], shard, stem));
        let first = format!(
            "MULTI;SET {counter} 0 PX 1 NX;SET {text} 5 PX 1;HSET {hash} a 1;PEXPIRE {hash} 1"
        );
        let last = format!(
            "INCR {counter};INCR {text};HSET {hash} b 2;PTTL {counter};MGET {counter} {text};\
             HLEN {hash};DBSIZE;PERSIST {text};EXEC"
        );
        let delay = repeat_n("MGET a b c d", 1_000);
        let replies = client.pipeline(first.split(';').chain(delay).chain(last.split(';')));
        let results = replies.last().unwrap().items()[1_004..]
            .iter()
            .map(ToString::to_string);
        assert_eq!(results.collect::<Vec<_>>().join(" "), "1 6 1 1 [1 6] 2 3 1");

        until(TIMEOUT, "only the persisted key is left", || {
            client.call("KEYS *").items().len() == 1
        });
        cluster.await_convergence(TIMEOUT);
        Client::of(&cluster[3])
            .select(2)
            .expect(&format!("GET {text}"), "6");
        client.expect(&format!("DEL {text}"), "1");
    }
}

#[test]
fn keepttl_and_rename_move_no_deadline() {
    let cluster = redis::sharded(DATABASES);
    for database in [0, 1] {
        let mut client = Client::of(&cluster[0]).select(database);
        client.run_all(["MULTI", "SETEX control 900 0", "SETEX k0 900 0", "EXEC"]);
        for round in 0..100 {
            let value = ["1", "same", "same", "other"][round % 4];
            client.expect(&format!("SET k{round} {value} KEEPTTL"), "OK");
            client.expect(&format!("RENAME k{round} k{}", round + 1), "OK");
        }
        let replies = client.pipeline(["MULTI", "PTTL control", "PTTL k100", "EXEC"]);
        assert_eq!(replies[3].items()[0], replies[3].items()[1]);
    }
}
