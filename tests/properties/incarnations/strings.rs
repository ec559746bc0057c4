//! The rules for strings, fields and initial values (protocol §22).

use causet::core::store::{DeleteRetention, GarbageBounds, StoreLimits};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::testing::text_at;

const EAST: usize = 0;
const WEST: usize = 2;

fn save(text: &str, expire: Option<Expire>) -> ClientWrite {
    ClientWrite::save(key(), Value::of_string(text.as_bytes(), true), expire)
}

fn set(text: &str, ttl_s: u64) -> ClientWrite {
    save(text, Some(Expire::After(ttl_s * 1_000)))
}

fn expire(ttl_s: u64) -> ClientWrite {
    ClientWrite::touch(key(), Expire::After(ttl_s * 1_000))
}

fn del() -> ClientWrite {
    let mut write = ClientWrite::delete(key());
    write.options.force = true;
    write
}

fn hset(pairs: &[(&str, &str)], exists: bool) -> ClientWrite {
    let mut write = patch(fields(pairs), None);
    write.options.if_exists = exists;
    write
}

fn boxed(text: &str) -> String {
    format!(r#"{{"$10000000":"{text}"}}"#)
}

/// Returns a cluster in which all nodes have this write.
fn after(write: ClientWrite) -> Story {
    let mut story = Story::new();
    story.write(EAST, write);
    story.settle(ALL);
    story
}

#[test]
fn a_save_over_parts_erases_them() {
    let mut story = after(hset(&[("f", "1")], false));
    story.write(EAST, set("text", LONG));
    assert_eq!(story.outcome(), boxed("text"));
    assert_eq!(story.summary(WEST).cells, 0);
}

#[test]
fn the_latest_save_of_lasting_data_wins_over_a_delete() {
    let mut story = after(save("old", Some(Expire::Never)));
    story.write(EAST, del());
    story.write(WEST, save("new", Some(Expire::Never)));
    assert_eq!(story.outcome(), r#""new""#);
}

#[test]
fn a_visit_to_the_other_site_ends_no_login_that_goes_on() {
    for (later, text) in [(set("cart", LONG), "cart"), (expire(LONG), "user")] {
        let mut story = Story::new();
        story.write(EAST, set("user", LONG));
        story.write(WEST, set("guest", LONG));
        story.write(EAST, later);
        assert_eq!(story.outcome(), boxed(text));
    }
}

#[test]
fn a_logout_holds_against_all_saves_of_any_session() {
    for login in [
        set("user", LONG),
        put(&boxed("user"), LONG),
        put(r#""user""#, LONG),
    ] {
        let mut story = after(login);
        story.write(EAST, del());
        for write in [
            set("a", LONG),
            save("b", None),
            save("c", Some(Expire::Never)),
            expire(LONG),
        ] {
            story.write(WEST, write);
        }
        assert_eq!(story.outcome(), "");
    }
}

#[test]
fn a_save_moves_the_deadline_of_a_touch_unless_it_keeps_the_ttl() {
    for (write, expected) in [
        (set("cart", LONG), boxed("cart")),
        (save("cart", None), String::new()),
    ] {
        let mut story = after(set("user", LONG));
        story.write(EAST, expire(SHORT));
        story.write(EAST, write);
        story.wait(SHORT);
        assert_eq!(story.outcome(), expected);
    }
}

#[test]
fn a_rewrite_frees_the_value_its_copy_and_the_field_of_its_box() {
    let large = format!(r#""{}""#, "x".repeat(10_000));
    let mut story = after(put(&format!(r#"{{"$12345678":{large}}}"#), LONG));
    story.write(EAST, expire(LONG));
    story.write(EAST, hset(&[("$12345678", &large)], true));
    story.write(EAST, set("small", LONG));
    assert_eq!(story.outcome(), boxed("small"));
    for node in &story.nodes {
        assert!(node.store.writes().all(|it| it.weight() < 2_000));
        assert!(
            node.store.summary().bytes < 400,
            "{:?}",
            node.store.summary()
        );
    }
}

#[test]
fn of_a_rewrite_and_a_patch_of_its_box_the_later_wins() {
    let mut story = after(put(&boxed("user"), LONG));
    story.write(EAST, set("first", LONG));
    story.write(WEST, hset(&[("$10000000", r#""second""#)], true));
    assert_eq!(story.outcome(), boxed("second"));
    story.write(EAST, set("first", LONG));
    assert_eq!(story.outcome(), boxed("first"));
}

#[test]
fn a_merge_keeps_the_rewrite_of_a_forgotten_node() {
    let mut story = after(put(&boxed("user"), LONG));
    story.write(WEST, set("cart", LONG));
    story.forget_last();
    story.settle(MAJORITY);
    assert_eq!(story.outcome(), boxed("cart"));
}

#[test]
fn a_pushed_save_waits_for_the_start_of_its_incarnation_even_below_the_watermark() {
    let mut story = Story::new();
    story.write(WEST, set("user", LONG));
    story.forget_last();
    story.settle(MAJORITY);
    for _ in 0..4 {
        story.repair(WEST, EAST);
        story.repair(EAST, WEST);
    }
    assert_eq!(
        [story.text(EAST), story.text(1)],
        [boxed("user"), String::new()]
    );
    story.write(EAST, set("cart", LONG));
    story.deliver(EAST, 1);
    assert_eq!(story.outcome(), boxed("cart"));
}

#[test]
fn a_save_of_equal_bytes_undoes_no_change() {
    for (old, new, expected) in [("user", "cart", boxed("cart")), ("1", "2", "2".into())] {
        let mut story = after(set(old, LONG));
        story.write(EAST, set(new, LONG));
        story.write(WEST, set(old, LONG));
        assert_eq!(story.outcome(), expected);
    }
}

#[test]
fn the_incarnation_that_has_lost_does_not_return_when_the_winner_expires_or_is_collected() {
    for first in [set("user", LONG), put("1", LONG)] {
        let mut story = Story::new();
        story.write(EAST, first);
        story.write(WEST, set("guest", SHORT));
        assert_eq!(story.outcome(), boxed("guest"));
        assert_eq!(story.summary(EAST).tombstones, 0);
        story.wait(SHORT);
        assert_eq!(story.text(EAST), "");
        assert_eq!(story.outcome(), "");
    }
}

#[test]
fn a_put_competes_by_its_touches() {
    let mut story = Story::new();
    story.write(EAST, put("1", LONG));
    story.write(WEST, set("guest", LONG));
    story.write(EAST, expire(LONG));
    assert_eq!(story.outcome(), "1");
}

#[test]
fn an_incarnation_that_has_lost_goes_with_a_change_or_its_deadline_but_not_with_a_touch() {
    for (write, wait_s, cells) in [
        (set("cart", LONG), 0, 2),
        (expire(LONG), SHORT, 2),
        (expire(LONG), 0, 3),
    ] {
        let mut story = Story::new();
        story.write(WEST, set("guest", SHORT));
        story.write(EAST, set("user", LONG));
        story.settle(ALL);
        story.write(EAST, write);
        story.wait(wait_s);
        assert_ne!(story.outcome(), "");
        assert_eq!(story.summary(WEST).cells, cells);
    }
}

/// Returns a login that has expired at the west, where a visit has begun another incarnation since.
fn visit_after_expiry() -> Story {
    let mut story = after(set("user", SHORT));
    story.write(EAST, expire(LONG));
    story.wait(SHORT);
    story.write(WEST, set("guest", SHORT));
    story.write(EAST, expire(LONG));
    story
}

#[test]
fn a_new_incarnation_spares_the_expired_one_that_the_other_site_has_extended() {
    assert_eq!(visit_after_expiry().outcome(), boxed("user"));
}

#[test]
fn an_expired_key_stays_for_a_member_that_is_away_if_its_oldest_incarnation_precedes_the_cut() {
    let mut story = visit_after_expiry();
    let bounds = GarbageBounds {
        gc_horizon: Timestamp::from_ms(story.now + 2_000 * SHORT),
        delete_retention: DeleteRetention::MemberAway,
        cut: Some(Timestamp::from_ms(story.now - 500 * SHORT)),
        ..GarbageBounds::default()
    };
    let west = &mut story.nodes[WEST].store;
    west.expire(bounds.gc_horizon);
    let limits = StoreLimits {
        bytes: 1 << 20,
        tombstones: 100,
    };
    assert_eq!(west.collect_garbage(&bounds, limits).tombstones, 0);
    assert_eq!(west.collect_tombstones(bounds.gc_horizon), 2);
}

#[test]
fn a_field_that_a_delete_hides_does_not_displace_that_of_the_next_incarnation() {
    let mut story = after(hset(&[("f", "0")], false));
    story.write(EAST, del());
    story.write(EAST, hset(&[("f", "1"), ("g", "1")], false));
    story.write(WEST, hset(&[("f", "2")], true));
    assert_eq!(story.outcome(), r#"{"f":1,"g":1}"#);
}

#[test]
fn the_latest_copy_of_a_field_counts_and_a_removal_ends_all() {
    let mut story = Story::new();
    story.write(EAST, hset(&[("f", "1"), ("g", "1")], false));
    story.write(WEST, hset(&[("f", "2")], false));
    assert_eq!(story.outcome(), r#"{"f":2,"g":1}"#);
    story.write(EAST, hset(&[("f", "")], false));
    assert_eq!(story.outcome(), r#"{"g":1}"#);
}

#[test]
fn each_incarnation_of_a_counter_keeps_its_initial_value() {
    let mut story = Story::new();
    story.write(EAST, patch(Patch::initial(100), LONG));
    story.write(EAST, patch(increment(1), None));
    story.write(WEST, patch(Patch::initial(700), SHORT));
    assert_eq!(story.outcome(), "701");
    story.wait(SHORT);
    assert_eq!(story.outcome(), "101");
}

#[test]
fn the_shared_initial_value_of_an_old_counter_is_that_of_its_incarnation() {
    for format in [Format::V3, Format::V4] {
        let mut story = Story::new();
        story.write_in(format, EAST, patch(Patch::initial(100), LONG));
        story.write(EAST, patch(Patch::initial(5), None));
        story.write(EAST, patch(increment(1), None));
        assert_eq!(story.text(EAST), "101");
        story.write(WEST, patch(Patch::initial(700), SHORT));
        assert_eq!(story.outcome(), "701");
        story.wait(SHORT);
        assert_eq!(story.outcome(), "101");
    }
}

#[test]
fn a_field_of_an_incarnation_replaces_the_shared_one_and_a_removal_ends_both() {
    for format in [Format::V3, Format::V4] {
        let mut story = Story::new();
        story.write_in(format, EAST, hset(&[("f", "1"), ("g", "1")], false));
        story.write(WEST, hset(&[("f", "2")], false));
        assert_eq!(story.outcome(), r#"{"f":2,"g":1}"#);
        story.write(EAST, hset(&[("f", "")], false));
        assert_eq!(story.outcome(), r#"{"g":1}"#);
    }
}

#[test]
fn of_a_save_into_a_box_and_a_rewrite_the_later_wins_and_neither_undoes_a_logout() {
    for [first, last] in [[Format::V4, Format::Current], [Format::Current, Format::V4]] {
        let mut story = Story::new();
        story.write_in(Format::V4, EAST, set("guest", SHORT));
        story.write_in(Format::V4, EAST, set("user", SHORT));
        story.settle(ALL);
        story.write_in(first, EAST, set("cart", LONG));
        story.write_in(last, WEST, set("paid", LONG));
        story.wait(SHORT);
        let outcome = story.outcome();
        assert!(outcome.ends_with(r#":"paid"}"#), "{outcome}");
        story.write(EAST, del());
        story.write(WEST, set("late", LONG));
        assert_eq!(story.outcome(), "");
    }
}

fn random_write(rng: &mut ChaCha8Rng) -> ClientWrite {
    let ttl_s = SHORT * rng.random_range(1..4) - SHORT / 2;
    let text = ["a", "b", "c"][rng.random_range(0..3)];
    match rng.random_range(0..15) {
        0..6 => set(text, ttl_s),
        6 => save(text, None),
        7 => save(text, Some(Expire::Never)),
        8..11 => expire(ttl_s),
        11 => del(),
        12 => put(&boxed(text), ttl_s),
        13 => hset(&[("$10000000", r#""patched""#)], true),
        _ => patch(increment(1), ttl_s),
    }
}

#[test]
fn no_order_of_pushes_repairs_restarts_and_collections_changes_the_value() {
    (0..150).for_each(|seed| check_history(seed, Format::Current));
}

#[test]
fn no_order_changes_the_value_of_a_key_that_began_with_old_cells() {
    for first in Format::OLD {
        (0..50).for_each(|seed| check_history(seed, first));
    }
}

/// The writes of the first ten steps are in the format `first`.
fn check_history(seed: u64, first: Format) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut story = Story::new();
    for step in 0..25 {
        let at = rng.random_range(0..3);
        let other = (at + rng.random_range(1..3)) % 3;
        let format = if step < 10 { first } else { Format::Current };
        match rng.random_range(0..14) {
            0 | 1 => story.deliver(other, at),
            2 | 3 => story.repair(at, other),
            4 => story.wait(SHORT),
            5 => story.settle(ALL),
            6 => {
                let disk = story.disk(at);
                story.restart(at, &disk);
            }
            _ => story.write_in(format, at, random_write(&mut rng)),
        }
    }
    for _ in 0..3 {
        let outcome = story.outcome();
        assert_eq!(
            outcome,
            text_at(&story.ideal, &key(), story.now),
            "seed {seed} from {first:?}"
        );
        story.wait(SHORT);
    }
}
