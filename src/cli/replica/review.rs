//! Collects the notes and warnings about a node's settings that the node logs at startup.

use super::args::GivenSettings;
use super::{exposure, placement};
use crate::config::Settings;
use crate::security::Security;
use crate::security::directory::CredentialsDirectory;

/// The maximum number of configuration warnings that one node includes in its status report.
const REPORTED_MAX: usize = 20;

/// The notes and warnings about a node's settings. They are logged at startup, or printed by
/// `--check`.
#[derive(Debug, Default)]
pub(super) struct Review {
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Review {
    /// Reviews `settings`, and changes them in two ways: fits the default limits to `memory` bytes,
    /// and records the likely `mistakes` for the status report. A limit that the operator has set
    /// never changes.
    pub(super) fn of(
        settings: &mut Settings,
        given: &GivenSettings,
        mistakes: Vec<String>,
        security: &Security,
        memory: Option<u64>,
    ) -> Self {
        let mut warnings = mistakes;
        settings.warnings = warnings.iter().take(REPORTED_MAX).cloned().collect();
        // The following warnings stay out of the status report. Each condition may be intended, or
        // the status has its own check for it.
        warnings.extend(placement::doubts(settings, given));
        warnings.extend(surplus_credentials(given));
        let mut notes = notes(settings, given);
        if let Some(memory) = memory {
            notes.extend(fit_to_memory(settings, memory, given));
            warnings.extend(settings.memory_warning(memory, &given.raw));
        }
        warnings.extend(exposure::warning(settings, security));
        if settings.is_redis_loopback_only() {
            warnings.push(
                "the Redis port serves only this machine, because the node has no tokens; set \
                 --tokens-file, or `--listen all` to serve everyone"
                    .to_owned(),
            );
        }
        Self { notes, warnings }
    }

    pub(super) fn log(&self) {
        for note in &self.notes {
            log::info!("{note}");
        }
        for warning in &self.warnings {
            log::warn!("{warning}");
        }
    }
}

fn notes(settings: &Settings, given: &GivenSettings) -> Vec<String> {
    let file = given.file.iter();
    let mut notes: Vec<_> = file
        .map(|it| format!("the configuration file is {}", it.path().display()))
        .collect();
    notes.extend(given.overridden.iter().filter_map(|it| {
        let winner = given.find(it.flag)?.source;
        Some(format!("{winner} overrides {}", it.source))
    }));
    if settings.storage.data_dir.is_none() {
        if settings.view.len() == 1 {
            let alone = "running alone: for a cluster, set SOCKET_ADDRESS and VIEW at each replica";
            notes.push(alone.to_owned());
        }
        let note = "no --data-dir: all data is kept in memory and is lost when this process ends";
        notes.push(note.to_owned());
    }
    notes
}

fn fit_to_memory(settings: &mut Settings, memory: u64, given: &GivenSettings) -> Option<String> {
    let lowered = settings.fit_to_memory(memory, &given.raw).into_iter();
    let lowered: Vec<_> = lowered
        .map(|(flag, value)| format!("{flag} = {value}"))
        .collect();
    let mebibytes = memory >> 20;
    (!lowered.is_empty()).then(|| {
        let lowered = lowered.join(", ");
        format!("limits fitted to {mebibytes} MiB of memory: {lowered}")
    })
}

/// Warns if the node's credentials directory holds the CA's private key or the admin token. The
/// node needs neither, and an intruder could use them against the whole cluster.
fn surplus_credentials(given: &GivenSettings) -> Vec<String> {
    let Some(directory) = given.find("credentials") else {
        return Vec::new();
    };
    let files = CredentialsDirectory::at(directory.text.as_ref());
    let surplus = [files.authority_key.path(), files.admin_token.path()].into_iter();
    surplus
        .filter(|it| it.exists())
        .map(|it| {
            format!(
                "a node does not need {}; keep it only on the operator's machine",
                it.display()
            )
        })
        .collect()
}
