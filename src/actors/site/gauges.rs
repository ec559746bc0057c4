//! Shows a node's homes in its metrics and its log.

use crate::core::home::Homes;
use crate::core::id::{Address, Scope};
use crate::core::wire::relay::Condition;
use crate::metrics::Metrics;

#[derive(Debug)]
pub(super) struct HomeGauges {
    metrics: Metrics,
    shown: [Option<Address>; 2],
    /// Unlike `shown`, these outlast the search for a home.
    latest: [Option<Address>; 2],
    detours: Vec<Address>,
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
        }
    }

    pub(super) fn update(&mut self, homes: &Homes) {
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
