//! Logs and exports which nodes are this node's homes, the nodes that run its Redis commands.

use std::collections::BTreeMap;

use crate::core::Millis;
use crate::core::id::{Address, Scope, Zone};
use crate::core::redis::home::Homes;
use crate::core::wire::relay::Condition;
use crate::metrics::Metrics;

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
    /// For each other site whose job queues are unreachable or have been taken over, the state that
    /// was last reported: "out of reach" or "taken over".
    lost_queues: BTreeMap<Zone, &'static str>,
}

impl HomeGauges {
    pub(super) fn new(metrics: Metrics) -> Self {
        for scope in Scope::CHOSEN {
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
            lost_queues: BTreeMap::new(),
        }
    }

    pub(super) fn update(&mut self, homes: &Homes, now: Millis) {
        self.show_lost_queues(homes, now);
        for scope in Scope::CHOSEN {
            if homes.home(scope) != self.shown[scope as usize] {
                self.show(scope, homes.home(scope));
            }
        }
        if homes.detours().ne(self.detours.iter().copied()) {
            self.detours = homes.detours().collect();
            self.metrics.redis_detour.reset();
            for peer in &self.detours {
                self.metrics
                    .redis_detour
                    .with_label_values(&[peer.to_string()])
                    .set(1);
            }
        }
        let is_healthy = homes.report().seniority.condition == Condition::Healthy;
        self.metrics
            .redis_healthy
            .with_label_values::<&str>(&[])
            .set(is_healthy.into());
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
