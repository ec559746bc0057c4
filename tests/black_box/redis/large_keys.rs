//! Collections that exceed one page, one patch or one request.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Barrier;
use std::thread;

use super::name_in;
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client, Reply, incompressible};
use crate::support::{TIMEOUT, slots, until};

/// The commands for one type. In `part` and `scanned`, `#` stands for the number of a part.
struct Collection {
    add: &'static str,
    remove: &'static str,
    count: &'static str,
    scan: &'static str,
    part: &'static str,
    scanned: &'static str,
}

const HASH: Collection = Collection {
    add: "HSET",
    remove: "HDEL",
    count: "HLEN",
    scan: "HSCAN",
    part: "p# v#",
    scanned: "p# v#",
};

const COLLECTIONS: [Collection; 3] = [
    HASH,
    Collection {
        add: "SADD",
        remove: "SREM",
        count: "SCARD",
        scan: "SSCAN",
        part: "p#",
        scanned: "p#",
    },
    Collection {
        add: "ZADD",
        remove: "ZREM",
        count: "ZCARD",
        scan: "ZSCAN",
        part: "# p#",
        scanned: "p# #",
    },
];

fn numbered(template: &str, numbers: Range<usize>) -> Vec<String> {
    numbers
        .map(|it| template.replace('#', &it.to_string()))
        .collect()
}

impl Collection {
    fn addition(&self, key: &str, numbers: Range<usize>) -> String {
        format!(
            "{} {key} {}",
            self.add,
            numbered(self.part, numbers).join(" ")
        )
    }

    fn removal(&self, key: &str, numbers: Range<usize>) -> String {
        format!(
            "{} {key} {}",
            self.remove,
            numbered("p#", numbers).join(" ")
        )
    }

    /// Returns the parts of a whole scan. Calls `between` with each page but the last.
    fn scan_all(
        &self,
        client: &mut Client,
        key: &str,
        count: usize,
        mut between: impl FnMut(&mut Client, &[String]),
    ) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        let mut cursor = "0".to_owned();
        loop {
            let reply = client.call(&format!("{} {key} {cursor} COUNT {count}", self.scan));
            let words: Vec<_> = reply.items()[1]
                .items()
                .iter()
                .map(Reply::to_string)
                .collect();
            let parts = words.chunks(self.scanned.split(' ').count());
            let page: Vec<_> = parts.map(|it| it.join(" ")).collect();
            found.extend(page.iter().cloned());
            cursor = reply.items()[0].to_string();
            if cursor == "0" {
                return found;
            }
            between(client, &page);
        }
    }

    fn parts(&self, numbers: Range<usize>) -> BTreeSet<String> {
        numbered(self.scanned, numbers).into_iter().collect()
    }

    #[track_caller]
    fn expect_parts(&self, client: &mut Client, key: &str, numbers: Range<usize>) {
        client.expect(&format!("{} {key}", self.count), &numbers.len().to_string());
        let found = self.scan_all(client, key, 1_000, |_, _| {});
        assert_eq!(
            found.symmetric_difference(&self.parts(numbers)).next(),
            None,
            "{key}"
        );
    }
}

#[test]
fn a_scan_returns_every_part_that_stays_while_others_come_and_go() {
    let cluster = redis::sharded(&[]);
    let mut client = Client::of(&cluster[0]).select(2);
    for shard in ["s0", "s1"] {
        for kind in COLLECTIONS {
            let key = name_in(&cluster[0], shard, kind.add);
            client.expect(&kind.addition(&key, 0..1_500), "1500");
            let mut changed = 0;
            let found = kind.scan_all(&mut client, &key, 100, |client, _| {
                client.expect(&kind.removal(&key, changed..changed + 20), "20");
                client.expect(&kind.addition(&key, 1_500 + changed..1_520 + changed), "20");
                changed += 20;
            });
            assert!(changed >= 100, "{key} has too few pages");
            assert_eq!(kind.parts(changed..1_500).difference(&found).next(), None);
            assert!(found.is_subset(&kind.parts(0..1_500 + changed)));
        }
    }
}

/// Symfony invalidates a cache tag in this way.
#[test]
fn a_scan_that_removes_each_page_misses_no_part() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    for kind in COLLECTIONS {
        client.run_all(["DEL k", &kind.addition("k", 0..1_000)]);
        let found = kind.scan_all(&mut client, "k", 100, |client, page| {
            let names = page.iter().map(|it| it.split(' ').next().unwrap());
            client.run_all(names.map(|it| format!("{} k {it}", kind.remove)));
        });
        assert_eq!(found, kind.parts(0..1_000));
    }
}

#[test]
fn a_scan_returns_a_small_key_at_once() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    for kind in COLLECTIONS {
        client.run_all(["DEL k", &kind.addition("k", 0..512)]);
        let found = kind.scan_all(&mut client, "k", 1, |_, _| panic!("a second page"));
        assert_eq!(found, kind.parts(0..512));
    }
}

#[test]
fn one_command_changes_more_parts_than_a_patch_holds() {
    slots::HEAVY.take_slot();
    let cluster = redis::sharded(&[]);
    let mut client = Client::of(&cluster[0]).select(2);
    for kind in COLLECTIONS {
        let key = name_in(&cluster[0], "s1", kind.add);
        client.run_all([kind.addition(&key, 0..100), format!("EXPIRE {key} 1000")]);
        let repeated = kind.part.replace('#', "200");
        client.expect(
            &format!("{} {repeated}", kind.addition(&key, 0..10_500)),
            "10400",
        );
        client.expect(&format!("{} p200", kind.removal(&key, 50..11_000)), "10450");
        kind.expect_parts(&mut client, &key, 0..50);
        client.expect_ttl(&key, 1_000);
    }
    let addition = format!("ZADD z {}", numbered("# p#", 0..10_500).join(" "));
    client.expect(&format!("{addition} nan last"), "-ERR");
    client.expect(&addition, "10500");
    client.expect("ZREMRANGEBYSCORE z (0 (10499", "10498");
    client.expect("ZRANGE z 0 -1", "[p0 p10499]");
}

#[test]
fn rename_moves_a_key_beyond_one_request_with_its_ttl_and_leaves_nothing_of_the_target() {
    slots::HEAVY.take_slot();
    let cluster = redis::sharded(&[("body-max-bytes", "20000")]);
    let mut client = Client::of(&cluster[0]).select(2);
    for kind in COLLECTIONS {
        let [near, far] = ["s0", "s1"].map(|it| name_in(&cluster[0], it, kind.add));
        client.run_all((0..6).map(|it| kind.addition(&near, 500 * it..500 * (it + 1))));
        client.run_all([
            kind.addition(&far, 5_000..5_010),
            format!("EXPIRE {far} 5000"),
            format!("EXPIRE {near} 2000"),
            format!("RENAME {near} {far}"),
        ]);
        client.expect(&format!("EXISTS {near}"), "0");
        kind.expect_parts(&mut client, &far, 0..3_000);
        client.expect_ttl(&far, 2_000);

        client.run_all([
            format!("PERSIST {far}"),
            format!("SETEX {near} 1000 text"),
            format!("RENAME {far} {near}"),
        ]);
        kind.expect_parts(&mut client, &near, 0..3_000);
        client.expect(&format!("TTL {near}"), "-1");
    }
}

#[test]
fn a_rename_without_room_for_its_copy_leaves_both_keys() {
    let cluster = redis::sharded(&[("store-max-bytes", "1500000"), ("body-max-bytes", "20000")]);
    let mut client = Client::of(&cluster[0]).select(2);
    let [source, target] = ["source", "target"].map(|it| name_in(&cluster[0], "s1", it));
    for kind in COLLECTIONS {
        client.expect(&kind.addition(&target, 0..10), "10");
        let mut count = 0;
        while client.call(&format!("MEMORY USAGE {source}")).number() < Some(900_000) {
            client.expect(&kind.addition(&source, count..count + 500), "500");
            count += 500;
        }
        client.expect(&format!("RENAME {source} {target}"), "-OOM");
        kind.expect_parts(&mut client, &target, 0..10);
        kind.expect_parts(&mut client, &source, 0..count);
        client.expect(&format!("RENAME {target} {source}"), "OK");
        kind.expect_parts(&mut client, &source, 0..10);
        client.expect(&format!("DEL {source}"), "1");
    }
}

#[test]
fn a_cache_keeps_no_fragment_of_a_command_that_exceeds_it() {
    let node = redis::node(&[
        ("store-max-bytes", "1500000"),
        ("body-max-bytes", "20000"),
        ("evict", "redis/0/"),
    ])
    .start();
    let mut client = Client::of(&node);
    for kind in COLLECTIONS {
        client.expect(&kind.addition("whole", 0..45_000), "45000");
        client.expect("EXISTS whole", "0");
        let mut count = 0;
        while client.call("MEMORY USAGE source").number() < Some(800_000) {
            client.expect(&kind.addition("source", count..count + 500), "500");
            count += 500;
        }
        client.expect("RENAME source target", "-OOM");
        kind.expect_parts(&mut client, "source", 0..count);
        client.expect("DEL source target", "1");
    }
}

#[test]
fn overlapping_renames_through_one_owner_leave_exactly_one_source() {
    slots::HEAVY.take_slot();
    let mut cluster = redis::sharded(&[("body-max-bytes", "20000")]);
    cluster[3].kill();
    for node in cluster.iter().take(3) {
        until(TIMEOUT, "the second owner has left the view", || {
            node.fetch("/shard/members/s1").json()["shard-members"]
                .as_array()
                .unwrap()
                .len()
                == 1
        });
    }
    for kind in &COLLECTIONS {
        let target = &name_in(&cluster[0], "s1", kind.count);
        let start = &Barrier::new(3);
        thread::scope(|scope| {
            for (index, node) in cluster.iter().take(3).enumerate() {
                let mut client = Client::of(node).select(2);
                let source = format!("{}{index}", kind.add);
                client.expect(
                    &kind.addition(&source, 5_000 * index..5_000 * (index + 1)),
                    "5000",
                );
                scope.spawn(move || {
                    start.wait();
                    client.expect(&format!("RENAME {source} {target}"), "OK");
                });
            }
        });
        let mut client = Client::of(&cluster[0]).select(2);
        let mut removed = [0, 5_000, 10_000].map(|it| {
            client
                .call(&kind.removal(target, it..it + 5_000))
                .number()
                .unwrap()
        });
        removed.sort_unstable();
        assert_eq!(removed, [0, 0, 5_000]);
    }
}

#[test]
fn intersections_and_differences_of_large_sets_have_the_right_members() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    let [_, set, _] = COLLECTIONS;
    client.run_all([
        set.addition("low", 0..2_500),
        set.addition("high", 1_200..5_000),
        set.addition("few", 2_498..2_503),
        "SET text v".to_owned(),
    ]);
    for (command, numbers) in [
        ("SINTER high low", 1_200..2_500),
        ("SINTER low few high", 2_498..2_500),
        ("SINTER low low", 0..2_500),
        ("SINTER low absent", 0..0),
        ("SDIFF few low", 2_500..2_503),
        ("SDIFF high absent low few", 2_503..5_000),
        ("SDIFF absent low", 0..0),
    ] {
        let members: Vec<_> = client
            .call(command)
            .items()
            .iter()
            .map(Reply::to_string)
            .collect();
        let mut expected = numbered("p#", numbers);
        expected.sort();
        assert_eq!(members, expected, "{command}");
    }
    client.expect("SINTER low absent text", "-WRONGTYPE");
}

#[test]
fn a_large_object_from_http_is_changed_and_scanned_by_field() {
    let node = redis::node(&[]).start();
    let fields = numbered(r#""p#":"v#""#, 0..2_000).join(",");
    node.create("redis%2F0%2Fk", &format!("{{{fields}}}"));
    let mut client = Client::of(&node);
    HASH.expect_parts(&mut client, "k", 0..2_000);
    client.expect(&HASH.addition("k", 1_900..2_100), "100");
    client.expect(&HASH.removal("k", 0..300), "300");
    HASH.expect_parts(&mut client, "k", 300..2_100);
}

#[test]
fn a_scan_of_a_small_sorted_set_has_the_order_of_its_scores() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    client.run_all((0..128).map(|it| format!("ZADD ranks {} m{it}", (200 - it) / 2)));
    let ranked = client.call("ZRANGE ranks 0 -1 WITHSCORES");
    client.expect("ZSCAN ranks 0 COUNT 5", &format!("[0 {ranked}]"));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_hash_beyond_8_mib_is_replicated_read_whole_exported_and_imported() {
        slots::HEAVY.take_slot();
        let cluster = redis::sharded(&[]);
        let mut client = Client::of(&cluster[0]).select(2);
        let key = name_in(&cluster[0], "s1", "k");
        let value = incompressible(10_000);
        client.run_all((0..1_000).map(|it| format!("HSET {key} p{it} {value}")));
        client.expect(&format!("EXPIRE {key} 1000"), "1");
        cluster.await_convergence(TIMEOUT);

        let dir = temp_dir();
        let file = path_in(&dir, "export.jsonl");
        cluster[0]
            .cli(&["export", "--output", &file])
            .expect_code(0);
        let restored = redis::node(&[]).start();
        restored.cli(&["import", &file]).expect_code(0);
        for node in [&cluster[0], &restored] {
            let mut client = Client::of(node).select(2);
            let values = client.call(&format!("HVALS {key}"));
            assert_eq!(values.items().len(), 1_000);
            assert!(
                values
                    .items()
                    .iter()
                    .all(|it| it.bytes() == value.as_bytes())
            );
            client.expect_ttl(&key, 1_000);
            client.expect(&format!("DEL {key}"), "1");
            client.expect(&format!("HLEN {key}"), "0");
        }
    }
}
