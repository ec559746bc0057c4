//! Finds settings that contradict the `[regions]` table of the configuration file, or that
//! are unusual in combination with that table.

use std::net::IpAddr;

use super::args::GivenSettings;
use crate::config::{RawSetting, Regions, Settings};
use crate::prose::short_list;

/// Returns a line for each flag or variable that overrides the zone or Redis site that `[regions]`
/// gives this node, and whether the line is an error. A node in the wrong site would grant locks
/// that the other nodes of its region have already granted. A zone may be finer than a region.
pub(super) fn overrides(given: &GivenSettings) -> Vec<(bool, String)> {
    let derived = (given.overridden.iter()).filter(|it| ["zone", "redis-site"].contains(&it.flag));
    let describe = |listed: &RawSetting| {
        let winner = given.find(listed.flag);
        let winner = winner.filter(|it| !it.text.eq_ignore_ascii_case(&listed.text))?;
        let mut regions = given.regions.as_ref()?.iter();
        let names_region = regions.any(|(name, _)| name.to_string() == winner.text);
        let text = format!(
            "{} is {:?}, but [regions] puts this node into {}",
            winner.source, winner.text, listed.text
        );
        Some((listed.flag == "redis-site" || names_region, text))
    };
    derived.filter_map(describe).collect()
}

/// Returns warnings about a configuration with `[regions]` that is unusual, but may be intended.
pub(super) fn doubts(settings: &Settings, given: &GivenSettings) -> Vec<String> {
    let Some(regions) = &given.regions else {
        return Vec::new();
    };
    let mut doubts = Vec::from_iter(regions_without_queue(settings, regions));
    doubts.extend(nodes_at_redis_port(settings, regions));
    doubts.extend(loopback_only(settings));
    doubts
}

pub(super) fn queues_without_region(settings: &Settings) -> Vec<String> {
    let listed = &settings.member_regions;
    let assigned = settings.redis_home.pairs().filter(|_| !listed.is_empty());
    let unknown = assigned.filter(|(site, _)| listed.values().all(|name| name != *site));
    unknown
        .map(|(site, prefix)| {
            format!("the jobs under {prefix} belong to {site}, which [regions] does not list")
        })
        .collect()
}

/// Warns if one region has several job queue databases and another region has none, which suggests
/// a typo. A single queue for the whole cluster is common, and gets no warning.
fn regions_without_queue(settings: &Settings, regions: &Regions) -> Option<String> {
    let names = || regions.iter().map(|(name, _)| name);
    let count = |name| {
        (settings.redis_home.pairs())
            .filter(|it| it.0 == name)
            .count()
    };
    let several = names().find(|it| count(*it) > 1)?;
    let none = names().find(|it| count(*it) == 0)?;
    Some(format!(
        "{several} has several databases for jobs and {none} has none, so {none} cannot take jobs \
         while {several} is out of reach"
    ))
}

fn nodes_at_redis_port(settings: &Settings, regions: &Regions) -> Option<String> {
    let nodes = regions.nodes();
    let nodes = short_list(nodes.filter(|it| Some(it.port()) == settings.redis_port));
    (!nodes.is_empty()).then(|| {
        format!("[regions] lists {nodes} with the Redis port; give the port for HTTP and peers")
    })
}

fn loopback_only(settings: &Settings) -> Option<String> {
    let listen = settings.listen.filter(IpAddr::is_loopback)?;
    let own = settings.address.socket()?;
    (own.ip() != listen && settings.view.len() > 1)
        .then(|| format!("this node listens only at {listen}, but its peers connect to {own}"))
}
