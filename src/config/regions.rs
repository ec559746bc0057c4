//! The regions of a cluster and their nodes. Each node derives its address, view, zone and Redis
//! site from this list, and the region that serves the global keys.

use std::net::{IpAddr, SocketAddr};

use super::error::quoted;
use super::{RawSetting, SettingSource, SettingsError, parse_site, trim_value};
use crate::core::id::{Address, Zone};
use crate::prose::short_list;

/// The port of a node that is listed without a port number.
const DEFAULT_PORT: u16 = 8090;

/// The regions of a cluster and the nodes of each, as listed in the `[regions]` table or in the
/// `--region` flags of `causet init`. No node is listed twice.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Regions {
    regions: Vec<(Zone, Vec<Address>)>,
    /// The line number of the `[regions]` table in the configuration file.
    line: u32,
}

impl Regions {
    pub(super) fn at_line(line: u32) -> Self {
        let regions = Vec::new();
        Self { regions, line }
    }

    /// Adds the region `name`. `nodes` lists the region's nodes as `HOST` or `HOST:PORT`, separated
    /// by commas or whitespace.
    ///
    /// # Errors
    /// Fails if the name or a node is invalid or already listed, or if there is no node. The
    /// regions are then unchanged.
    pub fn add(&mut self, name: &str, nodes: &str) -> Result<(), String> {
        let Ok(region) = trim_value(name).parse::<Zone>() else {
            return Err(format!(
                "{} is not the name of a region; expected letters, digits, '-', '_' or '.'",
                quoted(name)
            ));
        };
        if self.iter().any(|(other, _)| *other == region) {
            return Err(format!("the region {region} is listed twice"));
        }
        let mut addresses = Vec::new();
        for entry in Self::entries(nodes) {
            let address = Self::parse_node(entry)?;
            if addresses.contains(&address) || self.region_of(address).is_some() {
                return Err(format!("the node {address} is listed twice"));
            }
            addresses.push(address);
        }
        if addresses.is_empty() {
            return Err(format!("the region {region} has no node"));
        }
        self.regions.push((region, addresses));
        Ok(())
    }

    /// Splits a list of nodes at commas and whitespace.
    pub fn entries(nodes: &str) -> impl Iterator<Item = &str> {
        let entries = nodes.split(|c: char| c == ',' || c.is_whitespace());
        entries.map(trim_value).filter(|it| !it.is_empty())
    }

    /// Parses `HOST` or `HOST:PORT`.
    ///
    /// # Errors
    /// Fails if `text` has another form.
    pub fn parse_node(text: &str) -> Result<Address, String> {
        let with_port = || match text.parse::<IpAddr>() {
            Ok(ip) => SocketAddr::new(ip, DEFAULT_PORT).try_into().ok(),
            Err(_) => format!("{text}:{DEFAULT_PORT}").parse().ok(),
        };
        with_port().or_else(|| text.parse().ok()).ok_or_else(|| {
            let text = quoted(text);
            format!("{text} is not a node; expected HOST or HOST:PORT, such as east-1")
        })
    }

    /// Iterates over the regions and their nodes, in the order in which they were listed.
    pub fn iter(&self) -> impl Iterator<Item = (&Zone, &[Address])> {
        self.regions.iter().map(|(name, nodes)| (name, &nodes[..]))
    }

    /// Iterates over the nodes of all regions.
    pub fn nodes(&self) -> impl Iterator<Item = Address> {
        self.iter().flat_map(|(_, nodes)| nodes).copied()
    }

    /// Returns the nodes of `region`, or `None` if it is not listed.
    pub fn nodes_of(&self, region: &Zone) -> Option<&[Address]> {
        self.iter().find(|it| it.0 == region).map(|it| it.1)
    }

    /// Returns the region of `node`, or `None` if it is not listed.
    pub fn region_of(&self, node: Address) -> Option<&Zone> {
        let (region, _) = self.iter().find(|(_, nodes)| nodes.contains(&node))?;
        Some(region)
    }

    /// Returns the settings of the node `own`, or `None` if it is not listed.
    pub fn settings_of(&self, own: Address, has_redis_port: bool) -> Option<Vec<RawSetting>> {
        let region = self.region_of(own)?.to_string();
        let view: Vec<_> = self.nodes().map(|it| it.to_string()).collect();
        let mut settings = vec![
            ("socket-address", own.to_string()),
            ("view", view.join(",")),
            ("zone", region.clone()),
        ];
        if has_redis_port {
            settings.push(("redis-site", region));
        }
        // Listen only on the node's own loopback address, so that nodes at 127.0.0.1, 127.0.0.2 and
        // so on can use the same ports on one machine.
        if let Some(socket) = own.socket().filter(|it| it.ip().is_loopback()) {
            settings.push(("listen", socket.ip().to_string()));
        }
        let raw = settings.iter().map(|(flag, text)| self.setting(flag, text));
        Some(raw.collect())
    }

    /// Returns the default of `redis-global-site`, which is the first region.
    pub fn default_global_site(&self) -> Option<RawSetting> {
        let (first, _) = self.iter().next()?;
        Some(self.setting("redis-global-site", &first.to_string()))
    }

    /// Checks that `given` is blank or names one of these regions.
    ///
    /// # Errors
    /// Fails if the value is not the name of a listed region.
    pub fn check_listed(&self, given: &RawSetting) -> Result<(), SettingsError> {
        let names = || self.iter().map(|(name, _)| name);
        match parse_site(given)? {
            Some(site) if names().all(|it| *it != site) => {
                let expected = format!("one of {}", short_list(names()));
                Err(given.invalid(&given.text, "is not in [regions]", expected))
            }
            _ => Ok(()),
        }
    }

    fn setting(&self, flag: &'static str, text: &str) -> RawSetting {
        let source = SettingSource::File {
            name: "[regions]",
            line: self.line,
        };
        RawSetting::new(flag, source, text)
    }

    /// Returns the nodes whose host is `host_name`. If there are none, returns the nodes whose host
    /// differs from `host_name` only by a domain suffix.
    pub fn nodes_named(&self, host_name: &str) -> Vec<Address> {
        let own = host_name.to_ascii_lowercase();
        let named = |matches: &dyn Fn(&str) -> bool| -> Vec<Address> {
            let names = self.nodes().filter(|it| it.socket().is_none());
            names.filter(|it| matches(&it.host())).collect()
        };
        let is_short_for = |short: &str, long: &str| long.split('.').next() == Some(short);
        let exact = named(&|host| host == own);
        if exact.is_empty() {
            named(&|host| is_short_for(host, &own) || is_short_for(&own, host))
        } else {
            exact
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_matches_exactly_or_else_without_its_domain() {
        let mut regions = Regions::default();
        let nodes = "a a.east b.east c d.east d.west 10.0.0.1 fd00::1";
        regions.add("all", nodes).unwrap();
        for (host_name, expected) in [
            ("A", "a"),
            ("b", "b.east"),
            ("c.example", "c"),
            ("d", "d.east d.west"),
            ("b.west", ""),
            ("10", ""),
        ] {
            let found = regions
                .nodes_named(host_name)
                .into_iter()
                .map(Address::host);
            assert_eq!(found.collect::<Vec<_>>().join(" "), expected);
        }
    }
}
