//! The first pass over the input. It writes nothing, and decides whether the import may start.

use std::collections::BTreeSet;

use fixedbitset::FixedBitSet;

use super::completeness::Verifier;
use super::repeats::RepeatFinder;
use crate::prose::pluralize;
use crate::terminal::progress::KeyCounter;
use crate::terminal::ticker::Ticker;
use crate::terminal::unused_prefixes::UnusedPrefixes;
use crate::tools::export_format::{FORMAT, Marker, Origin};
use crate::tools::import::ImportOptions;
use crate::tools::import::entry::{self, Format, ImportRefusal, Item};
use crate::tools::import::input::records::Record;
use crate::tools::import::input::{Input, foreign, scratch_error};

/// The number of unrecognized records that are kept as samples, to identify an unsupported format.
/// Each sample has at most `SAMPLE_MAX_BYTES`.
const SAMPLES_MAX: usize = 5;
const SAMPLE_MAX_BYTES: usize = 200;
/// The maximum number of unknown JSON member names that the import reports.
const UNKNOWN_NAMES_MAX: usize = 20;

/// The result of the first pass, which validates the input. It tells the second pass which records
/// to write.
pub(crate) struct Plan {
    /// The number of records that the second pass reads. If `--allow-incomplete` is given, the
    /// input may continue with unreadable data after these records.
    pub(crate) records: usize,
    /// The indexes of the records whose key occurs again in a later record. The first index is 0.
    pub(crate) superseded: FixedBitSet,
    /// True if the input has no record, not even one that describes an export without keys.
    pub(crate) is_blank: bool,
    /// The time, cluster and scope of each export in the input. An export that does not record them
    /// is left out.
    pub(crate) origins: Vec<Origin>,
    /// The Unix time at which the latest export ended, or its start time if the end is not
    /// recorded. 0 if the input has neither.
    pub(crate) exported_ms: u64,
}

/// Reads the whole input. Fails if the input must be refused as a whole, so that no key is written.
pub(crate) fn check(input: &mut Input, options: &ImportOptions) -> Result<Plan, String> {
    let mut survey = Survey::default();
    let mut repeats = RepeatFinder::new();
    let mut records = input.records()?;
    let mut ticker = Ticker::start();
    let mut unused = UnusedPrefixes::new(&options.prefixes);
    let damage = loop {
        let record = match records.read() {
            Ok(Some(record)) => record,
            Ok(None) => break None,
            Err(error) if error.raw_os_error().is_none() => break Some(error.to_string()),
            Err(error) => return Err(format!("cannot read the input: {error}")),
        };
        let item = entry::parse(&record, options.format);
        if let Item::Entry(entry) = &item {
            unused.note_key(&entry.key);
            let added = repeats.add(&entry.key, survey.records);
            added.map_err(|error| scratch_error(&error))?;
        }
        survey.add(&record, item)?;
        ticker.tick(|| format!("{} keys checked", survey.entries));
    };
    let is_blank = survey.records == 0 && !records.has_seen_array();
    drop(records);
    input.check_unchanged()?;
    survey.add_end(damage);
    survey.judge(options)?;
    let superseded = repeats.finish().map_err(|error| scratch_error(&error))?;
    survey.print_notes(superseded.count_ones(..));
    unused.warn();
    Ok(Plan {
        records: survey.records,
        superseded,
        is_blank,
        exported_ms: survey
            .origins
            .iter()
            .map(Origin::time_ms)
            .fold(survey.exported_ms, Ord::max)
            .unwrap_or(0),
        origins: survey.origins,
    })
}

/// The counts, defects and warnings that the first pass collects while it validates the input.
#[derive(Default)]
struct Survey {
    records: usize,
    /// The number of records with a key, valid or not.
    entries: u64,
    /// The numbers of valid entries with and without a `value` member.
    values: u64,
    omitted_values: u64,
    etcd_counts_keys: bool,
    verifier: Verifier,
    /// A description of the first evidence that the input is incomplete or has been altered.
    defect: Option<String>,
    encoding_error: Option<String>,
    /// The reason why the first record that is not an entry was refused.
    first_refusal: Option<String>,
    /// The first bytes of the first few unrecognized records, which help to identify the input's
    /// format.
    samples: Vec<String>,
    origins: Vec<Origin>,
    exported_ms: Option<u64>,
    /// The export's own warnings that it may lack writes.
    warnings: Vec<String>,
    unknown_members: BTreeSet<String>,
}

impl Survey {
    /// Adds one record to the findings. Fails if the record shows that this release cannot read the
    /// input.
    fn add(&mut self, record: &Record, item: Item) -> Result<(), String> {
        let place = record.place;
        self.records += 1;
        if !matches!(item, Item::Marker(_)) {
            self.verifier.add_line(&record.bytes);
        }
        match item {
            Item::Entry(entry) => {
                self.entries += 1;
                self.values += u64::from(!entry.is_value_omitted);
                self.omitted_values += u64::from(entry.is_value_omitted);
                self.warnings.extend(entry.export_warnings);
                let room = UNKNOWN_NAMES_MAX.saturating_sub(self.unknown_members.len());
                let unknown = entry.unknown.into_iter();
                let new = unknown.filter(|it| !self.unknown_members.contains(it));
                let new: Vec<String> = new.take(room).collect();
                self.unknown_members.extend(new);
            }
            Item::Refused(ImportRefusal { key: Some(_), .. }) => self.entries += 1,
            Item::Refused(ImportRefusal { reason, .. }) => self.add_unrecognized(record, &reason),
            Item::NotUtf8(error) => {
                let message = format!("{place} is {error}");
                self.add_unrecognized(record, &format!("the text is {error}"));
                self.encoding_error.get_or_insert(message);
            }
            Item::Marker(Ok(Marker::Begin { format, .. })) if format > FORMAT => {
                return Err(format!(
                    "{place}: the export has format {format}, and this version reads formats up to \
                     {FORMAT}; import it with a later version of causet"
                ));
            }
            Item::Marker(Ok(marker)) => {
                let verdict = self.verifier.add_marker(&marker, place);
                self.add_defect(verdict.err());
                match marker {
                    Marker::Begin { origin, .. } => self.origins.extend(origin),
                    Marker::End {
                        warnings, time_ms, ..
                    } => {
                        self.warnings.extend(warnings);
                        self.exported_ms = self.exported_ms.max(time_ms);
                    }
                    Marker::Failed { .. } => {}
                }
            }
            Item::Marker(Err(_)) => self.add_defect(Some(format!(
                "the \"causet-export\" marker in {place} is damaged, or from a later version"
            ))),
            Item::EtcdResponse {
                has_more,
                counts_keys,
            } => {
                self.etcd_counts_keys |= counts_keys;
                self.add_defect(has_more.then(|| {
                    format!("the etcd response is incomplete: {place} has \"more\": true (--limit)")
                }));
            }
        }
        Ok(())
    }

    fn add_unrecognized(&mut self, record: &Record, reason: &str) {
        if self.samples.len() < SAMPLES_MAX {
            let start = &record.bytes[..record.bytes.len().min(SAMPLE_MAX_BYTES)];
            self.samples
                .push(String::from_utf8_lossy(start).into_owned());
            let refusal = format!("{}: {reason}", record.place);
            self.first_refusal.get_or_insert(refusal);
        }
    }

    fn add_defect(&mut self, defect: Option<String>) {
        self.defect = self.defect.take().or(defect);
    }

    /// Runs the checks that are due at the end of the input. `damage` is the error that stopped the
    /// reading early, if any.
    fn add_end(&mut self, damage: Option<String>) {
        self.add_defect(damage);
        self.add_defect(self.verifier.finish().err());
        if self.etcd_counts_keys && self.records == 1 {
            let defect = "the etcd response counts keys but lists none (--count-only)";
            self.add_defect(Some(defect.to_owned()));
        }
    }

    /// Fails if the input must be refused whole.
    fn judge(&self, options: &ImportOptions) -> Result<(), String> {
        if self.entries == 0 {
            let refusal = foreign::describe(&self.samples);
            let others = [&self.defect, &self.encoding_error, &self.first_refusal];
            let refusal = refusal.or_else(|| others.into_iter().find_map(Clone::clone));
            return refusal.map_or(Ok(()), Err);
        }
        if let Some(defect) = self.defect.as_ref().filter(|_| !options.allow_incomplete) {
            return Err(format!(
                "{defect}; to import the keys that it has anyway, add --allow-incomplete"
            ));
        }
        // Invalid UTF-8 normally refuses the whole input. If the export is already known to be
        // damaged, only the lines with invalid UTF-8 are refused.
        if let Some(error) = self
            .encoding_error
            .as_ref()
            .filter(|_| self.defect.is_none())
        {
            return Err(error.clone());
        }
        let has_no_values = self.values == 0 && self.omitted_values > 1;
        if has_no_values && options.format != Some(Format::Etcd) {
            return Err(
                "no etcd entry has a value, as after etcdctl get --keys-only; \
                        to write empty strings, add --format etcd"
                    .to_owned(),
            );
        }
        Ok(())
    }

    fn print_notes(&self, superseded: usize) {
        if let Some(defect) = &self.defect {
            KeyCounter::overwrite(&format!("warning: {defect}"));
        } else if let Some(verified) = self.verifier.verified_lines {
            let mut note = format!(
                "count and checksum match for {}",
                pluralize(verified, "key")
            );
            if self.entries > verified {
                note += "; the other lines have no checksum";
            }
            KeyCounter::overwrite(&note);
        }
        for warning in &self.warnings {
            let warning = warning.replace(char::is_control, " ");
            KeyCounter::overwrite(&format!("warning from the export: {warning}"));
        }
        for name in &self.unknown_members {
            KeyCounter::overwrite(&format!("the unknown member {name:?} is ignored"));
        }
        if superseded > 0 {
            let lines = pluralize(superseded as u64, "line");
            KeyCounter::overwrite(&format!(
                "{lines} superseded by a later line with the same key"
            ));
        }
    }
}
