//! The state of a node's part in a site, which all its threads share (ADR 48).
//!
//! [`Homes`] makes the choices. This module adds the clock, the connections, and the count of the
//! commands that the node runs as a home.
//!
//! Invariant: a command is admitted and counted under one lock. A node that is no home and counts
//! no command can therefore hand over.

pub(super) mod assembly;
pub(super) mod channel;
pub(super) mod publisher;
pub(super) mod scripting;
mod scripts;
pub(super) mod undeclared;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::timeout;

use self::channel::RelayChannel;
use self::publisher::Publisher;
use self::scripting::Scripting;
use super::channels::{Channels, SWITCH_MASTER};
use crate::config::{Settings, SiteMemory};
use crate::core::Millis;
use crate::core::home::{HANDOVER_MS, Homes, Route, Scope};
use crate::core::id::{Address, Key, Zone};
use crate::core::store::KeyPrefixes;
use crate::core::wire::relay::{HomeRole, SiteMember, SiteReport};
use crate::time::Uptime;

const HANDOVER_TIME: Duration = Duration::from_millis(HANDOVER_MS);

/// The name of Sentinel's service in most examples.
pub(super) const USUAL_SERVICE: &str = "mymaster";
/// A new home is announced under at most so many names, of at most so many bytes.
const SERVICES_MAX: usize = 64;

#[derive(Debug)]
struct SiteState {
    homes: Homes,
    channels: BTreeMap<Address, Arc<RelayChannel>>,
    /// The number of [`Stay`]s in each scope.
    running: [usize; 2],
    /// The names under which clients of Sentinel know the home.
    services: BTreeSet<Vec<u8>>,
}

#[derive(Debug)]
pub(super) struct Site {
    name: Zone,
    pub(super) global: KeyPrefixes,
    pub(super) memory: SiteMemory,
    pub(super) scripting: Scripting,
    pub(super) channels: Channels,
    pub(super) publisher: Publisher,
    uptime: Uptime,
    state: Mutex<SiteState>,
    /// Signalled at each change of the state, and at each tick.
    changed: Notify,
}

/// The hosts and ports at which Redis clients reach the nodes of a site.
#[derive(Debug)]
pub(super) struct SiteEndpoints {
    pub(super) own: (String, u16),
    /// This node's own while it seeks a home.
    pub(super) home: (String, u16),
    /// All other nodes that are up.
    pub(super) others: Vec<(String, u16)>,
}

/// A command's time at its home. A handover waits for its end.
#[derive(Debug)]
pub(super) struct Stay<'a> {
    site: &'a Site,
    scope: Scope,
}

impl Drop for Stay<'_> {
    fn drop(&mut self) {
        let mut state = self.site.lock();
        state.running[self.scope as usize] -= 1;
        if state.homes.role(self.scope) == HomeRole::Sender {
            self.site.changed.notify_waiters();
        }
    }
}

impl Site {
    /// Returns `None` for a node without a site.
    pub(super) fn new(settings: &Settings, run: u64, uptime: Uptime) -> Option<Self> {
        let name = settings.redis_site.clone()?;
        let address = settings.address.to_string();
        let host = address.rsplit_once(':')?.0.trim_matches(['[', ']']);
        let own_endpoint = (host.to_owned(), settings.redis_port?);
        let member = SiteMember {
            site: name.clone(),
            has_global_keys: !settings.redis_global.is_empty(),
            endpoint: settings.redis_announce.clone().unwrap_or(own_endpoint),
        };
        let state = SiteState {
            homes: Homes::new(settings.address, member, settings.replication.link_break_ms),
            channels: BTreeMap::new(),
            running: [0; 2],
            services: [name.to_string().into(), USUAL_SERVICE.into()].into(),
        };
        let memory = settings.site_memory();
        Some(Self {
            memory,
            scripting: Scripting::new(memory),
            channels: Channels::new(memory),
            publisher: Publisher::new(name.clone(), run, memory.transit),
            name,
            global: settings.redis_global.clone(),
            uptime,
            state: Mutex::new(state),
            changed: Notify::new(),
        })
    }

    pub(super) fn name(&self) -> &Zone {
        &self.name
    }

    /// Returns the scope of a command that names these keys.
    pub(super) fn scope_of<'k>(&self, keys: impl IntoIterator<Item = &'k Key>) -> Scope {
        if keys.into_iter().any(|it| self.global.contains(it)) {
            Scope::Global
        } else {
            Scope::Site
        }
    }

    pub(super) fn endpoints(&self) -> SiteEndpoints {
        self.read(|homes, now| {
            let endpoint = |report: &SiteReport| report.member.endpoint.clone();
            let peers = || homes.peers_in(Scope::Site, now);
            let home = peers().find(|it| Some(it.0) == homes.home(Scope::Site));
            SiteEndpoints {
                own: endpoint(homes.report()),
                home: endpoint(home.map_or(homes.report(), |it| it.1)),
                others: peers().map(|it| endpoint(it.1)).collect(),
            }
        })
    }

    pub(super) fn add_service(&self, name: &[u8]) {
        let services = &mut self.lock().services;
        if services.len() < SERVICES_MAX
            && name.len() <= SERVICES_MAX
            && name.iter().all(u8::is_ascii_graphic)
        {
            services.insert(name.to_vec());
        }
    }

    /// Tells the clients of Sentinel that the home has moved.
    pub(super) fn announce_switch(&self, from: &(String, u16), to: &(String, u16)) {
        let addresses = format!(" {} {} {} {}", from.0, from.1, to.0, to.1);
        let services = self.lock().services.clone();
        for service in services {
            self.channels
                .deliver(SWITCH_MASTER, &[&service, addresses.as_bytes()].concat());
        }
    }

    /// Admits a command if this node is its home, and otherwise returns its route.
    pub(super) fn enter(&self, scope: Scope, is_decision: bool) -> Result<Stay<'_>, Route> {
        let (mut state, now) = self.current();
        match state.homes.route(scope, is_decision, now) {
            Route::Here => {
                state.running[scope as usize] += 1;
                Ok(Stay { site: self, scope })
            }
            route => Err(route),
        }
    }

    pub(super) fn read<T>(&self, query: impl FnOnce(&Homes, Millis) -> T) -> T {
        let (state, now) = self.current();
        query(&state.homes, now)
    }

    pub(super) fn update(&self, event: impl FnOnce(&mut Homes, Millis)) {
        let (mut state, now) = self.current();
        event(&mut state.homes, now);
        self.changed.notify_waiters();
    }

    /// Waits until `query` has a result.
    pub(super) async fn until<T>(&self, query: impl Fn(&Homes, Millis) -> Option<T>) -> T {
        self.until_state(|state, now| query(&state.homes, now))
            .await
    }

    /// Waits for a limited time until this node is not the home, and has finished its commands.
    pub(super) async fn await_release(&self, scope: Scope) {
        let released = self.until_state(|state, _| {
            let is_sender = state.homes.role(scope) == HomeRole::Sender;
            (is_sender && state.running[scope as usize] == 0).then_some(())
        });
        let _ = timeout(HANDOVER_TIME, released).await;
    }

    /// Gives up the node's homes, and waits for a limited time until their successors serve.
    pub(super) async fn leave(&self) {
        let roles = self.read(|homes, _| homes.report().roles);
        self.update(Homes::stop);
        let succeeded = self.until(|homes, _| {
            let is_settled = |scope| {
                roles[scope as usize] == HomeRole::Sender
                    || homes.role(scope) != HomeRole::Sender
                    || homes.role_of_home(scope) == HomeRole::Home
            };
            Scope::ALL.into_iter().all(is_settled).then_some(())
        });
        let _ = timeout(HANDOVER_TIME, succeeded).await;
    }

    async fn until_state<T>(&self, query: impl Fn(&SiteState, Millis) -> Option<T>) -> T {
        loop {
            let mut change = pin!(self.changed.notified());
            change.as_mut().enable();
            let result = {
                let (state, now) = self.current();
                query(&state, now)
            };
            match result {
                Some(result) => return result,
                None => change.await,
            }
        }
    }

    fn current(&self) -> (MutexGuard<'_, SiteState>, Millis) {
        let mut state = self.lock();
        let now = self.uptime.now();
        if state.homes.detect_pause(now) {
            self.changed.notify_waiters();
        }
        (state, now)
    }

    fn lock(&self) -> MutexGuard<'_, SiteState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The connections. Only the actors' thread changes them.
impl Site {
    pub(super) fn channel_to(&self, peer: Address) -> Option<Arc<RelayChannel>> {
        self.lock().channels.get(&peer).cloned()
    }

    pub(super) fn attach(&self, channel: &Arc<RelayChannel>) {
        self.lock().channels.insert(channel.peer, channel.clone());
        self.update(|homes, now| homes.connect(channel.peer, now));
    }

    /// True unless the channel has ended, or a later one has replaced it.
    pub(super) fn is_current(&self, channel: &Arc<RelayChannel>) -> bool {
        self.channel_to(channel.peer)
            .is_some_and(|it| Arc::ptr_eq(&it, channel))
    }

    pub(super) fn detach(&self, channel: &Arc<RelayChannel>) {
        if self.is_current(channel) {
            self.update(|homes, now| homes.disconnect(channel.peer, now));
            self.lock().channels.remove(&channel.peer);
        }
        self.publisher.detach(channel);
        channel.close();
    }
}
