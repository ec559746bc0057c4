//! Lets a dial outlive its caller, and passes the connection to the caller's next attempt.
//!
//! A link that is down dials several times a second, so that it notices a healed network without
//! waiting for the kernel to repeat a lost SYN. A handshake with a distant peer takes longer than
//! one such attempt, and would never finish if each attempt cancelled the previous one.

use std::cell::RefCell;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::core::id::Address;

/// How long a dial continues after its caller has given up.
const ABANDONED_DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// The callers on one thread that wait for a connection of type `S`.
#[derive(Debug)]
pub(super) struct Redials<S> {
    waiting: Rc<RefCell<Vec<(Address, oneshot::Sender<S>)>>>,
}

impl<S: 'static> Redials<S> {
    pub(super) fn new() -> Self {
        Self {
            waiting: Rc::default(),
        }
    }

    /// Runs `dial` in a task. Returns its result, or the connection of an abandoned dial to the
    /// same peer if that is established first.
    pub(super) fn connect<D: Future<Output = io::Result<S>> + 'static>(
        &self,
        to: Address,
        dial: D,
    ) -> impl Future<Output = io::Result<S>> + use<S, D> {
        let (mut own_sender, own) = oneshot::channel();
        let (inherited_sender, inherited) = oneshot::channel();
        let waiting = self.waiting.clone();
        waiting.borrow_mut().retain(|(_, it)| !it.is_closed());
        waiting.borrow_mut().push((to, inherited_sender));
        actix_rt::spawn(async move {
            let mut dial = pin!(dial);
            tokio::select! {
                biased;
                () = own_sender.closed() => {}
                result = &mut dial => return drop(own_sender.send(result)),
            }
            if let Ok(Ok(stream)) = timeout(ABANDONED_DIAL_TIMEOUT, dial).await {
                let mut waiting = waiting.borrow_mut();
                let mut callers =
                    waiting.extract_if(.., |(peer, it)| *peer == to && !it.is_closed());
                if let Some((_, caller)) = callers.next() {
                    let _ = caller.send(stream);
                }
            }
        });
        async move {
            tokio::select! {
                biased;
                Ok(stream) = inherited => Ok(stream),
                result = own => result.map_err(io::Error::other)?,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::LocalSet;
    use tokio::time::sleep;

    use super::*;

    const PATIENCE: Duration = Duration::from_millis(250);

    fn address(port: u16) -> Address {
        format!("127.0.0.1:{port}").parse().unwrap()
    }

    async fn distant_dial(attempt: u16) -> io::Result<u16> {
        sleep(Duration::from_millis(600)).await;
        Ok(attempt)
    }

    /// Makes five impatient attempts, and returns the number of the dial that connected.
    async fn first_connection(peer_of_attempt: fn(u16) -> Address) -> Option<u16> {
        let redials = Redials::new();
        let attempts = async {
            for attempt in 1..=5 {
                let connect = redials.connect(peer_of_attempt(attempt), distant_dial(attempt));
                if let Ok(result) = timeout(PATIENCE, connect).await {
                    return result.ok();
                }
            }
            None
        };
        LocalSet::new().run_until(attempts).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_later_attempt_gets_the_connection_of_an_abandoned_dial() {
        assert_eq!(first_connection(|_| address(1)).await, Some(1));
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_never_gets_a_connection_to_another_peer() {
        assert_eq!(first_connection(address).await, None);
    }
}
