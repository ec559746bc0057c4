//! The marker lines that tell a complete export from an incomplete one.
//!
//! An export is JSON lines, one `{"key": KEY, "value": VALUE}` for each key. A marker is a line
//! with a `"causet-export"` member and no `"key"`, so an import that predates markers refuses the
//! line.
//!
//! | export | first line | last line |
//! |---|---|---|
//! | to standard output | a key | a key |
//! | with `--output` | [`Marker::Begin`] | [`Marker::End`] |
//! | failed | either of the above, if any | [`Marker::Failed`] |
//!
//! A file that starts with `Begin` must end with `End`, so a file that was cut off at a line break
//! is detected too.
//!
//! A new JSON member needs no new format number if earlier releases can safely ignore the member.
//! An export without markers stores its warnings in the member [`WARNINGS_MEMBER`] of its last key
//! line, because the programs that read such an export expect a key in every line.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use x509_cert::der::DateTime;
use xxhash_rust::xxh3::Xxh3;

use crate::prose::and_list;
use crate::tools::admin::ClusterLayout;

/// The format number that this release writes, and the highest that it reads.
pub(super) const FORMAT: u32 = 1;
/// The name of the JSON member in which an export without marker lines lists the reasons why the
/// export may lack writes.
pub(super) const WARNINGS_MEMBER: &str = "export-warnings";

/// The time, cluster and key scope of an export. Exports from releases before 0.3.0 lack this
/// information.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The start of the export, in the form of RFC 3339.
    pub(super) time: String,
    #[serde(flatten)]
    pub(super) layout: ClusterLayout,
    #[serde(flatten)]
    pub(super) scope: ExportScope,
}

impl Origin {
    /// Returns the start of the export as a Unix time.
    pub(super) fn time_ms(&self) -> Option<u64> {
        let time: DateTime = self.time.parse().ok()?;
        Some(time.unix_duration().as_secs() * 1_000)
    }
}

/// The keys that an export is meant to hold. The default is all keys.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExportScope {
    /// Only keys with one of these prefixes are exported. Empty for all keys.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) prefixes: Vec<String>,
    /// Keys with these prefixes are left out, even if they match `prefixes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) excluded: Vec<String>,
}

impl ExportScope {
    /// Returns a sentence about the keys that are left out, or `None` if the scope covers all keys.
    pub(super) fn description(&self) -> Option<String> {
        let phrases = [("only the", &self.prefixes), ("no", &self.excluded)].into_iter();
        let phrases =
            phrases
                .filter(|(_, prefixes)| !prefixes.is_empty())
                .map(|(which, prefixes)| {
                    format!(
                        "{which} keys under {}",
                        and_list(prefixes.iter().map(|it| format!("{it:?}")))
                    )
                });
        let text = phrases.collect::<Vec<_>>().join(", and ");
        (!text.is_empty()).then(|| format!("the export has {text}"))
    }
}

/// A line that describes the export instead of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "causet-export", rename_all = "lowercase")]
pub(super) enum Marker {
    /// The key lines that follow are complete only if a matching `End` follows them.
    Begin {
        format: u32,
        #[serde(flatten)]
        origin: Option<Origin>,
    },
    End {
        /// The number of key lines since `Begin`.
        keys: u64,
        /// The [`Checksum`] of those key lines, as 32 lower-case hex digits.
        xxh3: String,
        /// The Unix time after the last key was read. `None` in exports from releases before 0.4.0.
        #[serde(rename = "time-ms", default, skip_serializing_if = "Option::is_none")]
        time_ms: Option<u64>,
        /// The reasons why the export may lack writes.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        warnings: Vec<String>,
    },
    /// The export failed with `error`, so keys are missing.
    Failed { error: String },
}

impl Marker {
    /// Returns the marker as a line of JSON, with its line break.
    pub(super) fn to_line(&self) -> String {
        let json = serde_json::to_string(self).expect("strings and integers serialize");
        crate::terminal::escape::json(&json) + "\n"
    }

    /// Returns the marker in `line`, or `None` if the line is not a marker. Fails if the line is a
    /// marker of an unknown kind, or lacks a member.
    pub(super) fn recognize(line: &str) -> Result<Option<Self>, serde_json::Error> {
        #[derive(Deserialize)]
        struct Members {
            #[serde(rename = "causet-export")]
            _kind: IgnoredAny,
            key: Option<IgnoredAny>,
        }
        // The substring search comes first, so that nearly all key lines are not parsed twice.
        let is_marker = line.contains("\"causet-export\"")
            && line.trim_start().starts_with('{')
            && serde_json::from_str(line).is_ok_and(|members: Members| members.key.is_none());
        is_marker.then(|| serde_json::from_str(line)).transpose()
    }
}

/// The running count and XXH3-128 hash of an export's key lines.
///
/// Each line is hashed with exactly one `\n` at its end and no `\r` before it, so a file still
/// verifies after a terminal or an editor has changed its line ends.
#[derive(Clone, Default)]
pub(super) struct Checksum {
    hasher: Xxh3,
    keys: u64,
}

impl Checksum {
    /// Adds one key line, which may have a line end.
    pub(super) fn add_line(&mut self, mut line: &[u8]) {
        while let [rest @ .., b'\r' | b'\n'] = line {
            line = rest;
        }
        self.hasher.update(line);
        self.hasher.update(b"\n");
        self.keys += 1;
    }

    /// Returns the number of lines added so far.
    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    /// Returns the hash of the lines added so far.
    pub(super) fn hash(&self) -> String {
        format!("{:032x}", self.hasher.digest128())
    }

    /// Returns the `End` marker for the lines added so far.
    pub(super) fn end_marker(&self, time_ms: Option<u64>, warnings: Vec<String>) -> Marker {
        Marker::End {
            keys: self.keys,
            xxh3: self.hash(),
            time_ms,
            warnings,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end_marker(lines: &[&str]) -> Marker {
        let mut checksum = Checksum::default();
        for line in lines {
            checksum.add_line(line.as_bytes());
        }
        checksum.end_marker(None, Vec::new())
    }

    #[test]
    fn markers_keep_their_stored_form() {
        let error = "no\nreplica".to_owned();
        let begin = |origin| Marker::Begin {
            format: FORMAT,
            origin,
        };
        let origin = Origin {
            scope: ExportScope::default(),
            time: "T".to_owned(),
            layout: ClusterLayout {
                shard_count: 2,
                cluster_name: Some("a".to_owned()),
            },
        };
        for (marker, line) in [
            (begin(None), r#"{"causet-export":"begin","format":1}"#),
            (
                begin(Some(origin)),
                r#"{"causet-export":"begin","format":1,"time":"T","shard-count":2,"cluster-name":"a"}"#,
            ),
            (
                end_marker(&[]),
                r#"{"causet-export":"end","keys":0,"xxh3":"99aa06d3014798d86001c324468d497f"}"#,
            ),
            (
                Marker::Failed { error },
                r#"{"causet-export":"failed","error":"no\nreplica"}"#,
            ),
        ] {
            assert_eq!(marker.to_line(), format!("{line}\n"));
            assert_eq!(Marker::recognize(line).unwrap(), Some(marker));
        }
    }

    #[test]
    fn a_key_line_is_never_a_marker() {
        for line in [
            r#"{"key":"causet-export","value":{"causet-export":"failed","error":""}}"#,
            r#"{"causet-export":"begin","format":1,"key":"k","value":1}"#,
            r#"["causet-export",null]"#,
        ] {
            assert_eq!(Marker::recognize(line).unwrap(), None, "{line}");
        }
    }

    #[test]
    fn an_unknown_or_incomplete_marker_is_an_error() {
        assert!(Marker::recognize(r#"{"causet-export":"middle"}"#).is_err());
        assert!(Marker::recognize(r#"{"causet-export":"end","keys":3}"#).is_err());
    }

    #[test]
    fn the_checksum_ignores_line_ends_but_not_line_breaks() {
        let expected = end_marker(&["a\n", "b\n"]);
        assert_eq!(end_marker(&["a\r\r\n", "b"]), expected);
        assert_ne!(end_marker(&["ab\n", "\n"]), expected);
    }
}
