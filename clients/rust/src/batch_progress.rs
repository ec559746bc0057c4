//! Decides which writes of a batch are sent again, after a shard has not served them.
//!
//! A node never repeats a write whose owner has fallen silent, because only the client knows
//! whether that is safe. In the next request, the node avoids that owner.

use std::time::Duration;

use crate::error::{Error, Fate};
use crate::write_result::WriteResult;

/// The pause before the first repetition. It doubles each time.
const PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// No request starts this close to the deadline. It would only leave more writes in doubt.
const MARGIN: Duration = Duration::from_millis(500);

/// The latest result of each write of one batch.
#[derive(Debug)]
pub(crate) struct BatchProgress<'a> {
    /// The key of each write, and whether the write may be applied twice.
    writes: Vec<(&'a str, bool)>,
    /// `None` for a write that was not attempted.
    results: Vec<Option<WriteResult>>,
    is_ordered: bool,
    /// `None` once a whole request has failed.
    pause: Option<Duration>,
}

impl<'a> BatchProgress<'a> {
    pub(crate) fn new(writes: Vec<(&'a str, bool)>, is_ordered: bool) -> Self {
        Self {
            results: vec![None; writes.len()],
            writes,
            is_ordered,
            pause: Some(PAUSE),
        }
    }

    /// Records the response to the writes with these indexes.
    pub(crate) fn record(&mut self, indexes: &[usize], results: Vec<WriteResult>) {
        for (index, mut result) in indexes.iter().zip(results) {
            result.is_in_doubt |= result.error.is_some() && self.is_in_doubt(*index);
            self.results[*index] = Some(result);
        }
    }

    /// Records that no node has served a repetition, which ends the batch.
    pub(crate) fn abandon(&mut self, indexes: &[usize], error: &Error) {
        self.pause = None;
        if error.write() == Fate::DidNotHappen {
            return;
        }
        for index in indexes {
            self.results[*index] = Some(WriteResult {
                key: self.writes[*index].0.to_owned(),
                status: 503,
                version: None,
                error: Some(error.to_string()),
                is_in_doubt: true,
                value: None,
                rejection: None,
                detail: None,
                expires_in: None,
            });
        }
    }

    /// Returns the indexes of the writes to send again, and the pause before that. `left` is the
    /// time until the deadline.
    pub(crate) fn next_round(&mut self, left: Duration) -> Option<(Vec<usize>, Duration)> {
        let pause = self.pause.filter(|pause| *pause + MARGIN < left)?;
        self.pause = Some(PAUSE_MAX.min(2 * pause));
        let all = 0..self.writes.len();
        let is_unserved = |index: &usize| self.results[*index].as_ref().is_some_and(is_passing);
        let pending: Vec<usize> = if self.is_ordered {
            let first = all.clone().find(|index| !self.has_succeeded(*index));
            (first.filter(is_unserved)?..all.end).collect()
        } else {
            all.filter(is_unserved).collect()
        };
        let is_safe = |index: &usize| self.writes[*index].1 || !self.is_in_doubt(*index);
        (!pending.is_empty() && pending.iter().all(is_safe)).then_some((pending, pause))
    }

    /// Returns the result of the batch.
    pub(crate) fn finish(self) -> Result<Vec<WriteResult>, Error> {
        let is_complete = (0..self.writes.len()).all(|index| self.has_succeeded(index));
        let results = self.results.into_iter().flatten().collect();
        if is_complete {
            Ok(results)
        } else {
            Err(Error::Incomplete(results))
        }
    }

    fn has_succeeded(&self, index: usize) -> bool {
        (self.results[index].as_ref()).is_some_and(|it| it.error.is_none())
    }

    fn is_in_doubt(&self, index: usize) -> bool {
        (self.results[index].as_ref()).is_some_and(|it| it.is_in_doubt)
    }
}

/// True for a failure that may pass by itself. One that needs an upgrade does not.
fn is_passing(result: &WriteResult) -> bool {
    let needs_upgrade = (result.error.as_ref()).is_some_and(|it| it.starts_with("Nodes must be"));
    result.status == 503 && !needs_upgrade
}
