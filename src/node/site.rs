//! Creates and starts the `Site` actor, in two stages. The actor's address is created first,
//! because the Redis server needs that address before the node's other actors exist. The actor
//! itself starts last, because it needs the Redis server's memory budget for responses.

use std::sync::Arc;

use actix::{AsyncContext, Context};
use tokio::sync::mpsc;

use super::{Node, turns};
use crate::actors::site::{Site, SiteParts};
use crate::config::Settings;
use crate::core::redis::home::{Homes, Scope, SiteNotes};
use crate::core::sharding::routing::Topology;
use crate::core::wire::relay::SiteMember;
use crate::messages::causality::{AwaitWrites, ReadHealth};
use crate::messages::mailbox::{Edge, MailboxDepth};
use crate::messages::peers::RelayOpened;
use crate::messages::shared_value::SharedValue;
use crate::messages::site::SiteView;
use crate::redis::Port;
use crate::service::Router;
use crate::service::site::SiteHandle;
use crate::time::LeaseClock;

/// The channels between the other actors and `Site`, and its recovered state.
#[derive(Debug)]
pub(super) struct SiteInputs {
    pub(super) connections: mpsc::UnboundedReceiver<RelayOpened>,
    pub(super) topology: SharedValue<Topology>,
    pub(super) read_health: Edge<ReadHealth>,
    pub(super) await_writes: Edge<AwaitWrites>,
    pub(super) site_notes: SiteNotes,
}

/// A `Site` actor that has an address, and has not started.
pub(super) struct PendingSite {
    context: Context<Site>,
    depth: MailboxDepth,
    handle: SiteHandle,
    scopes: &'static [Scope],
}

impl PendingSite {
    /// Creates the actor's address and handle. Returns `None` if the node has no Redis port.
    pub(super) fn new(settings: &Settings, clock: LeaseClock) -> Option<Self> {
        let mut homes = Homes::new(
            settings.address,
            member(settings)?,
            settings.replication.link_break_ms,
        );
        homes.configure(&settings.regions());
        let context = Context::<Site>::new();
        let depth = MailboxDepth::with_limit(settings.limits.mailbox_max);
        let handle = SiteHandle {
            view: SharedValue::new(SiteView::initial(homes)),
            clock,
            begin_serving: Edge::new(&context.address(), &depth),
            promote: Edge::new(&context.address(), &depth),
            leave_site: Edge::new(&context.address(), &depth),
            take_over: Edge::new(&context.address(), &depth),
            resume: Edge::new(&context.address(), &depth),
        };
        Some(Self {
            context,
            depth,
            handle,
            scopes: if settings.key_roles().global.is_empty() {
                &[Scope::Site]
            } else {
                &Scope::ALL
            },
        })
    }

    pub(super) fn handle(&self) -> SiteHandle {
        self.handle.clone()
    }

    /// Starts the actor, and connects it to the other actors of `node` and to the Redis `port`.
    pub(super) fn start(self, node: &Node, port: &Arc<Port>, router: Router) {
        let Some(inputs) = node.site_inputs.take() else {
            return;
        };
        let metrics = node.handle().metrics();
        metrics.watch_mailbox("site", &self.depth);
        let parts = SiteParts {
            view: self.handle.view,
            topology: inputs.topology,
            read_health: inputs.read_health,
            await_writes: inputs.await_writes,
            port: port.join_site(router),
            disk: node.disk.clone(),
            site_notes: inputs.site_notes,
            clock: self.handle.clock,
            seed: node.seed,
            scopes: self.scopes,
            metrics: metrics.clone(),
        };
        let address = turns::start(
            "site",
            self.context,
            Site::new(parts, inputs.connections),
            metrics,
        );
        (node.regions_configured.borrow_mut()).push(Edge::new(&address, &self.depth));
        node.halt
            .borrow_mut()
            .push(Edge::new(&address, &self.depth));
    }
}

fn member(settings: &Settings) -> Option<SiteMember> {
    let address = settings.address.to_string();
    let host = address.rsplit_once(':')?.0.trim_matches(['[', ']']);
    let own_endpoint = (host.to_owned(), settings.redis_port?);
    let endpoint = settings.redis_announce.clone().unwrap_or(own_endpoint);
    // If NAT maps the Redis port to another number, the Sentinel port's public number is unknown.
    let keeps_ports = Some(endpoint.1) == settings.redis_port;
    Some(SiteMember {
        site: settings.redis_site.clone()?,
        endpoint,
        sentinel_port: settings.redis_sentinel_port.filter(|_| keeps_ports),
    })
}
