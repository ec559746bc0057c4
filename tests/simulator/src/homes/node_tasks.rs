//! Keeps the tasks of one node together, so that a pause stops them all, as SIGSTOP does.
//!
//! Time goes on meanwhile. When the node resumes, its overdue timers fire in their order.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use causet::core::id::Address;
use tokio::task::{LocalEnterGuard, LocalSet};

use crate::network::Network;

/// The tasks of all processes at one address, and all tasks that they spawn.
#[derive(Debug)]
pub(super) struct NodeTasks(Rc<LocalSet>);

impl NodeTasks {
    /// Runs the tasks whenever `network` has not paused `node`.
    pub(super) fn start(network: Network, node: Address) -> Self {
        let tasks = Rc::new(LocalSet::new());
        actix_rt::spawn(drive(Rc::clone(&tasks), network, node));
        Self(tasks)
    }

    /// Makes new tasks join these, until the result is dropped.
    pub(super) fn enter(&self) -> LocalEnterGuard {
        self.0.enter()
    }
}

async fn drive(tasks: Rc<LocalSet>, network: Network, node: Address) {
    let mut running = pin!(tasks.run_until(pending::<()>()));
    loop {
        let until_paused = poll_fn(|task| {
            if network.is_paused(node) {
                Poll::Ready(())
            } else {
                running.as_mut().poll(task)
            }
        });
        until_paused.await;
        network.until_resumed(node).await;
    }
}
