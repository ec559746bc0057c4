//! The rules for writes (ADR 42): each test makes concurrent writes at two sites, in a cut.

use super::story::{EAST, Story, WEST};

/// Runs `before` in the east, and `during` in a cut. Both sites must then give the replies `after`.
#[track_caller]
fn check(database: u8, before: &[&str], during: &[(usize, &str)], after: &[(&str, &str)]) {
    let mut story = Story::in_database(database);
    for command in before {
        story.east(command);
    }
    story.cut();
    for (site, command) in during {
        story.run(*site, command);
    }
    story.heal();
    for (command, reply) in after {
        story.expect(command, reply);
    }
}

#[test]
fn a_delete_ends_an_earlier_write_that_its_site_lacks() {
    let during = [
        (WEST, "MSET a old b old c old d old"),
        (EAST, "DEL a"),
        (EAST, "UNLINK b c"),
        (EAST, "EXPIRE d 0"),
    ];
    check(1, &[], &during, &[("MGET a b c d", "[nil nil nil nil]")]);
}

#[test]
fn saving_the_same_bytes_extends_a_session_and_undoes_no_change() {
    let during = [(EAST, "SET s cart EX 500"), (WEST, "SET s empty EX 9000")];
    check(
        0,
        &["SET s empty EX 500"],
        &during,
        &[("GET s", "cart"), ("EXPIRE s 8000 GT", "0")],
    );
}

#[test]
fn a_logout_holds_against_every_later_save() {
    let before = [
        "SETEX a 500 user",
        "SETEX b 500 user",
        "SETEX c 500 user",
        "SETEX d 500 user",
    ];
    let during = [
        (EAST, "DEL a b c d"),
        (WEST, "SETEX a 500 changed"),
        (WEST, "SET b changed XX KEEPTTL"),
        (WEST, "SET c user PX 500000"),
        (WEST, "GETEX d EX 500"),
    ];
    check(
        0,
        &before,
        &during,
        &[("MGET a b c d", "[nil nil nil nil]"), ("DBSIZE", "0")],
    );
}

#[test]
fn a_logout_holds_against_the_extension_of_a_string_without_a_box() {
    let before = ["SETEX number 500 42", "SET text user", "EXPIRE text 500"];
    let during = [
        (EAST, "DEL number text"),
        (WEST, "SETEX number 500 42"),
        (WEST, "SETEX text 500 user"),
    ];
    check(0, &before, &during, &[("MGET number text", "[nil nil]")]);
}

#[test]
fn a_logout_holds_if_the_session_id_is_used_again() {
    let during = [
        (EAST, "DEL s"),
        (EAST, "SETEX s 500 guest"),
        (WEST, "SETEX s 500 user+cart"),
    ];
    check(
        0,
        &["SETEX s 500 user"],
        &during,
        &[("GET s", "guest"), ("TYPE s", "string")],
    );
}

#[test]
fn a_logout_leaves_no_part_of_a_hash_but_later_members_and_counts_stay() {
    let before = [
        "HSET s user ada",
        "HSET kept a 1",
        "SADD tags old",
        "INCR n",
    ];
    let during = [
        (EAST, "DEL s tags n"),
        (EAST, "HSET kept b 2"),
        (WEST, "HSET s seen now"),
        (WEST, "HSET kept c 3"),
        (WEST, "SADD tags new"),
        (WEST, "INCRBY n 5"),
    ];
    let after = [
        ("EXISTS s", "0"),
        ("HVALS kept", "[1 2 3]"),
        ("SMEMBERS tags", "[new]"),
        ("GET n", "5"),
    ];
    check(0, &before, &during, &after);
}

#[test]
fn a_counter_that_both_sites_create_keeps_all_increments_and_one_initial_value() {
    let during = [
        (EAST, "SET n 100 NX EX 500"),
        (EAST, "INCRBY n 10"),
        (WEST, "SET n 100 NX EX 500"),
        (WEST, "INCRBY n 11"),
    ];
    check(2, &[], &during, &[("GET n", "121")]);
}
