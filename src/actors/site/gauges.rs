//! Logs and exports which nodes are this node's homes, the nodes that run its Redis commands.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Millis;
use crate::core::id::{Address, Scope, Zone};
use crate::core::redis::home::Homes;
use crate::core::wire::election::Roster;
use crate::metrics::Metrics;

/// A node warns once it has had no home for this long, so that even the last resort has failed.
const HOMELESS_WARNING_MS: Millis = 15_000;

/// Logs and exports changes of the homes (the nodes that run Redis commands). It remembers the
/// state that it last reported.
#[derive(Debug)]
pub(super) struct HomeGauges {
    metrics: Metrics,
    shown: [Option<Address>; 2],
    /// The last known home of each scope (a class of keys). While a scope has no home, its entry in
    /// `shown` is `None`, but its entry here keeps the previous home.
    latest: [Option<Address>; 2],
    detours: Vec<Address>,
    has_global_keys: bool,
    /// This home's roster and absent nodes, and whether the site is protected; `None` if this node
    /// is not the home.
    roster: Option<(Roster, BTreeSet<Address>, bool)>,
    old_peer: Option<Address>,
    is_homeless: bool,
    /// For each other site whose job queues are unreachable or have been taken over, the state that
    /// was last reported: "out of reach" or "taken over".
    lost_queues: BTreeMap<Zone, &'static str>,
}

impl HomeGauges {
    pub(super) fn new(metrics: Metrics, has_global_keys: bool) -> Self {
        for scope in Scope::ALL {
            metrics
                .redis_home_changes
                .with_label_values(&[scope.name()]);
        }
        metrics.redis_healthy.with_label_values::<&str>(&[]);
        Self {
            metrics,
            shown: [None; 2],
            latest: [None; 2],
            detours: Vec::new(),
            has_global_keys,
            roster: None,
            old_peer: None,
            is_homeless: false,
            lost_queues: BTreeMap::new(),
        }
    }

    pub(super) fn update(&mut self, homes: &Homes, now: Millis) {
        self.show_lost_queues(homes, now);
        self.show_roster(homes);
        self.show_readiness(homes, now);
        for scope in Scope::ALL
            .into_iter()
            .take(1 + usize::from(self.has_global_keys))
        {
            if homes.home(scope) != self.shown[scope as usize] {
                self.show(scope, homes.home(scope));
            }
        }
        if homes.peers.detours().ne(self.detours.iter().copied()) {
            self.detours = homes.peers.detours().collect();
            self.metrics.redis_detour.reset();
            for peer in &self.detours {
                self.metrics
                    .redis_detour
                    .with_label_values(&[peer.to_string()])
                    .set(1);
            }
        }
        self.metrics
            .redis_healthy
            .with_label_values::<&str>(&[])
            .set(homes.is_fit(now).into());
    }

    fn show_readiness(&mut self, homes: &Homes, now: Millis) {
        let has_home = self.metrics.redis_has_home.with_label_values::<&str>(&[]);
        has_home.set(homes.has_home(now).into());
        let is_homeless = homes.homeless_ms(now) >= HOMELESS_WARNING_MS;
        if !std::mem::replace(&mut self.is_homeless, is_homeless) && is_homeless {
            log::warn!(
                "the Redis port has no home, and refuses data commands; see `causet status`"
            );
        }
        if std::mem::replace(&mut self.old_peer, homes.old_peer()) == self.old_peer {
            return;
        }
        let gauges = &self.metrics.redis_old_peer;
        gauges.reset();
        if let Some(peer) = self.old_peer {
            gauges.with_label_values(&[peer.to_string()]).set(1);
            log::warn!("the Redis port refuses data commands until {peer} is upgraded from 0.7.0");
        }
    }

    fn show_roster(&mut self, homes: &Homes) {
        let record = homes.record().filter(|_| homes.accession().is_some());
        // A change shows once it is complete, when the former roster has become the new one.
        let record = record.filter(|it| it.number > 0 || it.former == it.roster);
        let roster = record.map(|it| (it.former.clone(), it.absent.clone(), homes.is_protected()));
        let before = std::mem::replace(&mut self.roster, roster);
        if before == self.roster {
            return;
        }
        let metrics = &self.metrics;
        metrics.redis_roster.reset();
        metrics.redis_protected.reset();
        metrics.redis_absent_node.reset();
        let Some((roster, absent, is_protected)) = &self.roster else {
            return;
        };
        let mut names = Vec::new();
        for voter in roster.voters() {
            let role = if Some(voter) == roster.witness {
                "witness"
            } else {
                "member"
            };
            let node = voter.address.to_string();
            metrics
                .redis_roster
                .with_label_values(&[&node, role])
                .set(1);
            names.push(format!("{node} ({role})"));
        }
        if before.is_none_or(|it| it.0 != *roster) {
            log::info!("the roster of the Redis port is {}", names.join(", "));
        }
        let protected = metrics.redis_protected.with_label_values::<&str>(&[]);
        protected.set((*is_protected).into());
        for node in absent {
            metrics
                .redis_absent_node
                .with_label_values(&[node.to_string()])
                .set(1);
        }
    }

    fn show_lost_queues(&mut self, homes: &Homes, now: Millis) {
        let lost: BTreeMap<_, _> = homes
            .queues_out_of_reach(now)
            .map(|it| (it.clone(), "out of reach"))
            .chain(homes.taken_over().map(|it| (it.clone(), "taken over")))
            .collect();
        if lost == self.lost_queues {
            return;
        }
        for site in self.lost_queues.keys().filter(|it| !lost.contains_key(it)) {
            log::info!("the queues of {site} are within reach again");
        }
        let gauges = &self.metrics.redis_lost_queues;
        gauges.reset();
        for (site, state) in &lost {
            gauges
                .with_label_values(&[&*site.to_string(), state])
                .set(1);
            if self.lost_queues.get(site) != Some(state) {
                log::warn!("the queues of {site} are {state}");
            }
        }
        self.lost_queues = lost;
    }

    fn show(&mut self, scope: Scope, home: Option<Address>) {
        let name = scope.name();
        let gauges = &self.metrics.redis_home;
        if let Some(former) = std::mem::replace(&mut self.shown[scope as usize], home) {
            let _ = gauges.remove_label_values(&[name, &former.to_string()]);
        }
        let Some(home) = home else {
            return;
        };
        gauges.with_label_values(&[name, &home.to_string()]).set(1);
        log::info!("the {name} home of the Redis port is {home}");
        if self.latest[scope as usize]
            .replace(home)
            .is_some_and(|it| it != home)
        {
            self.metrics
                .redis_home_changes
                .with_label_values(&[name])
                .inc();
        }
    }
}
