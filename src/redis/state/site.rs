//! The state of the Redis port that concerns its site (ADR 48). The `Site` actor has the elections.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::foreign_watches::ForeignWatches;
use super::hazards::HazardLog;
use super::job_credit::JobCredit;
use super::job_databases::JobDatabases;
use super::stand_ins::StandIns;
use super::tickets::TicketOffice;
use crate::config::{Settings, SiteMemory};
use crate::core::id::{Key, Scope, Zone};
use crate::core::roles::{KeyHome, KeyRoles};
use crate::core::wire::relay::SiteReport;
use crate::redis::keyspace::names::Database;
use crate::redis::pubsub::channels::{Channels, SWITCH_MASTER};
use crate::redis::pubsub::publisher::Publisher;
use crate::redis::scripts::Scripting;
use crate::service::site::SiteHandle;

/// The Sentinel service name that most example configurations use.
const USUAL_SERVICE: &str = "mymaster";

/// The most Sentinel service names for which a change of master is announced. This number is also
/// the length limit of each name.
const SERVICES_MAX: usize = 64;

/// The state for relaying commands, and for scripts, channels and blocked commands.
#[derive(Debug)]
pub(crate) struct SiteState {
    pub(crate) handle: SiteHandle,
    name: Zone,
    pub(crate) job_databases: JobDatabases,
    pub(crate) job_credit: JobCredit,
    pub(crate) stand_ins: StandIns,
    pub(crate) tickets: TicketOffice,
    pub(crate) foreign_watches: ForeignWatches,
    pub(crate) hazards: HazardLog,
    pub(crate) memory: SiteMemory,
    pub(crate) scripting: Scripting,
    pub(crate) channels: Channels,
    pub(crate) sentinel_channels: Channels,
    pub(crate) sentinel_port: Option<u16>,
    pub(crate) publisher: Publisher,
    /// The service names that Sentinel clients have used. A change of master is announced under
    /// each name.
    services: Mutex<BTreeSet<Vec<u8>>>,
}

/// The hosts and ports at which Redis clients reach the nodes of a site.
#[derive(Debug)]
pub(crate) struct SiteEndpoints {
    pub(crate) own: (String, u16),
    /// The endpoint of the home. During an election, it is this node's own endpoint, because any
    /// node relays commands. `None` without a home.
    pub(crate) home: Option<(String, u16)>,
    /// The endpoints of all other nodes that are up.
    pub(crate) others: Vec<(String, u16)>,
    /// The Sentinel endpoints of the other nodes that have a Sentinel port.
    pub(crate) other_sentinels: Vec<(String, u16)>,
}

impl SiteState {
    pub(super) fn new(handle: SiteHandle, settings: &Settings, run: u64) -> Self {
        let name = handle.read(|view, _| view.homes.report.member.site.clone());
        let memory = settings.site_memory();
        Self {
            handle,
            memory,
            scripting: Scripting::new(memory),
            channels: Channels::new(memory),
            sentinel_channels: Channels::of_sentinel(memory),
            sentinel_port: settings.redis_sentinel_port,
            publisher: Publisher::new(name.clone(), run, memory.transit),
            services: Mutex::new([name.to_string().into(), USUAL_SERVICE.into()].into()),
            name,
            job_databases: JobDatabases::default(),
            job_credit: JobCredit::with_limit(settings.limits.bodies_max_bytes),
            hazards: HazardLog::default(),
            stand_ins: StandIns::default(),
            tickets: TicketOffice::new(settings),
            foreign_watches: ForeignWatches::new(run),
        }
    }

    pub(crate) fn name(&self) -> &Zone {
        &self.name
    }

    /// Returns the present roles of the keys.
    pub(crate) fn roles(&self) -> Arc<KeyRoles> {
        self.handle.view.get().homes.roles.clone()
    }

    /// Returns the home for the keys of `database`. That is the site's home, unless the whole
    /// database is global or assigned to one site.
    pub(crate) fn home_of_database(&self, database: Database) -> KeyHome {
        self.roles().home_of(&Key::new(&database.prefix(b"")))
    }

    /// True if `database` is configured to hold job queues.
    pub(crate) fn is_queue(&self, database: Database) -> bool {
        let home = self.home_of_database(database);
        self.roles().assignments.is_queue(home)
    }

    /// True if some keys may be job queues.
    pub(crate) fn may_have_jobs(&self) -> bool {
        let roles = self.roles();
        !(roles.assignments.is_empty() && roles.global.is_empty() && self.job_databases.is_empty())
    }

    /// True if `database` belongs to a site that is unreachable. This node must then remove none of
    /// its keys.
    pub(crate) fn is_out_of_reach(&self, database: Database) -> bool {
        let keys = self.home_of_database(database);
        (self.handle).read(|view, now| view.homes.is_out_of_reach(keys, now))
    }

    /// True if the keys with this `home` belong to another site, in whose place this home runs
    /// their commands.
    pub(crate) fn stands_in_for(&self, home: KeyHome) -> bool {
        (self.handle.view.get().homes.site_of(home)).is_some_and(|it| *it != self.name)
    }

    pub(crate) fn endpoints(&self) -> SiteEndpoints {
        self.handle.read(|view, now| {
            let homes = &view.homes;
            let endpoint = |report: &SiteReport| report.member.endpoint.clone();
            let peers = || homes.peers.nodes_of(&self.name, now);
            let home = peers().find(|it| Some(it.0) == homes.home(Scope::Site));
            SiteEndpoints {
                own: endpoint(&homes.report),
                home: (homes.has_home(now))
                    .then(|| endpoint(home.map_or(&homes.report, |it| it.1))),
                others: peers().map(|it| endpoint(it.1)).collect(),
                other_sentinels: peers()
                    .filter_map(|(_, it)| {
                        Some((it.member.endpoint.0.clone(), it.member.sentinel_port?))
                    })
                    .collect(),
            }
        })
    }

    /// Returns the service names that SENTINEL MASTERS lists. redis-py works only with a name from
    /// this list.
    pub(crate) fn listed_services(&self) -> Vec<String> {
        let mut services = vec![self.name.to_string(), USUAL_SERVICE.to_owned()];
        services.dedup();
        services
    }

    pub(crate) fn add_service(&self, name: &[u8]) {
        let mut services = self.services();
        if services.len() < SERVICES_MAX
            && name.len() <= SERVICES_MAX
            && name.iter().all(u8::is_ascii_graphic)
        {
            services.insert(name.to_vec());
        }
    }

    /// Publishes `+switch-master` to Sentinel clients, because the node that runs the site's
    /// commands has changed.
    pub(crate) fn announce_switch(&self, from: &(String, u16), to: &(String, u16)) {
        let addresses = format!(" {} {} {} {}", from.0, from.1, to.0, to.1);
        let services = self.services().clone();
        for service in services {
            let message = [&service, addresses.as_bytes()].concat();
            self.channels.deliver(SWITCH_MASTER, &message);
            self.sentinel_channels.deliver(SWITCH_MASTER, &message);
        }
    }

    fn services(&self) -> MutexGuard<'_, BTreeSet<Vec<u8>>> {
        self.services.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
