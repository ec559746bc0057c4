//! A page whose key arrives in fragments must have the effect of the whole page.

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::core::request::Expire;
use crate::core::testing::{increment, members, patch_write, text_at, write_for};
use crate::core::write::patch::Patch;

fn key() -> Key {
    put(1, 1, 1).key
}

fn query(sender: &VectorClock, requester: &VectorClock, full: bool) -> Vec<PageQuery> {
    let mut range_state = RangeState {
        slots: [slot_of(&key())].into_iter().collect(),
        ..RangeState::default()
    };
    range_state.coverage.clock = sender.clone();
    vec![PageQuery {
        range_state,
        peer_clock: requester.clone(),
        full,
    }]
}

/// A repair in progress.
struct Transfer {
    served: ServedPages,
    page: RepairPage,
    next: FragmentQuery,
    limits: PageLimits,
}

impl Transfer {
    /// Returns `None` if the key fits into the page.
    fn begin(
        sender: &Store,
        requester: &mut Store,
        query: Vec<PageQuery>,
        bytes: usize,
    ) -> Option<Self> {
        let limits = PageLimits { bytes };
        let mut served = ServedPages::numbered_after(0);
        let (mut page, rest) = served.read_page(sender, query, limits, limits);
        let PageRest { id, keys } = rest?;
        requester.stage(StagingStep::Begin {
            number: 1,
            keys,
            writes: page.writes.clone(),
            peer: Box::new(page.parts[0].range_state.clone()),
            full: page.parts[0].full,
        });
        page.staged = Some(StagedPage {
            number: 1,
            oldest: Timestamp::MAX,
        });
        let next = FragmentQuery {
            id,
            key: key(),
            after: None,
        };
        Some(Self {
            served,
            page,
            next,
            limits,
        })
    }

    /// Passes one fragment. Returns true if more follow.
    fn advance(&mut self, sender: &Store, requester: &mut Store, clock: &VectorClock) -> bool {
        let mut fragment = self
            .served
            .read_fragment(sender, &self.next, self.limits)
            .unwrap();
        fragment.adapt(|id| clock.covers(id));
        self.next.after.clone_from(&fragment.upto);
        requester.stage(StagingStep::Continue(1, fragment));
        self.next.after.is_some()
    }
}

fn random_write(
    store: &Store,
    rng: &mut ChaCha8Rng,
    id: WriteId,
    is_counter: bool,
) -> Option<Write> {
    let name = format!("{}", rng.random_range(0..12));
    let version = |content| {
        let version = Version {
            id,
            deps: Arc::default(),
            content,
        };
        Some(Write {
            key: key(),
            version: Arc::new(version),
        })
    };
    let patch = match rng.random_range(0..50) {
        0 => return version(Content::Tombstone),
        1 => {
            return version(Content::Value(Value::new(if is_counter {
                "5"
            } else {
                r#"["1","7"]"#
            })?));
        }
        2 | 3 => {
            let touch = ClientWrite::touch(key(), Expire::After(rng.random_range(1..80)));
            return write_for(store, &touch, id, id.timestamp)
                .into_iter()
                .next();
        }
        4..25 if is_counter => increment(1),
        _ if is_counter => Patch::Increment {
            amount: 100,
            id: Some(name.into()),
        },
        4..25 => members(&[&format!("-{name}")]),
        _ => members(&[&name]),
    };
    write_for(store, &ClientWrite::patch(key(), patch), id, id.timestamp)
        .into_iter()
        .next()
}

/// Two equal requesters get the same writes. One gets a page in fragments between them, and the
/// other gets it whole at the end. Returns false if the page was not open.
fn compare_with_whole_page(seed: u64) -> bool {
    let rng = &mut ChaCha8Rng::seed_from_u64(seed);
    let is_counter = rng.random_bool(0.3);
    let [mut sender, mut staged, mut whole] = [(); 3].map(|()| Store::default());
    staged.start_change_log(0);
    let mut pushes = std::collections::VecDeque::new();
    let mut sender_clock = VectorClock::default();
    for id in (1..40).map(|ms| write_id(1, ms)) {
        pushes.extend(
            random_write(&sender, rng, id, is_counter).inspect(|it| _ = sender.apply(it.clone())),
        );
        sender_clock.raise(id.writer, id.timestamp);
    }
    sender.collect_tombstones(Timestamp::from_ms(rng.random_range(0..2) * 40));
    let mut clock = VectorClock::default();
    let deliver = |write: Option<Write>, stores: [&mut Store; 2], clock: &mut VectorClock| {
        for (store, write) in stores.into_iter().zip(write.iter().cycle()) {
            clock.raise(write.id().writer, write.id().timestamp);
            store.apply(write.clone());
        }
    };
    for _ in 0..rng.random_range(0..35) {
        deliver(pushes.pop_front(), [&mut staged, &mut whole], &mut clock);
    }
    let query = query(&sender_clock, &clock, rng.random());
    let page = sender.read_page(query.clone(), PageLimits { bytes: 1 });
    let Some(mut transfer) = Transfer::begin(&sender, &mut staged, query, 1) else {
        return false;
    };
    let mut ms = 40;
    while transfer.advance(&sender, &mut staged, &clock) {
        ms += 1;
        pushes.extend(
            random_write(&sender, rng, write_id(1, ms), is_counter)
                .inspect(|it| _ = sender.apply(it.clone())),
        );
        for _ in 0..rng.random_range(0..3) {
            deliver(pushes.pop_front(), [&mut staged, &mut whole], &mut clock);
        }
        let own = random_write(&whole, rng, write_id(2, ms), is_counter).filter(|_| rng.random());
        deliver(own, [&mut staged, &mut whole], &mut clock);
        for store in [&mut staged, &mut whole] {
            store.expire(Timestamp::from_ms(ms));
            store.collect_tombstones(
                clock
                    .get(&write_id(1, 1).writer)
                    .min(Timestamp::from_ms(20)),
            );
        }
        assert_eq!(staged.summary(), whole.summary(), "seed {seed}");
    }
    for (store, mut page) in [(&mut staged, transfer.page), (&mut whole, page)] {
        page.adapt(|_, id| clock.covers(id));
        store.apply_page(page);
    }
    let mut replay = StoreReplay::default();
    replay
        .apply(&staged.take_changes().take_bytes(), |_| true)
        .unwrap();
    let slot = [slot_of(&key())].into_iter().collect();
    let state = |it: &Store| {
        (
            text_at(it, &key(), ms),
            it.digest(&slot, Timestamp::from_ms(ms + 1)),
        )
    };
    assert_eq!(state(&staged), state(&whole), "seed {seed}");
    assert_eq!(state(replay.store()), state(&whole), "seed {seed}");
    assert_eq!((staged.staged_cells(), transfer.served.count()), (0, 0));
    true
}

#[test]
fn fragments_between_other_writes_have_the_effect_of_the_whole_page() {
    assert!(
        (0..300)
            .filter(|seed| compare_with_whole_page(*seed))
            .count()
            > 200
    );
}

/// Returns a set with one member and many tombstones, and the clock of its replica.
fn worn_set(tombstones: u64) -> (Store, VectorClock) {
    let mut store = Store::default();
    let last = write_id(1, tombstones + 1);
    let removals = (1..=tombstones).map(|ms| (format!("-{ms}"), write_id(1, ms)));
    for (name, id) in removals.chain([("a".to_owned(), last)]) {
        store.apply(patch_write(&store, &key(), &members(&[&name]), id, None).unwrap());
    }
    (
        store,
        Clock::from_iter([(last.writer, last.timestamp)]).into(),
    )
}

#[test]
fn no_step_of_a_repair_or_of_its_log_grows_with_the_key() {
    let (sender, clock) = worn_set(20_000);
    let mut requester = Store::default();
    requester.start_change_log(0);
    let mut done = sender.meter().total();
    let mut end_step = |requester: &Store| {
        let total = sender.meter().total() + requester.meter().total();
        assert!(total - std::mem::replace(&mut done, total) < 200);
    };
    let empty = VectorClock::default();
    let mut transfer = Transfer::begin(
        &sender,
        &mut requester,
        query(&clock, &empty, false),
        28_000,
    )
    .unwrap();
    while transfer.advance(&sender, &mut requester, &empty) {
        end_step(&requester);
    }
    requester.apply_page(transfer.page);
    requester.apply(put(2, 1, 30_000));
    let mut changes = requester.take_changes();
    end_step(&requester);
    let mut replay = StoreReplay::default();
    replay.apply(&changes.take_bytes(), |_| true).unwrap();
    assert_eq!(replay.store().summary(), requester.summary());
    assert_eq!(requester.summary().cells, 20_001);
}

#[test]
fn both_sides_drop_an_abandoned_page() {
    let (sender, clock) = worn_set(9);
    let mut requester = Store::default();
    let empty = VectorClock::default();
    let mut transfer =
        Transfer::begin(&sender, &mut requester, query(&clock, &empty, false), 1).unwrap();
    transfer.served.advance(29_000);
    transfer.advance(&sender, &mut requester, &empty);
    transfer.served.advance(58_000);
    requester.keyspace.retain_staged(&[1]);
    assert_eq!((transfer.served.count(), requester.staged_cells()), (1, 1));
    transfer.served.advance(59_000);
    requester.keyspace.retain_staged(&[2]);
    assert_eq!((transfer.served.count(), requester.staged_cells()), (0, 0));
    assert_eq!(
        transfer
            .served
            .read_fragment(&sender, &transfer.next, transfer.limits),
        None
    );
}

#[test]
fn a_key_that_fits_into_an_enlarged_page_does_not_open_it() {
    let mut store = Store::default();
    let names = (0..20).map(|it| (it.to_string().into(), true));
    let patch = Patch::Members(names.collect());
    store.apply(patch_write(&store, &key(), &patch, put(1, 1, 1).id(), None).unwrap());
    let is_open = |bytes| {
        let clock = VectorClock::default();
        let [limits, default] = [bytes, 100].map(|bytes| PageLimits { bytes });
        let mut served = ServedPages::numbered_after(0);
        served
            .read_page(&store, query(&clock, &clock, true), limits, default)
            .1
            .is_some()
    };
    assert_eq!([100, 100_000].map(is_open), [true, false]);
}
