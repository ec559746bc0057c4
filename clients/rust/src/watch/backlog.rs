//! Skips the states that a slow program need not see, among the events that have already arrived.
//!
//! Only the last event of each key remains, at its own place, so every cursor still describes what
//! was delivered. A `synced` that followed a skipped event would claim a state that the program
//! lacks, so it moves to the end. Nothing moves across a `reset`.

use std::collections::{HashMap, VecDeque};

use super::event::{Event, Received};

pub(super) fn without_superseded(events: Vec<Received>) -> VecDeque<Received> {
    let mut kept = VecDeque::new();
    let mut run = Vec::new();
    for received in events {
        if matches!(received.event, Event::Reset) {
            thin(std::mem::take(&mut run), &mut kept);
        }
        run.push(received);
    }
    thin(run, &mut kept);
    kept
}

fn thin(run: Vec<Received>, kept: &mut VecDeque<Received>) {
    let latest = latest_places(&run);
    // The place of the last event that stands for one that was skipped so far.
    let mut owed_until = 0;
    let mut postponed = None;
    for (at, received) in run.into_iter().enumerate() {
        let is_synced = matches!(received.event, Event::Synced { .. });
        if latest[at] > at {
            owed_until = owed_until.max(latest[at]);
        } else if is_synced && owed_until > at {
            postponed = Some(received);
        } else {
            postponed.take_if(|_| is_synced);
            kept.push_back(received);
        }
    }
    // Without a cursor of its own, the event leaves that of its predecessor in place.
    kept.extend(postponed.map(|it| Received { cursor: None, ..it }));
}

/// Returns for each event the place of the last one about its key, or else its own place.
fn latest_places(run: &[Received]) -> Vec<usize> {
    let mut last = HashMap::new();
    let mut places = vec![0; run.len()];
    for (at, received) in run.iter().enumerate().rev() {
        places[at] = match &received.event {
            Event::Put(update) | Event::Delete(update) => *last.entry(&update.key).or_insert(at),
            _ => at,
        };
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Update, Version};

    /// `!` is a reset, `.` a `synced`, and a letter a key. Each event's cursor is its place.
    fn thinned(script: &str) -> Vec<Option<usize>> {
        let received = |(at, symbol): (usize, char)| Received {
            event: match symbol {
                '!' => Event::Reset,
                '.' => Event::Synced { unreachable: 0 },
                key => Event::Delete(Update {
                    key: key.into(),
                    version: Version::absent(),
                    value: None,
                }),
            },
            cursor: Some(at.to_string()),
            metadata: None,
        };
        let kept = without_superseded(script.chars().enumerate().map(received).collect());
        kept.into_iter().map(|it| it.cursor?.parse().ok()).collect()
    }

    #[test]
    fn only_the_last_state_of_a_key_remains_and_no_synced_precedes_it() {
        assert_eq!(thinned("aba."), [Some(1), Some(2), Some(3)]);
        assert_eq!(thinned("a.b"), [Some(0), Some(1), Some(2)]);
        assert_eq!(thinned("a.ab"), [Some(2), Some(3), None]);
        assert_eq!(thinned("a.a.b"), [Some(2), Some(3), Some(4)]);
        assert_eq!(thinned("a.a!a"), [Some(2), None, Some(3), Some(4)]);
    }
}
