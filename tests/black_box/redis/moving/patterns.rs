//! `--match` selects one application's keys in a shared Redis.

use super::{LAST_PASS, Move, assert_has};

#[test]
fn only_matching_keys_are_checked_and_copied() {
    let Some(mut it) = Move::start(&["--databases", "20"], &[]) else {
        return;
    };
    it.old.run_all([
        "MSET shop:1 a shop:2 b cart:7 c cart:x d blog:shop:1 e",
        "XGROUP CREATE blog:log readers $ MKSTREAM",
        "SELECT 17",
        "SET blog:high 1",
    ]);
    let flags = ["--match", "shop:*", "--match", "cart:[0-9]"];
    let check = it
        .node
        .cli(&[&["import", &it.server.url(), "--dry-run"], &flags[..]].concat());
    assert_has(&check.stdout, &["database 0: 3 keys", "selects only keys"]);
    assert!(!check.stdout.contains("blog:"), "{}", check.stdout);
    assert_has(&it.import(&flags, 0), &["3 keys copied\n"]);
    it.new.expect("MGET shop:1 shop:2 cart:7", "[a b c]");
    it.new.expect("DBSIZE", "3");
}

#[test]
fn a_pattern_bounds_the_deletes() {
    let Some(mut it) = Move::start(&[], &[]) else {
        return;
    };
    let long = format!("shop:{}", "n".repeat(2_000));
    it.old
        .expect(&format!("MSET shop:1 a shop:2 a {long} a"), "OK");
    it.old.fill("blog:", 30, 10);
    it.import(&[], 0);
    it.old.expect(&format!("DEL shop:1 {long} blog:1"), "3");
    it.new.expect("DEL blog:2", "1");

    let mistyped = it.import(&[LAST_PASS, &["--match", "shop:"]].concat(), 1);
    assert_has(&mistyped, &["matches no key", "the whole name"]);
    let flags = [LAST_PASS, &["--overwrite", "--match", "shop:*"]].concat();
    assert_has(&it.import(&flags, 0), &["1 unchanged, 2 deleted"]);
    it.new.expect("KEYS shop:*", "[shop:2]");
    it.new.expect("DBSIZE", "30");

    // The records of the other keys are intact, so the logout at causet still holds.
    let other = it.import(&[LAST_PASS, &["--match", "blog:*"]].concat(), 1);
    assert_has(&other, &["\"blog:2\"", "28 unchanged, 1 deleted"]);
    it.new.expect("EXISTS blog:1 blog:2 shop:2", "1");
}
