//! Shows a node's relays, scripts and subscribers in its metrics.

use std::sync::atomic::Ordering;

use prometheus::IntGaugeVec;

use super::threads::RUNNING_MAX;
use crate::metrics::{Metrics, Unlabelled, as_gauge};
use crate::redis::resp::outage::Outage;
use crate::redis::state::site::SiteState;

/// Exports the port's settings, and starts its counters.
pub(super) fn start(site: &SiteState, metrics: &Metrics) {
    metrics.set_limit("redis-relays-max", RUNNING_MAX);
    metrics.set_limit("redis-waiters-max-bytes", site.tickets.memory.limit());
    metrics.set_limit("redis-subscriptions-max-bytes", site.memory.subscriptions);
    set(&metrics.redis_site, &site.name().to_string(), 1);
    for prefix in site.roles().global.prefixes.names() {
        set(&metrics.redis_global_prefix, prefix, 1);
    }
    for cause in Outage::ALL.map(Outage::label) {
        metrics.redis_outage_closes.with_label_values(&[cause]);
    }
    for outcome in ["answered", "refused", "unanswered"] {
        metrics.redis_relays.with_label_values(&[outcome]);
    }
    metrics.redis_unanswered_pops.series();
    metrics.redis_delegations.series();
}

/// Updates the gauges. `arriving_bytes` is the memory of the peers' messages that still wait for
/// the writes that precede them.
pub(super) fn update(site: &SiteState, metrics: &Metrics, relays: usize, arriving_bytes: usize) {
    let channels = &site.channels;
    let (subscribers, subscription_bytes) = channels.size();
    for (gauge, value) in [
        (&metrics.redis_relays_running, relays),
        (&metrics.redis_subscribers, subscribers),
        (
            &metrics.redis_scripts_running,
            site.scripting.pool.running(),
        ),
    ] {
        gauge.series().set(as_gauge(value));
    }
    let source_bytes = site.scripting.cache().bytes();
    for (name, bytes) in [
        ("lua", site.scripting.pool.memory_used()),
        ("sources", source_bytes),
        ("subscriptions", subscription_bytes),
        ("deliveries", channels.deliveries.used()),
        ("transit", site.publisher.queued_bytes() + arriving_bytes),
    ] {
        set(&metrics.redis_site_bytes, name, bytes);
    }
    let waiter_bytes = site.tickets.memory.used();
    set(&metrics.redis_waiter_bytes, "client", waiter_bytes);
    for (cause, count) in [
        ("slow", &channels.closed_slow),
        ("missed", &channels.closed_missed),
    ] {
        let counter = metrics.redis_subscribers_closed.with_label_values(&[cause]);
        let closed = count.load(Ordering::Relaxed) - counter.get();
        if closed > 0 {
            log::info!("closed {closed} Redis subscribers that have lost messages ({cause})");
            counter.inc_by(closed);
        }
    }
}

fn set(gauge: &IntGaugeVec, label: &str, value: usize) {
    gauge.with_label_values(&[label]).set(as_gauge(value));
}
