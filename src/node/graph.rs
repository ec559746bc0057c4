//! The graph of a replica's actors: who can send what to whom.

use std::rc::Rc;
use std::time::Duration;

use actix::{Addr, Handler};

use super::Node;
use crate::actors::broadcaster::Broadcaster;
use crate::actors::causality::{Causality, CausalityEdges};
use crate::actors::peer_link::PeerLinkEdges;
use crate::actors::store::Store;
use crate::actors::view::View;
use crate::config::ReplicationSettings;
use crate::disk::Disk;
use crate::http::gateway::{Gateway, GatewayEdges};
use crate::messages::mailbox::{Edge, Mail, MailboxDepth};
use crate::metrics::Metrics;
use crate::transport::PeerTransport;

/// The mailboxes of one replica.
#[derive(Debug, Clone)]
pub(super) struct Mailboxes {
    pub(super) causality: MailboxDepth,
    pub(super) store: MailboxDepth,
    pub(super) broadcaster: MailboxDepth,
    pub(super) links: MailboxDepth,
    pub(super) view: MailboxDepth,
}

impl Mailboxes {
    pub(super) fn new(limit: usize, metrics: &Metrics) -> Self {
        let watched = |actor| {
            let depth = MailboxDepth::with_limit(limit);
            metrics.watch_mailbox(actor, &depth);
            depth
        };
        Self {
            causality: watched("causality"),
            store: watched("store"),
            broadcaster: watched("broadcaster"),
            links: watched("peer_link"),
            view: watched("view"),
        }
    }
}

/// Everybody's address, known before anybody runs: the edges of the graph start here.
pub(super) struct Graph {
    pub(super) causality: Addr<Causality>,
    pub(super) store: Addr<Store>,
    pub(super) broadcaster: Addr<Broadcaster>,
    pub(super) view: Addr<View>,
    pub(super) mail: Mailboxes,
}

impl Graph {
    pub(super) fn to_causality<M: Send + 'static>(&self) -> Edge<M>
    where
        Causality: Handler<Mail<M>>,
    {
        Edge::new(&self.causality, &self.mail.causality)
    }

    pub(super) fn to_store<M: Send + 'static>(&self) -> Edge<M>
    where
        Store: Handler<Mail<M>>,
    {
        Edge::new(&self.store, &self.mail.store)
    }

    pub(super) fn to_broadcaster<M: Send + 'static>(&self) -> Edge<M>
    where
        Broadcaster: Handler<Mail<M>>,
    {
        Edge::new(&self.broadcaster, &self.mail.broadcaster)
    }

    pub(super) fn to_view<M: Send + 'static>(&self) -> Edge<M>
    where
        View: Handler<Mail<M>>,
    {
        Edge::new(&self.view, &self.mail.view)
    }

    pub(super) fn of_gateway(&self) -> GatewayEdges {
        GatewayEdges {
            client: self.to_causality(),
            status: self.to_causality(),
            digest: self.to_causality(),
            export: self.to_causality(),
            await_nodes: self.to_causality(),
            standing: self.to_causality(),
            copies: self.to_causality(),
            join: self.to_causality(),
            heartbeat: self.to_view(),
            batch: self.to_broadcaster(),
            view: self.to_view(),
            add: self.to_view(),
            remove: self.to_view(),
            learned: self.to_view(),
            change_map: self.to_view(),
        }
    }

    pub(super) fn of_causality(&self) -> CausalityEdges {
        CausalityEdges {
            apply_local_write: self.to_store(),
            apply_writes: self.to_store(),
            acknowledge_push: self.to_store(),
            apply_page: self.to_store(),
            read_key: self.to_store(),
            check_condition: self.to_store(),
            read_list: self.to_store(),
            read_page: self.to_store(),
            read_snapshot: self.to_store(),
            read_summary: self.to_store(),
            collect_garbage: self.to_store(),
            release_slots: self.to_store(),
            compute_digest: self.to_store(),
            persist: self.to_store(),
            persist_tick: self.to_causality(),
            push_write: self.to_broadcaster(),
            send_heartbeat: self.to_broadcaster(),
            fetch_repair: self.to_broadcaster(),
            bootstrap_changed: self.to_view(),
            map_ready: self.to_view(),
            forget_longest_down: self.to_view(),
        }
    }

    pub(super) fn of_links(&self) -> PeerLinkEdges {
        PeerLinkEdges {
            deliver: self.to_causality(),
            push_acknowledged: self.to_causality(),
            repair_ended: self.to_causality(),
            cluster_reported: self.to_view(),
            reachability_changed: self.to_view(),
        }
    }

    pub(super) fn of_node(
        &self,
        gateway: Gateway,
        transport: Rc<dyn PeerTransport>,
        disk: Option<Rc<dyn Disk>>,
        replication: &ReplicationSettings,
    ) -> Node {
        Node {
            handle: gateway,
            transport,
            datagrams: self.to_view(),
            drain: self.to_causality(),
            written: self.to_causality(),
            leave: self.to_view(),
            halt: [
                self.to_causality(),
                self.to_store(),
                self.to_broadcaster(),
                self.to_view(),
            ],
            disk,
            flush_at_most: Duration::from_millis(replication.flush_ms),
        }
    }
}
