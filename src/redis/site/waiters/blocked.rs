//! The blocked commands of this node's clients, and the owners at which they are listed.
//!
//! Invariant: after each review, every key of a command is listed over the present connection to
//! its owner. A command with a key that no owner takes is woken once a second instead.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::outbox::Outbox;
use crate::core::id::{Address, Scope, ShardId};
use crate::core::wire::relay::{Condition, TicketId, WaiterMessage};
use crate::redis::exec::Executor;
use crate::redis::site::site_of;
use crate::redis::state::key_home::KeyHome;
use crate::redis::state::tickets::Wait;
use crate::service::site::RelayChannel;

const UNLISTED_INTERVAL: Duration = Duration::from_secs(1);

/// An owner, and the connection to it unless it is this node.
struct Listing {
    owner: Address,
    channel: Option<Arc<RelayChannel>>,
}

impl PartialEq for Listing {
    fn eq(&self, other: &Self) -> bool {
        let [own, theirs] = [self, other].map(|it| it.channel.as_ref().map(Arc::as_ptr));
        self.owner == other.owner && own == theirs
    }
}

struct BlockedCommand {
    wait: Wait,
    /// One for each key.
    owners: Vec<Option<Address>>,
}

pub(super) struct Blocked {
    executor: Rc<Executor>,
    outbox: Rc<Outbox>,
    commands: BTreeMap<TicketId, BlockedCommand>,
    /// The choices under which the commands are listed, for so many shards.
    listings: BTreeMap<(KeyHome, ShardId), Option<Listing>>,
    shard_count: u32,
    unlisted_woken_at: Instant,
}

impl Blocked {
    pub(super) fn new(executor: Rc<Executor>, outbox: Rc<Outbox>) -> Self {
        Self {
            executor,
            outbox,
            commands: BTreeMap::new(),
            listings: BTreeMap::new(),
            shard_count: 0,
            unlisted_woken_at: Instant::now(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Lists a command, or lists it again in its old place.
    pub(super) fn add(&mut self, ticket: TicketId, wait: Wait) {
        let topology = self.executor.store.handle().topology();
        if self.is_empty() {
            self.listings.clear();
            self.shard_count = topology.map.shard_count();
        }
        let waited_us = u64::try_from(wait.began.elapsed().as_micros()).unwrap_or(u64::MAX);
        let mut earlier = self
            .commands
            .remove(&ticket)
            .into_iter()
            .flat_map(|it| it.owners);
        let mut owners = Vec::with_capacity(wait.keys.len());
        for (key, wanted) in &wait.keys {
            let owner = self.owner_for(wait.home, topology.map.shard_of(key));
            if let Some(former) = earlier.next().flatten().filter(|it| Some(*it) != owner) {
                self.outbox
                    .send(former, WaiterMessage::Leave(ticket, key.clone()));
            }
            if let Some(owner) = owner {
                let message = WaiterMessage::Wait {
                    ticket,
                    key: key.clone(),
                    wanted: *wanted,
                    waited_us,
                };
                self.outbox.send(owner, message);
            }
            owners.push(owner);
        }
        self.commands
            .insert(ticket, BlockedCommand { wait, owners });
    }

    pub(super) fn remove(&mut self, ticket: TicketId) {
        let Some(command) = self.commands.remove(&ticket) else {
            return;
        };
        for ((key, _), owner) in command.wait.keys.into_iter().zip(command.owners) {
            if let Some(owner) = owner {
                self.outbox.send(owner, WaiterMessage::Leave(ticket, key));
            }
        }
    }

    pub(super) fn wake(&self, ticket: TicketId) {
        if let Some(command) = self.commands.get(&ticket) {
            command.wait.wake.notify_one();
        }
    }

    /// Lists all commands again if an owner or its connection has changed.
    pub(super) fn review(&mut self) {
        let shard_count = self.executor.store.handle().topology().map.shard_count();
        let mut listings = self.listings.iter();
        if shard_count != self.shard_count
            || listings.any(|((home, shard), it)| *it != self.choose(*home, *shard))
        {
            self.shard_count = shard_count;
            self.listings.clear();
            let waits: Vec<_> = self
                .commands
                .iter()
                .map(|(ticket, it)| (*ticket, it.wait.clone()))
                .collect();
            for (ticket, wait) in waits {
                self.add(ticket, wait);
            }
        }
        if self.listings.values().any(Option::is_none)
            && self.unlisted_woken_at.elapsed() >= UNLISTED_INTERVAL
        {
            self.unlisted_woken_at = Instant::now();
            for command in self
                .commands
                .values()
                .filter(|it| it.owners.contains(&None))
            {
                command.wait.wake.notify_one();
            }
        }
    }

    fn owner_for(&mut self, home: KeyHome, shard: ShardId) -> Option<Address> {
        if !self.listings.contains_key(&(home, shard)) {
            self.listings
                .insert((home, shard), self.choose(home, shard));
        }
        self.listings[&(home, shard)].as_ref().map(|it| it.owner)
    }

    /// Chooses the home if it is an owner, and otherwise the first owner in its site. All nodes
    /// thus choose the same, which gives their waiters one order.
    fn choose(&self, home: KeyHome, shard: ShardId) -> Option<Listing> {
        let site = site_of(&self.executor);
        let topology = self.executor.store.handle().topology();
        site.handle.read(|view, now| {
            let homes = &view.homes;
            let report_of = |node| {
                if node == topology.own_address {
                    Some(homes.report())
                } else {
                    homes.report_of(node)
                }
            };
            let home = match (site.site_of(home), home.scope()) {
                (Some(name), _) => homes.home_of_other(name, now).or(homes.home(Scope::Site)),
                (None, scope) => homes.home(scope),
            };
            let home_site = home.and_then(report_of).map(|it| &it.member.site);
            let owners = topology.members(shard)?.into_iter().filter_map(|node| {
                let report = report_of(node)?;
                let is_unfit = report.seniority.condition != Condition::Healthy;
                Some((
                    Some(node) != home,
                    is_unfit,
                    Some(&report.member.site) != home_site,
                    node,
                ))
            });
            let (.., owner) = owners.min()?;
            Some(Listing {
                owner,
                channel: view.channels.get(&owner).cloned(),
            })
        })
    }
}
