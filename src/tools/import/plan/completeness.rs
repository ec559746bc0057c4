//! Verifies that an export is complete and unaltered, using its begin and end marker lines. The
//! input may be several concatenated exports.

use crate::tools::export_format::{Checksum, Marker};
use crate::tools::import::input::records::Place;

/// Checks the lines of each export against the count and checksum in its end marker.
#[derive(Default)]
pub(super) struct Verifier {
    /// The place of the `Begin` marker whose `End` has not been read yet.
    begun_at: Option<Place>,
    /// The checksum of the lines since the last marker.
    checksum: Checksum,
    /// The number of lines that an `End` marker has confirmed. `None` before the first such marker.
    pub(super) verified_lines: Option<u64>,
}

impl Verifier {
    /// Adds a record that is not a marker.
    pub(super) fn add_line(&mut self, line: &[u8]) {
        self.checksum.add_line(line);
    }

    /// Adds a marker. Fails if it shows that an export is incomplete or altered.
    pub(super) fn add_marker(&mut self, marker: &Marker, place: Place) -> Result<(), String> {
        let found = std::mem::take(&mut self.checksum);
        match marker {
            Marker::Begin { .. } => self.begun_at.replace(place).map_or(Ok(()), cut_off),
            Marker::Failed { error } => {
                self.begun_at = None;
                let error = error.replace(char::is_control, " ");
                Err(format!(
                    "the export is incomplete: {place} says that it failed ({error})"
                ))
            }
            Marker::End { keys, xxh3, .. } => {
                self.begun_at = None;
                let lines = found.keys();
                if lines != *keys {
                    return Err(format!(
                        "the export is incomplete or altered: {place} counts {keys} keys, but the \
                         export has {lines} lines"
                    ));
                }
                if found.hash() != *xxh3 {
                    return Err(format!(
                        "the export is damaged or altered: its lines do not match the checksum in \
                         {place}"
                    ));
                }
                *self.verified_lines.get_or_insert(0) += lines;
                Ok(())
            }
        }
    }

    /// Fails if the last export has a begin marker but no end marker.
    pub(super) fn finish(&self) -> Result<(), String> {
        self.begun_at.map_or(Ok(()), cut_off)
    }
}

fn cut_off(begun_at: Place) -> Result<(), String> {
    Err(format!(
        "the export that starts in {begun_at} is incomplete: it is cut off before its end line"
    ))
}
