//! The answers about a Redis collection must agree with its merged value, and cost no more in a
//! large one.

use std::collections::BTreeMap;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::core::request::{
    Addition, Answer, Edit, Expire, MemberRange, PARTS_PER_STEP, RedisType, ScoreOptions,
};
use crate::core::testing::{Format, fields, text_at, write_for};
use crate::core::write::patch::WHOLE_BYTES_MAX;
use crate::core::write::score::Score;

const KINDS: [RedisType; 3] = [RedisType::Hash, RedisType::Set, RedisType::SortedSet];
const ALL: KeyQuery = KeyQuery::Page {
    after: None,
    limit: usize::MAX,
    has_contents: true,
};

fn key() -> Key {
    Key::new("redis/0/k").unwrap()
}

fn label(kind: RedisType, number: u32) -> Arc<str> {
    let marker = if kind == RedisType::SortedSet {
        "$z:"
    } else {
        ""
    };
    format!("{marker}{number}").into()
}

fn addition(kind: RedisType, numbers: impl Iterator<Item = u32>, content: u32) -> ClientWrite {
    let score = Score::try_from(f64::from(content)).unwrap();
    let labels = numbers.map(|it| label(kind, it));
    ClientWrite::edit(
        key(),
        match kind {
            RedisType::Hash => Edit::SetFields(labels.map(|it| (it, score.to_value())).collect()),
            RedisType::Set => Edit::AddMembers(labels.collect()),
            _ => Edit::SetScores(
                labels.map(|it| (it, score)).collect(),
                ScoreOptions::default(),
            ),
        },
    )
}

fn version(ms: u64, content: Content) -> Write {
    Write {
        key: key(),
        ..write(1, 9, ms, content)
    }
}

/// Returns a value with the parts 0 and 1.
fn original(kind: RedisType) -> Value {
    let json = match kind {
        RedisType::Hash => r#"{"1":"7", "0":"5", "1":"1"}"#,
        RedisType::Set => r#"["1", "0", "1"]"#,
        _ => r#"{"$z:1":"1","$z:0":"2"}"#,
    };
    Value::new(json).unwrap()
}

fn make(store: &mut Store, request: &ClientWrite, ms: u64) {
    let id = write_id(1, ms);
    store.apply(write_for(store, request, id, id.timestamp).unwrap());
}

fn ask(store: &Store, query: KeyQuery, ms: u64) -> Option<Answer> {
    let now = Timestamp::from_ms(ms);
    let result = store
        .query_key(&key(), query.into(), now)
        .unwrap_or_else(|it| it.finish());
    Answer::split(result.state?.value_at(now)?).next()
}

fn parts_of(answer: &Answer) -> Vec<(String, String)> {
    let text = |bytes| String::from_utf8_lossy(bytes).trim_matches('"').to_owned();
    answer
        .parts()
        .flatten()
        .map(|it| (it.label.to_owned(), text(it.content)))
        .collect()
}

fn range(first: i64, last: i64) -> KeyQuery {
    KeyQuery::Range {
        range: MemberRange::Ranks(first, last),
        is_reversed: false,
        offset: 0,
        limit: usize::MAX,
    }
}

fn assert_agrees(store: &Store, kind: RedisType, ms: u64) {
    let text = text_at(store, &key(), ms);
    let Some(all) = ask(store, ALL, ms) else {
        return assert_eq!(text, "");
    };
    let merged: BTreeMap<String, String> = match serde_json::from_str::<Vec<String>>(&text) {
        Ok(members) => members.into_iter().map(|it| (it, String::new())).collect(),
        Err(_) => serde_json::from_str(&text).unwrap(),
    };
    let mut expected = Vec::from_iter(merged.clone());
    assert_eq!(
        (parts_of(&all), all.head.len),
        (expected.clone(), merged.len())
    );
    let labels: Vec<_> = (0..6).map(|it| label(kind, it)).collect();
    let named = ask(
        store,
        KeyQuery::Named {
            labels: labels.clone(),
            has_contents: true,
        },
        ms,
    )
    .unwrap();
    let contents = labels.iter().filter_map(|it| merged.get(&**it));
    assert!(parts_of(&named).iter().map(|it| &it.1).eq(contents));
    if all.head.kind == RedisType::Set {
        let sample = KeyQuery::Sample {
            seed: ms,
            count: 1,
            may_repeat: false,
        };
        let sample = parts_of(&ask(store, sample, ms).unwrap());
        assert!(
            sample.len() == merged.len().min(1) && sample.iter().all(|it| expected.contains(it))
        );
    }
    let is_sorted_set = (!merged.is_empty() || kind == RedisType::SortedSet)
        && merged.keys().all(|it| it.starts_with("$z:"));
    assert_eq!(all.head.kind == RedisType::SortedSet, is_sorted_set);
    expected.sort_by_key(|it| it.1.parse::<u32>().ok());
    for (rank, (member, _)) in expected
        .iter()
        .enumerate()
        .filter(|_| is_sorted_set)
        .take(6)
    {
        let found = ask(store, KeyQuery::Rank(member.as_str().into()), ms).unwrap();
        assert_eq!(found.head.number, Some(rank));
        let rest = ask(store, range(rank.try_into().unwrap(), -1), ms).unwrap();
        assert_eq!(parts_of(&rest), expected[rank..]);
    }
}

/// Returns a write of `site` at `ms`. Some are those of format 4, or for another type.
fn random_write(
    site: &Store,
    kind: RedisType,
    has_increments: bool,
    format: Format,
    rng: &mut ChaCha8Rng,
    id: WriteId,
) -> Option<Write> {
    let ms = id.timestamp.ms();
    let numbers = [rng.random_range(0..6), rng.random_range(0..6)].into_iter();
    let ttl_ms = rng.random_range(1..25);
    let request = match rng.random_range(0..24) {
        0 => return Some(version(ms, Content::Tombstone)),
        1 => {
            return Some(version(
                ms,
                Content::Expiring(original(kind), Timestamp::from_ms(ms + ttl_ms)),
            ));
        }
        2 if kind == RedisType::Hash => {
            let request = ClientWrite::patch(key(), fields(&[("1", r#""3""#), ("2", "")]));
            return Format::V4.write_for(site, &request, id, id.timestamp);
        }
        3 => addition(KINDS[rng.random_range(0..3)], numbers, 1),
        4..8 => ClientWrite::touch(key(), Expire::After(ttl_ms)),
        8..11 => ClientWrite::edit(
            key(),
            Edit::Remove(kind, numbers.map(|it| label(kind, it)).collect()),
        ),
        11..18 if kind != RedisType::Set && has_increments => {
            let addition = Addition {
                kind,
                label: Some(label(kind, rng.random_range(0..6))),
                amount: 1.into(),
                is_integer: false,
            };
            ClientWrite::edit(key(), Edit::Add(addition))
        }
        _ => addition(kind, numbers, rng.random_range(0..4)),
    };
    format.write_for(site, &request, id, id.timestamp)
}

/// Two sites exchange their writes now and then. With a `bulk`, their key is often large. The
/// seeds from 1,000 on have increments. The writes of the first 60 steps are in the format `first`.
fn check_history(seed: u64, bulk: u32, first: Format) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let kind = KINDS[usize::try_from(seed % 3).unwrap()];
    let mut sites = [Store::default(), Store::default()];
    let mut unsent = Vec::new();
    for ms in 10..150 {
        let index = rng.random_range(0..2);
        let site = &mut sites[usize::from(index)];
        let id = write_id(index + 1, ms);
        let format = if ms < 70 { first } else { Format::Current };
        let write = if ms % 30 == 10 {
            format.write_for(site, &addition(kind, 0..bulk, 2), id, id.timestamp)
        } else {
            random_write(site, kind, seed >= 1_000, format, &mut rng, id)
        };
        site.apply_all(write.iter().cloned().collect());
        unsent.extend(write);
        match rng.random_range(0..4) {
            0 => site.expire(id.timestamp),
            1 => site.pack_busy_keys(),
            _ => {}
        }
        if bulk == 0 {
            assert_agrees(site, kind, ms);
        }
        if rng.random_bool(0.1) {
            for site in &mut sites {
                site.apply_all(unsent.clone());
                assert_agrees(site, kind, ms);
            }
            unsent.clear();
            sites[0].collect_tombstones(id.timestamp);
            let state = |it: &Store| {
                (
                    text_at(it, &key(), ms),
                    it.digest(&SlotSet::all(), id.timestamp.next()),
                )
            };
            assert_eq!(state(&sites[0]), state(&sites[1]), "seed {seed} at {ms}");
        }
    }
    for mut site in sites {
        site.apply(version(200, Content::Tombstone));
        site.collect_tombstones(Timestamp::MAX);
        assert_eq!(site.summary(), StoreSummary::default());
    }
}

#[test]
fn answers_agree_with_the_merged_value_in_any_history() {
    (0..15)
        .chain(1_000..1_025)
        .for_each(|seed| check_history(seed, 0, Format::Current));
}

#[test]
fn answers_agree_with_the_merged_value_in_histories_that_begin_with_old_cells() {
    for first in [Format::V4, Format::V5] {
        (1_000..1_012).for_each(|seed| check_history(seed, 0, first));
        check_history(1_002, 1_100, first);
    }
}

#[test]
fn large_keys_converge_although_they_are_collected_in_steps() {
    (100..109)
        .chain(1_000..1_003)
        .for_each(|seed| check_history(seed, 1_100, Format::Current));
}

const LARGE: u32 = 12_000;

/// Returns a store whose key has a version with `content`, and has been filled by the time 20.
fn filled(kind: RedisType, content: Content) -> Store {
    let mut store = store_with([version(1, content)]);
    assert!(store.take_erased().is_none());
    make(&mut store, &addition(kind, 0..LARGE, 1), 20);
    store
}

/// Runs `work` until it has no more to do, and checks that no step has visited the whole key.
#[track_caller]
fn in_steps(store: &mut Store, work: impl Fn(&mut Store)) {
    loop {
        let before = store.meter().total();
        store.meter().begin_step(JobPace::DEFAULT.budget);
        work(store);
        assert!(store.meter().total() - before < 3 * PARTS_PER_STEP as u64);
        if !store.meter().is_spent() {
            return;
        }
    }
}

#[test]
fn a_command_for_one_part_of_a_large_key_merges_nothing() {
    for kind in KINDS {
        let mut store = filled(kind, Content::Value(original(kind)));
        let before = store.meter().total();
        make(&mut store, &addition(kind, LARGE..=LARGE, 0), 30);
        let page = KeyQuery::Page {
            after: Some(label(kind, 7)),
            limit: 3,
            has_contents: true,
        };
        for query in [KeyQuery::Outline, page, range(5_000, 5_002)] {
            assert_eq!(ask(&store, query, 30).unwrap().head.len, LARGE as usize + 1);
        }
        assert!(store.meter().total() - before < 30 && store.merge_stats().merges == 0);
    }
}

#[test]
fn a_long_answer_is_left_to_the_caller_and_shows_one_moment() {
    let mut store = filled(RedisType::Hash, Content::Tombstone);
    let now = Timestamp::from_ms(30);
    let unfinished = store.query_key(&key(), ALL.into(), now).unwrap_err();
    make(&mut store, &addition(RedisType::Hash, 0..LARGE, 2), 31);
    let state = unfinished.finish().state.unwrap();
    let parts = parts_of(&Answer::split(state.value_at(now).unwrap()).next().unwrap());
    assert!(parts.len() == LARGE as usize && parts.iter().all(|it| it.1 == "1"));
}

#[test]
fn a_delete_hands_a_large_key_to_the_caller_and_keeps_a_later_member() {
    let mut store = filled(RedisType::Set, Content::Tombstone);
    make(&mut store, &addition(RedisType::Set, 7..8, 0), 40);
    in_steps(&mut store, |it| {
        _ = it.apply(version(30, Content::Tombstone));
    });
    assert!(store.take_erased().is_some());
    assert_eq!(text_at(&store, &key(), 50), r#"["7"]"#);
}

#[test]
fn a_large_key_expires_and_is_collected_in_steps_beside_its_next_incarnation() {
    let kind = RedisType::Hash;
    for content in [Content::Tombstone, Content::Value(original(kind))] {
        let mut store = filled(kind, content);
        in_steps(&mut store, |it| {
            _ = it.collect_tombstones(Timestamp::from_ms(25));
        });
        make(
            &mut store,
            &ClientWrite::touch(key(), Expire::After(10)),
            30,
        );
        in_steps(&mut store, |it| it.expire(Timestamp::from_ms(40)));
        make(&mut store, &addition(kind, 0..1, 3), 50);
        assert_eq!(ask(&store, KeyQuery::Outline, 60).unwrap().head.len, 1);
        in_steps(&mut store, |it| {
            _ = it.collect_tombstones(Timestamp::from_ms(60));
        });
        assert_eq!((store.summary().cells, store.summary().tombstones), (1, 0));
        assert_eq!(text_at(&store, &key(), 60), r#"{"0":"3"}"#);
    }
}

#[test]
fn an_export_prints_a_large_key_in_small_chunks() {
    for kind in [RedisType::Hash, RedisType::Set] {
        let mut store = filled(kind, Content::Tombstone);
        make(&mut store, &addition(kind, LARGE..LARGE + 1_000, 1), 30);
        let snapshot = StoreSnapshot::of(&store, &SlotSet::all(), Timestamp::from_ms(30));
        let chunks: Vec<_> = snapshot.lines(1_000).collect();
        assert!(chunks.iter().all(|it| it.len() < 1_100));
        let value = text_at(&store, &key(), 30);
        assert_eq!(
            chunks.concat(),
            format!("{{\"key\":\"redis/0/k\",\"value\":{value}}}\n")
        );
    }
}

#[test]
fn an_oversized_key_reads_as_its_summary() {
    let value = Value::new(&"1".repeat(WHOLE_BYTES_MAX / 64)).unwrap();
    let fields = (0..64).map(|it| (label(RedisType::Hash, it), value.clone()));
    let mut store = Store::default();
    make(
        &mut store,
        &ClientWrite::edit(key(), Edit::SetFields(fields.collect())),
        1,
    );
    assert_eq!(
        text_at(&store, &key(), 1),
        r#"{"$summary":{"type":"hash","parts":64}}"#
    );
    let now = Timestamp::from_ms(1);
    assert_eq!(
        store.read_key(&key(), now),
        Err(ClientRefusal::ValuesTooLarge(WHOLE_BYTES_MAX))
    );
}

#[test]
fn a_touch_after_each_addition_takes_no_memory_for_each_part() {
    for kind in KINDS {
        let [touched_once, touched_always] = [1, 200].map(|touches| {
            let mut store = Store::default();
            for number in 1..=200 {
                let ms = 60_000 * u64::from(number);
                make(&mut store, &addition(kind, number..=number, number), ms);
                if number <= touches {
                    let touch = ClientWrite::touch(key(), Expire::After(86_400_000));
                    make(&mut store, &touch, ms + 1);
                }
            }
            store.summary().bytes
        });
        assert_eq!(touched_always, touched_once, "{kind:?}");
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn answers_agree_with_the_merged_value_in_further_histories() {
        (15..90)
            .chain(1_025..1_150)
            .for_each(|seed| check_history(seed, 0, Format::Current));
    }
}
