//! Divides the replicas of a local cluster among the sites of `--redis-site`.

use crate::config::{RawSetting, SettingsError, parse_site};
use crate::core::id::Zone;
use crate::prose::short_list;

/// The default number of replicas in each site, if there are several sites and `--nodes` is not
/// given. The default is two, so that a site survives the loss of one replica.
pub(super) const NODES_PER_SITE: u64 = 2;

/// Parses comma-separated site names. A blank value gives an empty list.
pub(super) fn parse(raw: &RawSetting) -> Result<Vec<Zone>, SettingsError> {
    let mut sites = Vec::new();
    for part in raw.text.split(',') {
        match parse_site(&RawSetting::new(raw.flag, raw.source, part))? {
            Some(site) if sites.contains(&site) => {
                let expected = "each site once, such as east,west; --nodes sets their size";
                return Err(raw.invalid(part, "is repeated", expected));
            }
            site => sites.extend(site),
        }
    }
    Ok(sites)
}

/// Returns the site that serves the global keys: the `given` one, or else the first of `sites`.
/// Fails if no replica is in the given site.
pub(super) fn global(given: Option<&RawSetting>, sites: &[Zone]) -> Result<Zone, SettingsError> {
    let default = [Zone::default_region()];
    let sites = if sites.is_empty() { &default } else { sites };
    match given.zip(given.map(parse_site).transpose()?.flatten()) {
        None => Ok(sites[0].clone()),
        Some((_, site)) if sites.contains(&site) => Ok(site),
        Some((raw, _)) => {
            let expected = format!("one of {}", short_list(sites));
            Err(raw.invalid(&raw.text, "is not in --redis-site", expected))
        }
    }
}

/// Returns the site of each of `nodes` replicas, or an empty list if there are no sites.
///
/// Each site gets consecutive replicas. The initial shard map assigns replicas to shards
/// round-robin, so each site then holds as many different shards as the site's size allows.
pub(super) fn assign(sites: &[Zone], nodes: usize) -> Vec<Zone> {
    (0..nodes)
        .filter_map(|index| sites.get(index * sites.len() / nodes).cloned())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::SettingSource;

    fn sites_of(text: &str, nodes: usize) -> Result<String, String> {
        let raw = RawSetting::new("redis-site", SettingSource::Flag("redis-site"), text);
        let sites = parse(&raw).map_err(|error| error.to_string())?;
        let names: Vec<_> = assign(&sites, nodes).iter().map(Zone::to_string).collect();
        Ok(names.join(" "))
    }

    #[test]
    fn each_site_gets_an_even_share_of_consecutive_replicas() {
        for (text, nodes, expected) in [
            ("", 3, ""),
            ("a", 3, "a a a"),
            ("b, A,", 4, "b b a a"),
            ("a,b", 3, "a a b"),
            ("a,b,c", 3, "a b c"),
        ] {
            assert_eq!(sites_of(text, nodes).unwrap(), expected);
        }
        assert!(sites_of("a,A", 2).unwrap_err().contains("is repeated"));
        assert!(sites_of("a b", 2).unwrap_err().contains("not a site name"));
    }

    #[test]
    fn the_first_site_serves_the_global_keys_unless_another_is_named() {
        let raw = |flag, text| RawSetting::new(flag, SettingSource::Flag(flag), text);
        let chosen = |given, sites| {
            let sites = parse(&raw("redis-site", sites)).unwrap();
            let site = global(Some(&raw("redis-global-site", given)), &sites);
            site.map_or_else(|error| error.to_string(), |site| site.to_string())
        };
        assert_eq!(chosen("", ""), "default");
        assert_eq!(chosen("", "west,east"), "west");
        assert_eq!(chosen("East", "west,east"), "east");
        assert!(chosen("north", "west,east").contains("is not in --redis-site"));
    }
}
