//! Remembers how scripts have behaved, to prepare their next runs.

use std::collections::HashMap;

use crate::redis::lua::ScriptHash;

/// A script is remembered until at least this number of other scripts have run.
const RECENT_MAX: usize = 3_000;

/// The value of [`Habit::parts`] (the total number of arguments in a script's calls) that is
/// assumed for a script that has not run yet.
const UNKNOWN_PARTS: usize = 250;

/// The behaviour of a script in earlier runs, or of all scripts of a transaction.
#[derive(Debug, Clone, Copy, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(crate) struct Habit {
    /// True until a run of the script has ended.
    pub(crate) is_new: bool,
    /// True if any run of the script has used undeclared keys.
    pub(crate) claims: bool,
    /// True if any run of the script has tried to add data.
    pub(crate) adds: bool,
    /// True if the script's latest run has kept its span (its atomic batch of writes) open for at
    /// least `LONG_SPAN_US`, and so has held up other writes.
    pub(crate) was_long: bool,
    /// True if the script's latest run has taken at least `LONG_SPAN_US`, whether or not it has
    /// held up other writes.
    pub(crate) was_slow: bool,
    /// The total number of arguments in the calls of the script's latest run.
    pub(crate) parts: usize,
}

/// A bounded table of how recent scripts have behaved. It has two generations, and drops the older
/// when the newer is full.
#[derive(Debug, Default)]
pub(crate) struct Habits {
    recent: HashMap<ScriptHash, Habit>,
    older: HashMap<ScriptHash, Habit>,
}

impl Habits {
    pub(crate) fn of(&self, scripts: &[ScriptHash]) -> Habit {
        scripts
            .iter()
            .map(|it| self.get(it))
            .fold(Habit::default(), |all, one| Habit {
                is_new: all.is_new || one.is_new,
                claims: all.claims || one.claims,
                adds: all.adds || one.adds,
                was_long: all.was_long || one.was_long,
                was_slow: all.was_slow || one.was_slow,
                parts: all.parts + one.parts,
            })
    }

    pub(crate) fn entry(&mut self, script: ScriptHash) -> &mut Habit {
        let known = self.get(&script);
        if self.recent.len() == RECENT_MAX {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.entry(script).or_insert(known)
    }

    fn get(&self, script: &ScriptHash) -> Habit {
        let known = self.recent.get(script).or_else(|| self.older.get(script));
        known.copied().unwrap_or(Habit {
            is_new: true,
            parts: UNKNOWN_PARTS,
            ..Habit::default()
        })
    }
}
