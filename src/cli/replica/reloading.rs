//! Lets a running node take up the regions, the queues and the region of the global keys from its
//! configuration file (ADR 72).

use std::collections::BTreeSet;

use super::args::GivenSettings;
use super::placement::queues_without_region;
use crate::cli::variables::Variables;
use crate::config::Settings;
use crate::core::roles::RegionSettings;
use crate::prose::and_list;
use crate::security::file::{FileError, TextFile};
use crate::security::reload::{Reloaded, Reloader};

/// The settings beside `[regions]` whose change needs no restart.
const RELOADED: [&str; 3] = ["redis-db", "redis-global-site", "redis-home"];

/// Returns the node's settings for the regions, which follow its file once `reloader` runs.
pub(super) fn follow(
    reloader: &mut Reloader,
    given: &GivenSettings,
    settings: &Settings,
    variables: &Variables,
) -> Result<Reloaded<RegionSettings>, FileError> {
    // A pipe, such as /dev/stdin, cannot be read again.
    let file = (given.file.clone()).filter(|it| it.path().is_file());
    let Some(file) = file.filter(|_| settings.redis_port.is_some()) else {
        return Ok(Reloaded::fixed(settings.regions()));
    };
    let started = Started {
        given: given.clone(),
        settings: settings.clone(),
        variables: variables.clone(),
    };
    reloader.follow([file], move |[text]| started.reread(text))
}

/// The settings with which the node has started.
struct Started {
    given: GivenSettings,
    settings: Settings,
    variables: Variables,
}

impl Started {
    fn reread(&self, text: &TextFile) -> Result<RegionSettings, FileError> {
        let refuse = |cause: String| text.source().error(cause);
        let given = self.given.with_new_file(text)?;
        let new = (given.validated(&self.variables)).map_err(|it| refuse(it.to_string()))?;
        if let Some(mistake) = queues_without_region(&new).pop() {
            return Err(refuse(mistake));
        }
        if let Some(change) = self.fundamental_change(&new) {
            return Err(refuse(format!("a change of {change} needs a restart")));
        }
        let all = given.raw.iter().chain(&self.given.raw).map(|it| it.flag);
        let differs = |flag: &&str| {
            let [old, new] = [&self.given, &given].map(|it| it.find(flag).map(|it| &it.text));
            old != new && !RELOADED.contains(flag)
        };
        let pending: BTreeSet<_> = all.filter(differs).collect();
        if !pending.is_empty() {
            let pending = and_list(pending);
            log::warn!("the change of {pending} in the file takes effect only at a restart");
        }
        Ok(new.regions())
    }

    /// Names a change that the node cannot follow, and without which the rest could do harm. For
    /// example, a cache that has become a queue would go on evicting.
    fn fundamental_change(&self, new: &Settings) -> Option<&'static str> {
        let old = &self.settings;
        let region = new.member_regions.get(&old.address);
        if region.is_some_and(|it| Some(it) != old.redis_site.as_ref()) {
            Some("this node's own region")
        } else if new.redis_port.is_none() {
            Some("redis-port")
        } else if (&new.evict, &new.redis_sessions) != (&old.evict, &old.redis_sessions) {
            Some("the evictable keys, as by the role cache or sessions,")
        } else if new.key_roles().global != old.key_roles().global {
            Some("the global keys")
        } else {
            None
        }
    }
}
