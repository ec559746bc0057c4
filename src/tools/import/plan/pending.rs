//! Reads the checked input again, and yields the entries that are to be written.

use std::time::Duration;

use super::check::Plan;
use super::selection::Selection;
use crate::time::{SystemClock, WallClock};
use crate::tools::import::entry::{
    self, Format, ImportEntry, ImportRefusal, Item, TTL_MAX_S, parts,
};
use crate::tools::import::input::records::{Place, Records};
use crate::tools::import::report::{ImportOutcome, Report};

/// A deadline may exceed the longest time to live by this many seconds, because the clock of the
/// exporting replica may be ahead.
const CLOCK_TOLERANCE_S: f64 = 86_400.0;

/// The second pass over the input, which yields the entries that are still to be written.
pub(crate) struct Pending<'a> {
    records: Records<'a>,
    plan: &'a Plan,
    format: Option<Format>,
    selection: Selection<'a>,
    /// The number of records read so far.
    position: usize,
}

impl<'a> Pending<'a> {
    pub(crate) fn new(
        records: Records<'a>,
        plan: &'a Plan,
        format: Option<Format>,
        selection: Selection<'a>,
    ) -> Self {
        Self {
            records,
            plan,
            format,
            selection,
            position: 0,
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.position == self.plan.records
    }

    /// Reads one record. Returns its entry if the entry must be written, and otherwise adds the
    /// record's outcome to `report`.
    pub(crate) fn read_record(
        &mut self,
        report: &mut Report,
    ) -> Result<Option<(Place, ImportEntry)>, String> {
        let record = self.records.read();
        let record = record.map_err(|error| format!("cannot read the input again: {error}"))?;
        let record = record.ok_or("the file was truncated during the import")?;
        let is_superseded = self.plan.superseded.contains(self.position);
        self.position += 1;
        let outcome = match entry::parse(&record, self.format) {
            Item::Marker(_) | Item::EtcdResponse { .. } => return Ok(None),
            Item::Entry(ImportEntry { key, .. })
            | Item::Refused(ImportRefusal { key: Some(key), .. })
                if !self.selection.contains(&key) =>
            {
                ImportOutcome::NotSelected
            }
            Item::Refused(refusal) => ImportOutcome::Refused(refusal),
            Item::NotUtf8(error) => ImportOutcome::Refused(ImportRefusal {
                key: None,
                reason: format!("the text is {error}"),
            }),
            Item::Entry(_) if is_superseded => ImportOutcome::Superseded,
            Item::Entry(entry) if is_too_far_ahead(&entry) => {
                ImportOutcome::Refused(ImportRefusal {
                    key: Some(entry.key),
                    reason:
                        "\"expires\" is more than 100 years ahead; it must be in seconds since \
                         1970, not in milliseconds"
                            .to_owned(),
                })
            }
            Item::Entry(mut entry) => {
                if !entry.ids.is_empty() && parts::of_counter(&entry).is_none() {
                    entry.dropped.push("its IDs, which do not fit".to_owned());
                }
                if !entry.dropped.is_empty() {
                    report.add_dropped(record.place, &entry.key, &entry.dropped);
                }
                return Ok(Some((record.place, entry)));
            }
        };
        report.add(record.place, outcome);
        Ok(None)
    }
}

pub(crate) fn has_expired(entry: &ImportEntry) -> bool {
    remaining_s(entry).is_some_and(|it| it <= 0.0)
}

/// Returns the time to live, in seconds, that `entry` would get if it were written now. The result
/// is the shorter of `entry.ttl` and the time until `entry.expires`. It is 0 or less for an entry
/// that has expired.
pub(crate) fn remaining_s(entry: &ImportEntry) -> Option<f64> {
    let until_deadline = entry.expires.map(|expires| {
        let milliseconds = ((expires - now_s()) * 1_000.0).round();
        (milliseconds / 1_000.0).min(TTL_MAX_S)
    });
    until_deadline.into_iter().chain(entry.ttl).reduce(f64::min)
}

fn is_too_far_ahead(entry: &ImportEntry) -> bool {
    let is_too_far = |expires| expires > now_s() + TTL_MAX_S + CLOCK_TOLERANCE_S;
    entry.expires.is_some_and(is_too_far)
}

fn now_s() -> f64 {
    Duration::from_millis(SystemClock.now_ms()).as_secs_f64()
}
