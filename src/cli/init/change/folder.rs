//! Reads the directory of `causet init`, and computes and writes the updates of its files.

use std::fmt::Write;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::Path;

use super::{Change, ChangeKind, Stop, config_edit};
use crate::cli::init::plan::{CONFIG_FILE, CREDENTIALS_DIRECTORY, haproxy_file, hosts_of};
use crate::cli::init::{PUBLIC, balancer};
use crate::cli::replica::parse_file;
use crate::config::{REDIS_KEY_ROOT, Regions, Settings};
use crate::core::accounting::databases::DATABASES;
use crate::core::id::{Address, Zone};
use crate::prose::{and_list, short_list};
use crate::security::directory::{CredentialsDirectory, LOCAL_HOSTS, replace_file};
use crate::security::file::{FileSource, TextFile};
use crate::terminal::escape;

/// The contents of `causet.toml`.
#[derive(Debug)]
pub(super) struct Folder {
    text: String,
    pub(super) regions: Regions,
    pub(super) redis_port: u16,
    pub(super) uses_tls: bool,
    /// The settings of the first node that concern its keys.
    settings: Settings,
    /// Keeps another command from changing the files meanwhile.
    _lock: Option<File>,
}

impl Folder {
    /// Reads the current directory.
    pub(super) fn open() -> Result<Self, String> {
        let lock = File::open(".").ok().filter(|it| it.lock().is_ok());
        let text = config_source().read().map_err(|error| {
            format!("{error}; run this command in the directory of `causet init`")
        })?;
        Ok(Self {
            _lock: lock,
            ..Self::parse(&text)?
        })
    }

    fn parse(text: &TextFile) -> Result<Self, String> {
        let file = parse_file(text).map_err(|it| it.to_string())?;
        let lacks =
            |part| format!("{CONFIG_FILE} has no {part}, so `causet init` did not write it");
        let regions = file.regions.ok_or_else(|| lacks("[regions]"))?;
        let mut raw = file.settings;
        let uses_tls = (raw.iter()).any(|it| ["credentials", "tls-cert-file"].contains(&it.flag));
        // The other settings may name files that exist only at the nodes.
        raw.retain(|it| {
            it.flag.starts_with("redis-") || ["evict", "shard-count"].contains(&it.flag)
        });
        let first = regions.nodes().next();
        raw.extend(
            first
                .and_then(|it| regions.settings_of(it, true))
                .into_iter()
                .flatten(),
        );
        raw.extend(regions.default_global_site());
        let settings = Settings::validated(&raw).map_err(|it| it.to_string())?;
        Ok(Self {
            text: text.text().to_owned(),
            regions,
            redis_port: settings.redis_port.ok_or_else(|| lacks("redis-port"))?,
            uses_tls,
            settings,
            _lock: None,
        })
    }

    pub(super) fn region_names(&self) -> String {
        short_list(self.regions.iter().map(|it| it.0))
    }

    /// Returns the databases that have the role `queue` for `region`.
    pub(super) fn queues_of(&self, region: &Zone) -> Vec<u8> {
        let queues = self
            .settings
            .redis_home
            .queues()
            .filter(|it| it.0 == region);
        let number = |prefix: &str| prefix.strip_circumfix(REDIS_KEY_ROOT, '/')?.parse().ok();
        let mut numbers: Vec<u8> = queues.filter_map(|it| number(it.1)).collect();
        numbers.sort_unstable();
        numbers
    }

    pub(super) fn serves_global_keys(&self, region: &Zone) -> bool {
        self.is_global_site(region) && !self.settings.key_roles().global.is_empty()
    }

    fn is_global_site(&self, region: &Zone) -> bool {
        self.settings.redis_global_site.as_ref() == Some(region)
    }

    /// True if no setting names a key of `database`.
    pub(super) fn is_unmentioned(&self, database: u8) -> bool {
        let Settings {
            evict,
            redis_global,
            redis_home,
            ..
        } = &self.settings;
        let all = [evict, redis_global, &redis_home.prefixes()];
        !all.iter().any(|it| it.overlaps(&prefix_of(database)))
    }

    /// Iterates over the databases to which no setting gives a role as a whole.
    pub(super) fn databases_without_role(&self) -> impl Iterator<Item = u8> {
        let Settings {
            evict,
            redis_global,
            redis_home,
            ..
        } = &self.settings;
        (0..DATABASES).filter(move |database| {
            let homes = redis_home.pairs().map(|it| it.1);
            let mut all = evict.iter().chain(redis_global.iter()).chain(homes);
            !all.any(|it| prefix_of(*database).starts_with(it))
        })
    }
}

pub(super) fn prefix_of(database: u8) -> String {
    format!("{REDIS_KEY_ROOT}{database}/")
}

fn config_source() -> FileSource {
    FileSource::new("the configuration", Path::new(CONFIG_FILE))
}

fn credentials() -> CredentialsDirectory {
    CredentialsDirectory::at(Path::new(CREDENTIALS_DIRECTORY))
}

/// One file before and after a change. `None` stands for no file.
#[derive(Debug)]
struct FileUpdate {
    name: String,
    old: Option<String>,
    new: Option<String>,
}

impl FileUpdate {
    /// Gives the new text the line ends of the old one.
    fn new(name: String, old: Option<String>, new: Option<String>) -> Self {
        let has_crlf = old.as_ref().is_some_and(|it| it.contains("\r\n"));
        let end = if has_crlf { "\r\n" } else { "\n" };
        let new = new.map(|it| it.replace("\r\n", "\n").replace('\n', end));
        Self { name, old, new }
    }
}

/// The files as they must be after a change.
#[derive(Debug)]
pub(super) struct Updates {
    pub(super) after: Folder,
    /// True if the change gives some jobs or the global keys to another region.
    pub(super) moves_keys: bool,
    /// The edits that the operator must make, because the command cannot.
    pub(super) by_hand: Vec<String>,
    /// The hosts of a new certificate; `None` if the present one stays.
    certificate: Option<Vec<String>>,
    files: [FileUpdate; 2],
}

impl Updates {
    pub(super) fn of(before: &Folder, change: &Change) -> Result<Self, Stop> {
        let region = &change.region;
        let text = config_edit::apply(&before.text, change, before.is_global_site(region));
        let text = text.map_err(|it| Stop::Failed(format!("{CONFIG_FILE}: {it}")))?;
        let after = Folder::parse(&config_source().with_text(&*text));
        let after = after.map_err(|it| Stop::Failed(format!("after this change, {it}")))?;
        hosts_of(&after.regions, after.redis_port).map_err(Stop::Usage)?;
        let mut homes = after.settings.redis_home.pairs();
        if let ChangeKind::RemoveRegion { .. } = change.kind
            && let Some((_, prefix)) = homes.find(|it| it.0 == region)
        {
            return Err(Stop::Failed(format!(
                "{CONFIG_FILE} gives the keys under {prefix} to {region}; name another region there"
            )));
        }
        drop(homes);
        let mut by_hand = Vec::new();
        let config = FileUpdate::new(
            CONFIG_FILE.to_owned(),
            Some(before.text.clone()),
            Some(text),
        );
        let has_successor = matches!(change.kind, ChangeKind::RemoveRegion { successor: Some(_) });
        Ok(Self {
            moves_keys: has_successor
                && (before.serves_global_keys(region) || !before.queues_of(region).is_empty()),
            certificate: certificate_hosts(&after, change, &mut by_hand),
            files: [balancer_update(&after, change, &mut by_hand)?, config],
            by_hand,
            after,
        })
    }

    pub(super) fn write(&self) -> Result<(), String> {
        if let Some(hosts) = &self.certificate {
            credentials()
                .set_hosts(hosts)
                .map_err(|it| it.to_string())?;
        }
        for FileUpdate { name, new, .. } in self.files.iter().filter(|it| it.old != it.new) {
            // A symbolic link stays, and its target changes.
            let path = fs::canonicalize(name).unwrap_or_else(|_| name.into());
            let written = match new {
                Some(text) => replace_file(&path, text, PUBLIC),
                None => fs::rename(name, format!("{name}.removed")),
            };
            written.map_err(|error| format!("cannot write {name}: {error}"))?;
        }
        Ok(())
    }

    /// Returns the changes, with the added and removed lines of each file.
    pub(super) fn describe(&self, is_dry: bool) -> String {
        let mut text = String::new();
        // Writing to a string cannot fail.
        for file in self.files.iter().rev().filter(|it| it.old != it.new) {
            let name = &file.name;
            let _ = match (&file.old, &file.new) {
                (Some(old), Some(new)) => write!(text, "  {name}\n{}", changed_lines(old, new)),
                (None, _) => writeln!(text, "  {name}: new"),
                (_, None) => writeln!(text, "  {name}: renamed to {name}.removed"),
            };
        }
        if let Some(hosts) = &self.certificate {
            let hosts = hosts
                .iter()
                .filter(|it| !LOCAL_HOSTS.contains(&it.as_str()));
            let hosts = and_list(hosts);
            let _ = writeln!(text, "  {CREDENTIALS_DIRECTORY}/cert.pem: new, for {hosts}");
        }
        match (text.is_empty(), is_dry) {
            (true, _) => "The files already have this change.\n".to_owned(),
            (false, true) => format!("Without --dry-run, these files would change:\n{text}"),
            (false, false) => format!("Changed:\n{text}"),
        }
    }
}

fn changed_lines(old: &str, new: &str) -> String {
    let mut lines = String::new();
    for (sign, text, other) in [('-', old, new), ('+', new, old)] {
        for line in text
            .lines()
            .filter(|line| other.lines().all(|it| it != *line))
        {
            let _ = writeln!(lines, "    {sign} {}", escape::line(line.trim()));
        }
    }
    lines
}

fn balancer_update(
    after: &Folder,
    change: &Change,
    by_hand: &mut Vec<String>,
) -> Result<FileUpdate, Stop> {
    let name = haproxy_file(&change.region);
    let old = match fs::read_to_string(&name) {
        Ok(text) => Some(text),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => return Err(Stop::Failed(format!("cannot read {name}: {error}"))),
    };
    let new = after.regions.nodes_of(&change.region).map(|nodes| {
        let Some(old) = &old else {
            return balancer::new_file(&change.region, nodes, after.redis_port);
        };
        let servers = balancer::Servers {
            nodes,
            redis_port: after.redis_port,
        };
        let edit = |text: String, node: &Address| match change.kind {
            ChangeKind::RemoveNodes => servers.without_node(&text, *node),
            _ => servers.with_node(&text, *node),
        };
        change
            .nodes
            .iter()
            .try_fold(old.clone(), edit)
            .unwrap_or_else(|| {
                let hosts = and_list(nodes.iter().map(|it| it.host()));
                by_hand.push(format!("Edit {name}, so that its servers are {hosts}."));
                old.clone()
            })
    });
    Ok(FileUpdate::new(name, old, new))
}

/// Returns the hosts for a new certificate, if one is needed and the directory can sign it.
fn certificate_hosts(
    after: &Folder,
    change: &Change,
    by_hand: &mut Vec<String>,
) -> Option<Vec<String>> {
    let directory = credentials();
    let certificate = directory.read_certificate().ok();
    let is_covered = |host: &String| certificate.as_ref().is_some_and(|it| it.covers(host));
    let (listed, removed): (Vec<Address>, Vec<Address>) =
        (change.nodes.iter()).partition(|it| after.regions.region_of(**it).is_some());
    let hosts = listed.into_iter().map(Address::host);
    let missing: Vec<_> = hosts.filter(|it| !is_covered(it)).collect();
    let Some(old) = certificate
        .filter(|_| directory.has_authority())
        .map(|it| it.hosts())
    else {
        if after.uses_tls && !missing.is_empty() {
            let missing = and_list(missing);
            by_hand.push(format!(
                "Get a certificate for {missing}. This directory has no authority to sign one."
            ));
        }
        return None;
    };
    let is_needed = |host: &&String| {
        LOCAL_HOSTS.contains(&host.as_str()) || removed.iter().all(|it| it.host() != **host)
    };
    let new: Vec<_> = old
        .iter()
        .filter(is_needed)
        .cloned()
        .chain(missing)
        .collect();
    (new != old).then_some(new)
}
