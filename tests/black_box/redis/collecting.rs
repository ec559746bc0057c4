//! One site collects the counts or elements that both sites write, and loses none.

use std::thread;

use super::story::{EAST, Story, WEST};
use crate::support::redis::{Client, Reply, TwoSites};
use crate::support::timeouts;

/// A write, the commands that collect it, and a read. `*` stands for the key.
type Pattern = (&'static str, &'static str, &'static str);

const INCR: &str = "INCRBY * 1";
const HINCRBY: &str = "HINCRBY * f 1";
const RPUSH: &str = "RPUSH * 1";
const LRANGE: &str = "LRANGE * 0 -1";

const PATTERNS: [Pattern; 22] = [
    (INCR, "GETDEL *", "GET *"),
    (INCR, "GETSET * 0", "GET *"),
    (INCR, "SET * 0 GET", "GET *"),
    (INCR, "MULTI; GET *; DEL *; EXEC", "GET *"),
    (INCR, "MULTI; GET *; SET * 0; EXEC", "GET *"),
    (INCR, "RENAME * old*; GETDEL old*", "GET *"),
    ("INCRBYFLOAT * 1", "GETDEL *", "GET *"),
    (HINCRBY, "MULTI; HGET * f; DEL *; EXEC", "HGET * f"),
    (HINCRBY, "MULTI; HGET * f; HDEL * f; EXEC", "HGET * f"),
    (HINCRBY, "MULTI; HGET * f; HSET * f 0; EXEC", "HGET * f"),
    (HINCRBY, "RENAME * old*; HGET old* f", "HGET * f"),
    (
        HINCRBY,
        "EVAL return({redis.call('HGET',KEYS[1],'f'),redis.call('UNLINK',KEYS[1])}) 1 *",
        "HGET * f",
    ),
    (
        "ZINCRBY * 1 a",
        "MULTI; ZSCORE * a; DEL *; EXEC",
        "ZSCORE * a",
    ),
    (
        "ZINCRBY * 1 a",
        "RENAME * old*; ZSCORE old* a",
        "ZSCORE * a",
    ),
    (RPUSH, "MULTI; LRANGE * 0 -1; DEL *; EXEC", LRANGE),
    (RPUSH, "RENAME * old*; LRANGE old* 0 -1", LRANGE),
    (INCR, "MULTI; GET *; MSET * 0; EXEC", "GET *"),
    (
        INCR,
        "MULTI; COPY * old*; DEL *; EXEC; GETDEL old*",
        "GET *",
    ),
    (INCR, "MULTI; GETEX *; DEL *; EXEC", "GET *"),
    (INCR, "MULTI; GET *; PEXPIREAT * 1; EXEC", "GET *"),
    (RPUSH, "MULTI; LRANGE * 0 -1; EXPIRE * 0; EXEC", LRANGE),
    (
        "ZINCRBY * 1 a",
        "MULTI; ZSCORE * a; ZUNIONSTORE * 1 * WEIGHTS 0; EXEC",
        "ZSCORE * a",
    ),
];

/// Returns the sum of the numbers in the reply's strings.
fn amount(reply: &Reply) -> i64 {
    match reply {
        Reply::Scalar(b'$', text) => str::from_utf8(text).unwrap().parse().unwrap(),
        Reply::Aggregate(_, items) => items.iter().map(amount).sum(),
        _ => 0,
    }
}

/// Runs `commands` on the key with this number, and returns the amount that they have read.
fn take(client: &mut Client, commands: &str, number: usize) -> i64 {
    let commands = commands.replace('*', &format!("k{number}"));
    let replies = client.pipeline(commands.split("; "));
    match replies.iter().find(|it| it.code().is_some()) {
        Some(error) if error.to_string().ends_with("no such key") => 0,
        Some(error) => panic!("{commands}: {error}"),
        None => replies.iter().map(amount).sum(),
    }
}

#[test]
fn a_collection_in_a_cut_leaves_what_the_other_site_adds() {
    let mut story = Story::in_database(0);
    let patterns = || PATTERNS.into_iter().enumerate();
    let write_in_west = |story: &mut Story, times| {
        for (number, (write, ..)) in patterns().flat_map(|it| vec![it; times]) {
            take(&mut story.clients[WEST], write, number);
        }
    };
    write_in_west(&mut story, 2);
    story.cut();
    write_in_west(&mut story, 1);
    for (number, (_, collect, _)) in patterns() {
        assert_eq!(
            take(&mut story.clients[EAST], collect, number),
            2,
            "{collect}"
        );
    }
    write_in_west(&mut story, 4);
    story.heal();
    for (number, (_, collect, read)) in patterns() {
        assert_eq!(take(&mut story.clients[WEST], read, number), 5, "{collect}");
        assert_eq!(
            take(&mut story.clients[EAST], collect, number),
            5,
            "{collect}"
        );
    }
    story.settle();
    for (number, (_, collect, read)) in patterns() {
        assert_eq!(take(&mut story.clients[WEST], read, number), 0, "{collect}");
    }
    story.expect("EXISTS k0 k3 k5 k7 k8 k12 k14 k15", "0");
}

#[test]
fn each_write_is_collected_once_while_the_other_site_goes_on_writing() {
    const WRITES: i64 = 300;
    let mut story = Story::in_database(0);
    let mut sums = [0; PATTERNS.len()];
    let mut collect_all = |client: &mut Client| {
        for (number, (_, collect, _)) in PATTERNS.into_iter().enumerate() {
            sums[number] += take(client, collect, number);
        }
    };
    let [east, west] = &mut story.clients;
    thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for _ in 0..WRITES {
                let writes = PATTERNS.iter().enumerate();
                west.run_all(writes.map(|(at, it)| it.0.replace('*', &format!("k{at}"))));
            }
        });
        while !writer.is_finished() {
            collect_all(east);
        }
    });
    story.settle();
    collect_all(&mut story.clients[EAST]);
    assert_eq!(sums, [WRITES; PATTERNS.len()]);
}

#[test]
fn a_key_that_was_set_renamed_or_watched_is_collected_in_the_same_way() {
    Story::in_database(0)
        .east("SET n 10; SET m 10; HSET new f 10 g 10; RENAME new h; HINCRBY w f 10")
        .cut()
        .west("INCR n; INCR m; HINCRBY h f 1; HINCRBY w f 1; INCR absent")
        .east("GETDEL n; GETSET m 100; MULTI; HGETALL h; DEL h; GET absent; DEL absent; EXEC")
        .east("WATCH w; HGETALL w; MULTI; DEL w; EXEC")
        .heal()
        .expect("MGET n m absent", "[1 101 1]")
        .expect("HGETALL h", "[f 1]")
        .expect("HGETALL w", "[f 1]")
        .east("DEL n m h w absent")
        .await_bytes(0..1);
}

#[test]
fn counts_and_elements_with_a_ttl_are_collected_too_and_the_rest_keeps_that_ttl() {
    Story::in_database(0)
        .west("INCR n; HINCRBY h f 1; RPUSH l a; EXPIRE n 1000; EXPIRE h 1000; EXPIRE l 1000")
        .cut()
        .west("INCRBY n 2; HINCRBY h f 2; RPUSH l b")
        .east("RENAME n old-n; RENAME h old-h; RENAME l old-l")
        .heal()
        .expect("MGET old-n n", "[1 2]")
        .expect("HGETALL old-h", "[f 1]")
        .expect("HGETALL h", "[f 2]")
        .expect("LRANGE old-l 0 -1", "[a]")
        .expect("LRANGE l 0 -1", "[b]")
        .expect_ttl("n", 1000)
        .expect_ttl("h", 1000)
        .expect_ttl("l", 1000);
}

#[test]
fn a_counter_with_a_ttl_is_reset_to_zero_without_losing_increments() {
    let mut story = Story::in_database(0);
    story
        .west("INCR a; INCR b; INCR c; EXPIRE a 1000; EXPIRE b 1000; EXPIRE c 1000")
        .west("SETEX d 1000 0; INCR d; SETEX e 1000 0; INCR e");
    for _ in 0..2 {
        story
            .cut()
            .west("INCRBY a 2; INCRBY b 2; INCRBY c 2; INCRBY d 2; INCRBY e 2")
            .east("GETSET a 0; SET b 0 GET KEEPTTL; MULTI; GET c; SETEX c 2000 0; EXEC")
            .east("SET d 0 GET EX 2000; GETDEL e")
            .heal()
            .expect("MGET a b c d e", "[2 2 2 2 2]")
            .expect("TTL a", "-1")
            .expect_ttl("b", 1000)
            .expect_ttl("c", 2000)
            .expect_ttl("e", 1000);
    }
    story.east("DEL a b c d e").await_bytes(0..1);
}

#[test]
fn a_counter_is_collected_beside_sessions_and_before_its_first_increment() {
    timeouts::detect_silence();
    let sites = TwoSites::with_settings(&[("redis-sessions", "redis/0/evictable")]);
    Story::at(sites, 0)
        .west("INCR evictable; EXPIRE evictable 1000; SETEX new 1000 0")
        .cut()
        .west("INCRBY evictable 2; INCRBY new 2")
        .east("SET evictable 0 GET EX 1000; GETSET new 0")
        .heal()
        .expect("MGET evictable new", "[2 2]");
}

#[test]
fn an_integer_session_that_is_read_and_saved_stays_logged_out() {
    Story::in_database(0)
        .east("SETEX a 1000 1; SETEX b 1000 1")
        .cut()
        .east("DEL a b")
        .west("SET a 2 GET EX 1000; MULTI; GET b; SET b 2 KEEPTTL; EXEC")
        .heal()
        .expect("EXISTS a b", "0");
}

#[test]
fn a_key_that_may_be_a_session_or_an_unread_key_is_deleted_whole() {
    Story::in_database(0)
        .east("HSET session user ada; EXPIRE session 1000; SETEX window 1000 1")
        .east("HSET unread user ada")
        .cut()
        .west("HSET session cart 1; INCR window; HSET unread cart 1")
        .east("MULTI; HGETALL session; EXISTS unread; DEL session unread; EXEC; GETDEL window")
        .heal()
        .expect("EXISTS session window unread", "0");
}

#[test]
fn a_key_beyond_one_patch_is_collected_in_several() {
    let push = format!("RPUSH big{}", " x".repeat(12_000));
    Story::in_database(0)
        .east(&push)
        .cut()
        .west("RPUSH big late")
        .east("RENAME big old")
        .heal()
        .expect("LLEN old", "12000")
        .expect("LRANGE big 0 -1", "[late]");
}
