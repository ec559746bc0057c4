//! Shows a node's homes, scripts and subscribers in its metrics.

use crate::core::id::{Address, Scope};
use crate::core::wire::relay::Condition;
use crate::metrics::{Metrics, as_gauge};
use crate::redis::site::Site;

#[derive(Debug)]
pub(super) struct SiteGauges<'a> {
    site: &'a Site,
    metrics: &'a Metrics,
    shown: [Option<Address>; 2],
    /// Unlike `shown`, these outlast the search for a home.
    latest: [Option<Address>; 2],
}

impl<'a> SiteGauges<'a> {
    pub(super) fn new(site: &'a Site, metrics: &'a Metrics) -> Self {
        metrics
            .redis_site
            .with_label_values(&[site.name().to_string()])
            .set(1);
        for prefix in site.global.names() {
            metrics
                .redis_global_prefix
                .with_label_values(&[prefix])
                .set(1);
        }
        for scope in Scope::ALL {
            metrics
                .redis_home_changes
                .with_label_values(&[scope.name()]);
        }
        for outcome in ["answered", "refused", "unanswered"] {
            metrics.redis_relays.with_label_values(&[outcome]);
        }
        metrics.redis_fallbacks.with_label_values::<&str>(&[]);
        Self {
            site,
            metrics,
            shown: [None; 2],
            latest: [None; 2],
        }
    }

    pub(super) fn update(&mut self, running: usize) {
        let metrics = self.metrics;
        let (condition, homes) = self.site.read(|homes, _| {
            (
                homes.report().seniority.condition,
                Scope::ALL.map(|it| homes.home(it)),
            )
        });
        for (scope, home) in Scope::ALL.into_iter().zip(homes) {
            if home != self.shown[scope as usize] {
                self.show(scope, home);
            }
        }
        metrics
            .redis_healthy
            .with_label_values::<&str>(&[])
            .set((condition == Condition::Healthy).into());
        metrics
            .redis_relays_running
            .with_label_values::<&str>(&[])
            .set(as_gauge(running));
    }

    /// `arriving_bytes` are those of the messages that wait for their writes.
    pub(super) fn update_memory(&self, arriving_bytes: usize) {
        let metrics = self.metrics;
        let Site {
            scripting,
            channels,
            publisher,
            ..
        } = self.site;
        let (subscribers, subscription_bytes) = channels.size();
        let source_bytes = scripting.cache().bytes();
        for (name, bytes) in [
            ("lua", scripting.pool.memory_used()),
            ("sources", source_bytes),
            ("subscriptions", subscription_bytes),
            ("deliveries", channels.deliveries.used()),
            ("transit", publisher.queued_bytes() + arriving_bytes),
        ] {
            metrics
                .redis_site_bytes
                .with_label_values(&[name])
                .set(as_gauge(bytes));
        }
        for (cause, count) in [
            ("slow", &channels.closed_slow),
            ("missed", &channels.closed_missed),
        ] {
            let counter = metrics.redis_subscribers_closed.with_label_values(&[cause]);
            let closed = count.get() - counter.get();
            if closed > 0 {
                log::info!("closed {closed} Redis subscribers that have lost messages ({cause})");
                counter.inc_by(closed);
            }
        }
        metrics
            .redis_subscribers
            .with_label_values::<&str>(&[])
            .set(as_gauge(subscribers));
        metrics
            .redis_scripts_running
            .with_label_values::<&str>(&[])
            .set(as_gauge(scripting.pool.running()));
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
