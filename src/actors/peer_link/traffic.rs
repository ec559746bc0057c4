//! The traffic on a link's connection: reads frames, passes their contents to the other actors, and
//! writes the session's output.

use std::task;

use super::PeerLink;
use super::connection::{Ending, LinkConnection};
use crate::core::link::LinkState;
use crate::core::link::inbox::Released;
use crate::core::link::role::LinkRole;
use crate::core::link::session::{LinkEffect, Reception};
use crate::core::wire::PushResponse;
use crate::core::wire::link::Acknowledgement;
use crate::messages::causality::{AcknowledgementRequested, DeliverBatch, PushAcknowledged};
use crate::messages::peers::{LivenessReported, OutgoingWrite, PushesDelayed};
use crate::messages::store::ReadsShared;
use crate::messages::view::ReceiveHeartbeat;

impl PeerLink {
    /// Reads from the socket, performs the effects of the frames that have arrived, and writes the
    /// session's output.
    pub(super) fn exchange(&mut self, context: &mut task::Context<'_>) -> Result<(), Ending> {
        if self.connection.is_none() {
            return Ok(());
        }
        // Silence is checked before reading. After a pause of this process, the bytes that have
        // piled up in the socket do not show that the peer is still alive.
        if self.link.state(self.now()) == LinkState::Broken {
            self.count_call_progress();
            if self.link.state(self.now()) == LinkState::Broken {
                return Err(Ending::Silent(self.link.silence_ms()));
            }
        }
        let has_room = self.parts.edges.deliver_batch.has_room();
        let reception = Reception {
            own_table: &self.announcement.heartbeat.table,
            refusal: self.role.push_refusal(self.is_steady(), has_room),
            now_us: self.parts.uptime.now_us(),
        };
        let connection = self.connection.as_mut().ok_or(Ending::Closed)?;
        let read = connection.read(&mut self.link, reception, context);
        // The effects of the frames that arrived before a read error or the end of the stream are
        // performed first. Only then is the error returned.
        self.perform_effects(context)?;
        read?;
        let connection = self.connection.as_mut().ok_or(Ending::Closed)?;
        Ok(connection.write(context)?)
    }

    /// Queues writes for the peer, if the peer is a member and the link is steady (connected, and
    /// not just recovering from an outage). Stops at the first write that overflows the outbox.
    pub(super) fn push_all(&mut self, mut pushes: impl Iterator<Item = OutgoingWrite>) {
        let may_push = self.role == LinkRole::Member && self.is_steady();
        let now_us = self.parts.uptime.now_us();
        if let Some(session) = self.session().filter(|_| may_push)
            && pushes.any(|it| session.push(it.pushed, it.compression, now_us).is_err())
        {
            self.reporter.report_overflow();
        }
    }

    pub(super) fn is_steady(&self) -> bool {
        self.link.state(self.now()) == LinkState::Steady
    }

    fn perform_effects(&mut self, context: &mut task::Context<'_>) -> Result<(), Ending> {
        let Some(mut connection) = self.connection.take() else {
            return Ok(());
        };
        let mut result = Ok(());
        while result.is_ok() {
            match connection.session.next_effect() {
                Some(effect) => result = self.perform(effect, &mut connection),
                None if connection.collect_results(context) => {}
                None => break,
            }
        }
        self.connection = Some(connection);
        result
    }

    fn perform(&self, effect: LinkEffect, connection: &mut LinkConnection) -> Result<(), Ending> {
        let peer = self.peer;
        let edges = &self.parts.edges;
        match effect {
            LinkEffect::Heartbeat(heartbeat) => {
                self.reporter.set_round_trip(self.link.round_trip());
                // If the mailbox is full, this heartbeat is dropped; the next one replaces it.
                let _ = edges
                    .receive_heartbeat
                    .offer(ReceiveHeartbeat { heartbeat });
            }
            LinkEffect::Liveness(report) => {
                edges
                    .liveness_reported
                    .tell(LivenessReported { peer, report });
            }
            LinkEffect::Push(Released::Batch(batch)) => {
                let reply = connection.expect_response(batch.writer);
                edges.deliver_batch.tell(DeliverBatch { batch, reply });
            }
            LinkEffect::Push(Released::Refused(writer, refusal)) => {
                let reply = connection.expect_response(writer);
                let _ = reply.send(PushResponse::Refused(refusal));
            }
            LinkEffect::Fetch(id) => connection.fetch(id, self.fetch_write(self.own_address(), id)),
            LinkEffect::AcknowledgementRequested => {
                (edges.acknowledgement_requested).tell(AcknowledgementRequested);
            }
            LinkEffect::Acknowledged(acknowledgement) => self.pass_on(acknowledgement),
            LinkEffect::Delayed(arriving) => {
                edges.pushes_delayed.tell(PushesDelayed { peer, arriving });
            }
            LinkEffect::Forward(frame) => {
                (connection.forwards).receive(frame, peer, &self.parts.executor);
            }
            LinkEffect::Reads(hashes) => _ = edges.reads_shared.offer(ReadsShared { hashes }),
            LinkEffect::Relay(frame) => {
                if let Some(relay) = &connection.relay {
                    relay.deliver(frame);
                }
            }
            LinkEffect::Goodbye => return Err(Ending::Goodbye),
        }
        Ok(())
    }

    fn pass_on(&self, acknowledgement: Acknowledgement) {
        let Acknowledgement {
            pushes,
            writer,
            response,
        } = acknowledgement;
        self.reporter.count_pushes(response.label(), pushes);
        if let PushResponse::Admitted(upto) = response {
            let peer = self.peer;
            let acknowledged = PushAcknowledged { peer, writer, upto };
            self.parts.edges.push_acknowledged.tell(acknowledged);
        }
    }
}
