//! A key ages through many incarnations while a member is down, so that none of them is collected.
//! The counted work of each command, and of each step at the member's return, stays bounded.

use std::sync::Arc;

use causet::core::accounting::meter::JobPace;
use causet::core::clock::Clock;
use causet::core::clock::range_state::RangeState;
use causet::core::clock::vector_clock::VectorClock;
use causet::core::crdt::take_cell_visits;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::request::{
    Addition, Change, ClientWrite, Edit, Expire, KeyQuery, MemberRange, RangeBound, RedisType,
    ScoreOptions,
};
use causet::core::sharding::placement::slot_of;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{
    FragmentQuery, PageLimits, PageQuery, ServedPages, StagedPage, StagingStep, Store,
};
use causet::core::write::score::Score;
use causet::core::write::{Content, Value, Version, Write};

use crate::testing::{increment, text_at, write_for, write_id, writer};

/// The visits of cells and summaries that a command may take, at any age.
const COMMAND_VISITS_MAX: usize = 5_000;
/// The same for a step, which handles up to a thousand cells.
const STEP_VISITS_MAX: usize = 1_000_000;

const TTL_MS: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyType {
    Counter,
    Session,
    Hash,
    Set,
    SortedSet,
    /// A sorted set whose only member has a share in each incarnation.
    Shares,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Expiry,
    Delete,
    /// The key ends with the removal of its only part.
    LastRemoval,
    /// The key always keeps a part, like a sliding window.
    Removal,
}

fn label(key_type: KeyType, round: u64) -> Arc<str> {
    let prefix = if key_type == KeyType::SortedSet {
        "$z:"
    } else {
        ""
    };
    format!("{prefix}m{round}").into()
}

fn score(round: u64) -> Score {
    Score::of_field(b"$z:m", format!("\"{round}\"").as_bytes()).unwrap()
}

/// The largest number of visits that one piece of work has taken.
#[derive(Debug, Default)]
struct PeakVisits(usize);

impl PeakVisits {
    fn measure<T>(&mut self, work: impl FnOnce() -> T) -> T {
        take_cell_visits();
        let result = work();
        self.0 = self.0.max(take_cell_visits());
        result
    }

    /// Runs a job of the store to its end, and measures each step.
    fn run_job(&mut self, store: &mut Store, step: impl Fn(&mut Store)) {
        loop {
            store.meter().begin_step(JobPace::DEFAULT.budget);
            self.measure(|| step(store));
            if !store.meter().is_spent() {
                return;
            }
        }
    }
}

struct AgeingKey {
    key: Key,
    key_type: KeyType,
    store: Store,
    now_ms: u64,
    commands: PeakVisits,
    steps: PeakVisits,
}

impl AgeingKey {
    fn now(&self) -> Timestamp {
        Timestamp::from_ms(self.now_ms)
    }

    fn write(&mut self, request: &ClientWrite) {
        self.now_ms += 1;
        let id = write_id(1, self.now_ms);
        self.commands.measure(|| {
            self.store.prepare_for(request);
            let mut write: Write = write_for(&self.store, request, id, id.timestamp).unwrap();
            if request.change == Change::Delete {
                write.version = Arc::new(Version {
                    id,
                    deps: Arc::default(),
                    content: Content::Tombstone,
                });
            }
            self.store.apply_local(write, None, id.timestamp);
        });
    }

    fn add(&mut self, round: u64) {
        let key = self.key.clone();
        let label = label(self.key_type, round);
        let value = Value::of_string(label.as_bytes(), true);
        self.write(&match self.key_type {
            KeyType::Counter => ClientWrite::patch(key, increment(1)),
            KeyType::Session => ClientWrite::save(key, value, Some(Expire::After(TTL_MS))),
            KeyType::Hash => ClientWrite::edit(
                key,
                Edit::SetFields(vec![(label, Value::new("\"v\"").unwrap())]),
            ),
            KeyType::Shares => ClientWrite::edit(
                key,
                Edit::Add(Addition {
                    kind: RedisType::SortedSet,
                    label: Some("$z:m".into()),
                    amount: 1.into(),
                    is_integer: false,
                }),
            ),
            KeyType::Set => ClientWrite::edit(key, Edit::AddMembers(vec![label])),
            KeyType::SortedSet => ClientWrite::edit(
                key,
                Edit::SetScores(vec![(label, score(round))], ScoreOptions::default()),
            ),
        });
        self.write(&ClientWrite::touch(self.key.clone(), Expire::After(TTL_MS)));
    }

    fn remove(&mut self, round: u64) {
        let labels = vec![label(self.key_type, round)];
        let edit = match self.key_type {
            KeyType::Hash => Edit::Remove(RedisType::Hash, labels),
            KeyType::Set => Edit::Remove(RedisType::Set, labels),
            _ => Edit::RemoveRange(MemberRange::Scores(
                RangeBound::Start,
                RangeBound::After(score(round)),
            )),
        };
        self.write(&ClientWrite::edit(self.key.clone(), edit));
    }

    fn read(&mut self) {
        let now = self.now();
        for query in [
            KeyQuery::String,
            KeyQuery::Page {
                after: None,
                limit: 10,
                has_contents: true,
            },
            KeyQuery::Sample {
                seed: self.now_ms,
                count: 1,
                may_repeat: false,
            },
            KeyQuery::Range {
                range: MemberRange::Ranks(0, -1),
                is_reversed: false,
                offset: 0,
                limit: 10,
            },
        ] {
            let answer = self
                .commands
                .measure(|| self.store.query_key(&self.key, query.into(), now));
            assert!(answer.is_ok(), "a read exceeds a step");
        }
        self.commands
            .measure(|| self.store.read_key(&self.key, now))
            .unwrap();
    }

    fn age(&mut self, ending: Ending, rounds: u64) {
        self.add(0);
        for round in 0..rounds {
            match ending {
                Ending::Expiry => self.now_ms += TTL_MS,
                Ending::Delete => self.write(&ClientWrite::delete(self.key.clone())),
                Ending::LastRemoval => self.remove(round),
                Ending::Removal => {}
            }
            let is_read = round % 100 == 0;
            if is_read {
                self.read();
            }
            self.add(round + 1);
            if ending == Ending::Removal {
                self.remove(round);
            }
            if is_read {
                self.read();
                // The later half is left for the return.
                let upto = self.now();
                if round < rounds / 2 {
                    self.steps.run_job(&mut self.store, |it| it.expire(upto));
                }
            }
        }
    }

    /// Returns the store of the member that was down, after its repair.
    fn repair_member(&mut self) -> Store {
        let mut range_state = RangeState {
            slots: SlotSet::from_iter([slot_of(&self.key)]),
            ..RangeState::default()
        };
        range_state.coverage.clock = Clock::from_iter([(writer(1), self.now())]).into();
        let query = PageQuery {
            range_state,
            peer_clock: VectorClock::default(),
            full: false,
        };
        let limits = PageLimits { bytes: 64 << 10 };
        let mut served = ServedPages::numbered_after(0);
        let mut member = Store::default();
        let (mut page, rest) = self
            .steps
            .measure(|| served.read_page(&self.store, vec![query], limits, limits));
        if let Some(rest) = rest {
            let begin = StagingStep::Begin {
                number: 1,
                keys: rest.keys,
                writes: page.writes.clone(),
                peer: page.parts[0].range_state.clone().into(),
                full: page.parts[0].full,
            };
            self.steps.measure(|| member.stage(begin));
            page.staged = Some(StagedPage {
                number: 1,
                oldest: Timestamp::MAX,
            });
            let mut next = FragmentQuery {
                id: rest.id,
                key: self.key.clone(),
                after: None,
            };
            loop {
                let fragment = self
                    .steps
                    .measure(|| served.read_fragment(&self.store, &next, limits))
                    .unwrap();
                next.after.clone_from(&fragment.upto);
                self.steps
                    .measure(|| member.stage(StagingStep::Continue(1, fragment)));
                if next.after.is_none() {
                    break;
                }
            }
        }
        self.steps.measure(|| member.apply_page(page));
        member
    }
}

fn assert_bounded_work(key_type: KeyType, ending: Ending, rounds: u64) {
    let mut aged = AgeingKey {
        key: Key::new("redis/0/limit").unwrap(),
        key_type,
        store: Store::default(),
        now_ms: 1_000,
        commands: PeakVisits::default(),
        steps: PeakVisits::default(),
    };
    aged.age(ending, rounds);
    let now = aged.now();
    let cells = aged.store.summary().cells;
    let mut member = aged.repair_member();
    let expected = match key_type {
        KeyType::Shares => r#"{"$z:m":"1"}"#.to_owned(),
        KeyType::Counter => "1".to_owned(),
        KeyType::Session => format!(r#"{{"$10000000":"m{rounds}"}}"#),
        KeyType::Hash => format!(r#"{{"m{rounds}":"v"}}"#),
        KeyType::Set => format!(r#"["m{rounds}"]"#),
        KeyType::SortedSet => format!(r#"{{"$z:m{rounds}":"{rounds}"}}"#),
    };
    let case = format!("{key_type:?} after {rounds} of {ending:?}, with {cells} cells");
    for store in [&mut aged.store, &mut member] {
        aged.steps.run_job(store, |it| it.expire(now));
        // The TTL overrides of the last strings become unused only at the end of the first pass.
        for _ in 0..2 {
            aged.steps
                .run_job(store, |it| _ = it.collect_tombstones(now));
        }
        assert_eq!(text_at(store, &aged.key, aged.now_ms), expected, "{case}");
        assert!(store.summary().cells < 10, "{case}: {:?}", store.summary());
    }
    println!(
        "{case}: {} visits in a command, {} in a step",
        aged.commands.0, aged.steps.0
    );
    assert!(
        aged.commands.0 <= COMMAND_VISITS_MAX && aged.steps.0 <= STEP_VISITS_MAX,
        "{case}"
    );
}

fn age_each_type(rounds: u64) {
    use KeyType::{Counter, Hash, Session, Set, SortedSet};
    for key_type in [Counter, Session, Hash, Set, SortedSet, KeyType::Shares] {
        assert_bounded_work(key_type, Ending::Expiry, rounds);
        assert_bounded_work(key_type, Ending::Delete, rounds);
    }
    for key_type in [Hash, Set, SortedSet] {
        assert_bounded_work(key_type, Ending::LastRemoval, rounds);
        assert_bounded_work(key_type, Ending::Removal, rounds);
    }
}

#[test]
fn three_thousand_ended_incarnations_cost_bounded_work() {
    age_each_type(3_000);
}

mod long {
    #[test]
    #[ignore = "second tier"]
    fn a_hundred_thousand_ended_incarnations_cost_bounded_work() {
        super::age_each_type(100_000);
    }
}
