//! A patched key is merged once for each change, and only if a response needs its value.

use std::time::Duration;

use super::{add, batch, cpu_time_of, least, mean, start};
use crate::support::events::Watcher;
use crate::support::requests::{self, joined, members};
use crate::support::waiting::now;
use crate::support::{Metadata, Replica, TIMEOUT, always, until};

/// Two intervals of the updates of the counter.
const COUNTER_DELAY: Duration = Duration::from_millis(500);

/// Asserts that the node has merged a value since its start, and at most `most` times.
#[track_caller]
fn assert_merges_at_most(replica: &Replica, most: u32) {
    let merges = || replica.metrics().sum(&["causet_value_merges_total"]);
    until(TIMEOUT, "a merge is counted", || merges() > 0.0);
    always(now(), COUNTER_DELAY, || {
        let merges = merges();
        assert!(merges <= f64::from(most), "{merges} merges");
    });
}

/// Returns the CPU time of a GET of each key.
fn cost_of_reading(replica: &Replica, keys: &[impl AsRef<str>]) -> Duration {
    let mut client = replica.connect();
    cpu_time_of(replica, || {
        for key in keys {
            let get = requests::get(key.as_ref(), &Metadata::none());
            client.request(&get).unwrap().expect_status(200);
        }
    })
}

#[test]
fn a_batch_read_stops_merging_at_its_limit() {
    const SETS: usize = 80;
    // Four sets exceed this limit.
    let replica = start(&[("body-max-bytes", "262144")]);
    let members = format!("[{}]", joined(2_000, |number| format!(r#""{number:030}""#)));
    let keys: Vec<String> = (0..SETS).map(|set| format!("s{set}")).collect();
    for key in &keys {
        add(&replica, key, &members);
    }
    // After a change, no merged value of a set can be in a cache.
    let change_all = |member: String| {
        let request = batch(SETS, |set| {
            format!(r#"{{"key":"s{set}","add":["{member}"]}}"#)
        });
        replica.request(&request).expect_status(200);
    };
    let refused = least(|round| {
        change_all(format!("a{round}"));
        cpu_time_of(&replica, || {
            let response = replica.request(&requests::batch_get(&keys, &Metadata::none()));
            response.expect_error(413, "Values are too large");
        })
    });
    let all = mean(|round| {
        change_all(format!("b{round}"));
        cost_of_reading(&replica, &keys)
    });
    assert!(
        refused < all / 6,
        "the refusal took {refused:?}, and reading all sets {all:?}"
    );
}

#[test]
fn an_unchanged_set_is_as_cheap_to_read_as_a_plain_value() {
    let replica = start(&[]);
    for part in 0..5 {
        add(
            &replica,
            "set",
            &members(10_000).replace('m', &part.to_string()),
        );
    }
    let merged = replica.get("set", &Metadata::none()).member("value");
    replica.create("plain", &merged.unwrap());
    let set = least(|_| cost_of_reading(&replica, &["set"; 40]));
    let plain = mean(|_| cost_of_reading(&replica, &["plain"; 40]));
    assert!(
        set < plain * 5,
        "the set took {set:?}, and the same text {plain:?}"
    );
    assert_merges_at_most(&replica, 5);
}

/// Watchers of one key, with its value.
struct Audience {
    watchers: Vec<Watcher>,
    /// The least size of the value.
    bytes: usize,
}

impl Audience {
    /// Opens 50 watches, and receives the present value.
    fn of(replica: &Replica, key: &str, bytes: usize) -> Self {
        let query = format!("prefix={key}&values=true");
        let open = |_| Watcher::start(&replica.endpoint(), &query);
        let watchers = (0..50).map(open).collect();
        let mut audience = Self { watchers, bytes };
        audience.receive_value();
        audience
    }

    /// Reads one value's worth of bytes. Parsing the events would take an unoptimized test seconds.
    fn receive_value(&mut self) {
        for watcher in &mut self.watchers {
            let mut events = Vec::new();
            while events.len() < self.bytes {
                assert!(watcher.connection.read_chunk(&mut events).unwrap());
            }
        }
    }
}

#[test]
fn watchers_of_a_set_share_one_merge_for_each_change() {
    let replica = start(&[]);
    let text = members(10_000);
    add(&replica, "set", &text);
    replica.create("plain", &text);

    let mut audience = Audience::of(&replica, "set", text.len());
    let patch = least(|round| {
        cpu_time_of(&replica, || {
            add(&replica, "set", &format!(r#"["new{round}"]"#));
            audience.receive_value();
        })
    });
    audience = Audience::of(&replica, "plain", text.len());
    let put = mean(|_| {
        cpu_time_of(&replica, || {
            replica
                .put_waiting("plain", &text, &Metadata::none())
                .expect_status(200);
            audience.receive_value();
        })
    });
    assert!(
        patch < put * 6,
        "a patch took {patch:?}, and a PUT of the same text {put:?}"
    );
    // The set has had four states. A watch may repeat an event, but 50 watchers must not count.
    assert_merges_at_most(&replica, 8);
}
