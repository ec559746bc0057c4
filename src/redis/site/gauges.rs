//! Shows a node's relays, scripts and subscribers in its metrics.

use std::sync::atomic::Ordering;

use super::threads::RUNNING_MAX;
use crate::metrics::{Metrics, as_gauge};
use crate::redis::resp::outage::Outage;
use crate::redis::state::site::SiteState;

pub(super) fn start(site: &SiteState, metrics: &Metrics) {
    metrics.set_limit("redis-relays-max", RUNNING_MAX);
    metrics
        .redis_site
        .with_label_values(&[site.name().to_string()])
        .set(1);
    for prefix in site.roles.global.names() {
        metrics
            .redis_global_prefix
            .with_label_values(&[prefix])
            .set(1);
    }
    for assignment in site.roles.assignments.names() {
        metrics
            .redis_assigned_prefix
            .with_label_values(&[assignment])
            .set(1);
    }
    for (name, prefix) in site.roles.assignments.queues() {
        let labels = [format!("{name}={prefix}")];
        metrics.redis_queue_prefix.with_label_values(&labels).set(1);
    }
    for cause in Outage::ALL {
        metrics
            .redis_outage_closes
            .with_label_values(&[cause.label()]);
    }
    metrics.redis_unanswered_pops.with_label_values::<&str>(&[]);
    metrics.set_limit("redis-waiters-max-bytes", site.tickets.memory.limit());
    for outcome in ["answered", "refused", "unanswered"] {
        metrics.redis_relays.with_label_values(&[outcome]);
    }
    metrics.set_limit("redis-subscriptions-max-bytes", site.memory.subscriptions);
    metrics.redis_delegations.with_label_values::<&str>(&[]);
}

/// Updates the gauges. `arriving_bytes` is the memory of the peers' messages that still wait for
/// the writes that precede them.
pub(super) fn update(site: &SiteState, metrics: &Metrics, relays: usize, arriving_bytes: usize) {
    metrics
        .redis_relays_running
        .with_label_values::<&str>(&[])
        .set(as_gauge(relays));
    metrics
        .redis_waiter_bytes
        .with_label_values(&["client"])
        .set(as_gauge(site.tickets.memory.used()));
    let SiteState {
        scripting,
        channels,
        publisher,
        ..
    } = site;
    metrics
        .redis_keyspace_subscription
        .with_label_values::<&str>(&[])
        .set(channels.has_keyspace_subscription().into());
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
        let closed = count.load(Ordering::Relaxed) - counter.get();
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
