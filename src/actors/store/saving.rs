//! Answers to writes wait until these are saved.

use actix::{ActorFutureExt, AsyncContext, Context, Handler, WrapFuture};
use tokio::time::Instant;

use super::Store;
use crate::disk::{Outcome as Saving, Save as Order};
use crate::messages::causality::{ClientReply, Outcome, Saved};
use crate::messages::mailbox::{Counted, Mail};
use crate::messages::store::{Acknowledge, Save};

/// What has to wait for the next save to be done.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    answers: Vec<(ClientReply, Outcome)>,
    acknowledged: Vec<Acknowledge>,
    /// They count as waiting, so that a disk that is slower than the writes holds these up.
    counted: Vec<Counted>,
}

impl Store {
    /// What a message that may change something says.
    pub(super) fn open<M>(&mut self, mail: Mail<M>) -> M {
        let (message, counted) = mail.take();
        if self.parts.disk.is_some() {
            self.unsaved.counted.push(counted);
        }
        message
    }

    /// Answers a client by what has changed.
    pub(super) fn answer(&mut self, reply: ClientReply, outcome: Outcome) {
        if self.parts.disk.is_some() {
            self.unsaved.answers.push((reply, outcome));
        } else {
            reply.send(outcome);
        }
    }
}

fn send(Acknowledge { answer, reply }: Acknowledge) {
    let _ = reply.send(answer);
}

impl Handler<Mail<Acknowledge>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<Acknowledge>, _: &mut Context<Self>) {
        let acknowledge = mail.open();
        if self.parts.disk.is_some() {
            self.unsaved.acknowledged.push(acknowledge);
        } else {
            send(acknowledge);
        }
    }
}

impl Handler<Mail<Save>> for Store {
    type Result = ();

    fn handle(&mut self, mail: Mail<Save>, ctx: &mut Context<Self>) {
        let Save { memory, sync } = mail.open();
        let Some(disk) = self.parts.disk.clone() else {
            return;
        };
        let unsaved = std::mem::take(&mut self.unsaved);
        let (report, began) = (memory.report.clone(), Instant::now());
        let saving = disk.save(Order {
            changes: self.winners.take_changes(),
            memory,
            sync,
        });
        let done = saving
            .into_actor(self)
            .map(move |outcome, store: &mut Self, _| {
                // A replica that cannot save is about to end, and nobody is told of what it may lose.
                if let Saving::Saved { full } = outcome {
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
                    store.parts.saved.tell(Saved { report });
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
    use crate::core::membership::cluster::Cluster;
    use crate::core::replication::replica::Replica;
    use crate::core::sharding::map::ShardMap;
    use crate::core::store::PageLimits;
    use crate::core::testing::{RULES, member, write_after};
    use crate::core::wire::Status;
    use crate::disk::Disk;
    use crate::messages::causality::{Confirmed, DigestComputed, StoreFilled, TombstonesFilled};
    use crate::messages::mailbox::{Depth, Edge};
    use crate::messages::store::ApplyOwn;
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
                Saving::Saved { full: false }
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
        Confirmed,
        DigestComputed,
        StoreFilled,
        TombstonesFilled,
        Saved
    );

    #[actix_rt::test]
    async fn a_client_is_answered_once_its_write_is_saved() {
        let (causality, depth) = (Causality.start(), Depth::with_limit(10));
        let disk = Rc::new(SlowDisk::default());
        let store = Store::new(StoreParts {
            winners: crate::core::store::Store::default(),
            disk: Some(disk.clone()),
            saved: Edge::new(&causality, &depth),
            pages: PageLimits { bytes: 1 },
            bytes_max: 1 << 20,
            tombstones_max: 10,
            confirm: Edge::new(&causality, &depth),
            filled: Edge::new(&causality, &depth),
            crowded: Edge::new(&causality, &depth),
            digested: Edge::new(&causality, &depth),
            metrics: Metrics::new(),
        });
        let store = store.start();
        let (own, generation) = (member(1), Generation::starting(1, 0));
        let cluster = Arc::new(Cluster::new(own, generation, &[], ShardMap::implicit()));
        let memory = Replica::new(own, generation, cluster, RULES, 0).memory(Status::Serving, 0);
        let (reply, mut answer) = oneshot::channel();
        let write = write_after(1, 1, &[]);
        let reply = ClientReply::new(reply);
        Edge::new(&store, &depth).tell(ApplyOwn { write, reply });
        Edge::new(&store, &depth).tell(Save { memory, sync: true });
        while disk.0.borrow().is_none() {
            tokio::task::yield_now().await;
        }
        assert!(answer.try_recv().is_err(), "it is not saved yet");
        let done = disk.0.borrow_mut().take();
        done.unwrap().send(()).unwrap();
        assert!(matches!(answer.await.unwrap().outcome, Outcome::Created(_)));
    }
}
