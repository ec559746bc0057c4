//! Answers to writes wait until these are saved.

use actix::{ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};
use tokio::time::Instant;

use super::Store;
use crate::disk::{PersistBatch as Order, PersistOutcome as Saving};
use crate::messages::causality::{ClientOutcome, ClientReply, Persisted};
use crate::messages::mailbox::{DepthGuard, Mail};
use crate::messages::store::{AcknowledgePush, Persist};

/// What has to wait for the next save to be done.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    answers: Vec<(ClientReply, ClientOutcome)>,
    acknowledged: Vec<AcknowledgePush>,
    /// They count as waiting, so that a disk that is slower than the writes holds these up.
    counted: Vec<DepthGuard>,
}

impl Store {
    /// What a message that may change something says.
    pub(super) fn open<M>(&mut self, mail: Mail<M>) -> M {
        let (message, counted) = mail.open_with_guard();
        if self.parts.disk.is_some() {
            self.unsaved.counted.push(counted);
        }
        message
    }

    /// Answers a client by what has changed.
    pub(super) fn answer(&mut self, reply: ClientReply, outcome: ClientOutcome) {
        if self.parts.disk.is_some() {
            self.unsaved.answers.push((reply, outcome));
        } else {
            reply.send(outcome);
        }
    }
}

fn send(
    AcknowledgePush {
        response: answer,
        reply,
    }: AcknowledgePush,
) {
    let _ = reply.send(answer);
}

impl Handler<Mail<AcknowledgePush>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<AcknowledgePush>, _: &mut Context<Self>) {
        let acknowledge = mail.open();
        if self.parts.disk.is_some() {
            self.unsaved.acknowledged.push(acknowledge);
        } else {
            send(acknowledge);
        }
    }
}

impl Handler<Mail<Persist>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<Persist>, ctx: &mut Context<Self>) {
        let Persist {
            checkpoint: memory,
            sync,
        } = mail.open();
        let Some(disk) = self.parts.disk.clone() else {
            return;
        };
        let unsaved = std::mem::take(&mut self.unsaved);
        let (report, began) = (memory.report.clone(), Instant::now());
        let saving = disk.save(Order {
            changes: self.winners.take_changes(),
            checkpoint: memory,
            sync,
        });
        let done = saving
            .into_actor(self)
            .map(move |outcome, store: &mut Self, _| {
                // A replica that cannot save is about to end, and nobody is told of what it may lose.
                if let Saving::Persisted { disk_full: full } = outcome {
                    let saves = &store.parts.metrics.saves;
                    let saves = saves.with_label_values(&[if sync { "true" } else { "false" }]);
                    saves.observe(began.elapsed().as_secs_f64());
                    store.disk_full = full;
                    store.report_sizes();
                    for (reply, outcome) in unsaved.answers {
                        reply.send(outcome);
                    }
                    unsaved.acknowledged.into_iter().for_each(send);
                    drop(unsaved.counted);
                    store.parts.persisted.tell(Persisted { report });
                }
            });
        ctx.spawn(done);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::rc::Rc;
    use std::sync::Arc;

    use actix::Actor;
    use futures::future::LocalBoxFuture;
    use tokio::sync::oneshot;

    use super::super::{Store, StoreParts};
    use super::*;
    use crate::core::id::writer::Generation;
    use crate::core::membership::cluster::ClusterState;
    use crate::core::replication::replica::Replica;
    use crate::core::sharding::map::ShardMap;
    use crate::core::store::PageLimits;
    use crate::core::testing::{CONFIG, member, write_after};
    use crate::core::wire::ServingStatus;
    use crate::disk::Disk;
    use crate::messages::causality::{
        ConditionConfirmed, DigestComputed, StoreLimitCrossed, TombstoneLimitCrossed,
    };
    use crate::messages::mailbox::{Edge, MailboxDepth};
    use crate::messages::store::ApplyLocalWrite;
    use crate::metrics::Metrics;

    /// Saves when it is told to.
    #[derive(Debug, Default)]
    struct SlowDisk(RefCell<Option<oneshot::Sender<()>>>);

    impl Disk for SlowDisk {
        fn save(&self, _: Order) -> LocalBoxFuture<'static, Saving> {
            let (done, told) = oneshot::channel();
            *self.0.borrow_mut() = Some(done);
            Box::pin(async move {
                told.await.expect("it is told");
                Saving::Persisted { disk_full: false }
            })
        }

        fn finish(&self) -> LocalBoxFuture<'static, ()> {
            Box::pin(async {})
        }
    }

    /// Stands where causality is.
    struct Causality;

    impl Actor for Causality {
        type Context = Context<Self>;
    }

    macro_rules! takes {
        ($($message:ty),*) => {
            $(impl Handler<Mail<$message>> for Causality {
                type Result = ();

                fn handle(&mut self, _: Mail<$message>, _: &mut Context<Self>) {}
            })*
        };
    }
    takes!(
        ConditionConfirmed,
        DigestComputed,
        StoreLimitCrossed,
        TombstoneLimitCrossed,
        Persisted
    );

    #[actix_rt::test]
    async fn a_client_is_answered_once_its_write_is_saved() {
        let (causality, depth) = (Causality.start(), MailboxDepth::with_limit(10));
        let disk = Rc::new(SlowDisk::default());
        let store = Store::new(StoreParts {
            versions: crate::core::store::Store::default(),
            disk: Some(disk.clone()),
            persisted: Edge::new(&causality, &depth),
            page_limits: PageLimits { bytes: 1 },
            bytes_max: 1 << 20,
            tombstones_max: 10,
            condition_met: Edge::new(&causality, &depth),
            store_full: Edge::new(&causality, &depth),
            tombstones_full: Edge::new(&causality, &depth),
            digest_computed: Edge::new(&causality, &depth),
            metrics: Metrics::new(),
        });
        let store = store.start();
        let (own, generation) = (member(1), Generation::new(1, 0));
        let cluster = Arc::new(ClusterState::new(
            own,
            generation,
            &[],
            ShardMap::unsharded(),
        ));
        let memory =
            Replica::new(own, generation, cluster, CONFIG, 0).checkpoint(ServingStatus::Serving, 0);
        let (reply, mut answer) = oneshot::channel();
        let write = write_after(1, 1, &[]);
        let reply = ClientReply::new(reply);
        Edge::new(&store, &depth).tell(ApplyLocalWrite { write, reply });
        Edge::new(&store, &depth).tell(Persist {
            checkpoint: memory,
            sync: true,
        });
        while disk.0.borrow().is_none() {
            tokio::task::yield_now().await;
        }
        assert!(answer.try_recv().is_err(), "it is not saved yet");
        let done = disk.0.borrow_mut().take();
        done.unwrap().send(()).unwrap();
        assert!(matches!(
            answer.await.unwrap().outcome,
            ClientOutcome::Created(_)
        ));
    }
}
