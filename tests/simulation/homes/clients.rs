//! Clients that keep sending commands while something fails.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join, join_all};
use tokio::time::timeout;

use super::{Sites, sleep_ms};

/// Stands for the reply to a command whose connection has closed.
const CLOSED: &str = "-CLOSED";

/// One command and its reply.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) command: String,
    pub(super) reply: String,
}

impl Exchange {
    fn has_failed(&self) -> bool {
        self.reply.starts_with('-')
    }
}

/// The exchanges of each client, in their order.
#[derive(Debug)]
pub(super) struct Exchanges(Vec<Vec<Exchange>>);

impl Exchanges {
    /// Iterates over the commands that have succeeded.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = &Exchange> {
        self.0.iter().flatten().filter(|it| !it.has_failed())
    }

    /// Iterates over the other commands.
    pub(super) fn failed(&self) -> impl Iterator<Item = &Exchange> {
        self.0.iter().flatten().filter(|it| it.has_failed())
    }

    #[track_caller]
    pub(super) fn assert_none_failed(&self) {
        let failed: Vec<_> = self.failed().collect();
        assert!(failed.is_empty(), "{failed:?}");
    }

    /// Asserts that no number was handed out twice, that each client's numbers rise, and that each
    /// client's last command has succeeded.
    #[track_caller]
    pub(super) fn assert_counted_up(&self) {
        let mut seen = BTreeSet::new();
        for client in &self.0 {
            let replies: Vec<&str> = client.iter().map(|it| &*it.reply).collect();
            let numbers: Vec<u64> = replies.iter().filter_map(|it| it.parse().ok()).collect();
            assert!(numbers.is_sorted(), "a count went back: {replies:?}");
            for number in numbers {
                assert!(seen.insert(number), "{number} is repeated: {replies:?}");
            }
            assert!(!client.last().unwrap().has_failed(), "{replies:?}");
        }
    }
}

impl Sites {
    /// Runs a client at each of `nodes` until `script` ends, or until its node is down. `command`
    /// gets a number that no other call gets. Any error must be INDOUBT or TRYAGAIN.
    pub(super) async fn repeat_during(
        &self,
        script: impl Future<Output = ()>,
        nodes: &[usize],
        command: impl Fn(u64) -> String,
    ) -> Exchanges {
        let is_over = Cell::new(false);
        let sent = Cell::new(0);
        let next_command = || (!is_over.get()).then(|| command(sent.replace(sent.get() + 1)));
        let clients = join_all(nodes.iter().map(|it| self.repeat(*it, &next_command)));
        let script = async {
            script.await;
            is_over.set(true);
        };
        Exchanges(join(clients, Box::pin(script)).await.0)
    }

    async fn repeat(&self, node: usize, commands: &dyn Fn() -> Option<String>) -> Vec<Exchange> {
        let mut exchanges = Vec::new();
        let mut open = None;
        while let Some(command) = commands()
            && let Some(mut connection) = open.take().or_else(|| self.connect(node))
        {
            let reply = timeout(Duration::from_secs(30), connection.call(&command)).await;
            let reply = reply.expect("no reply");
            open = reply.is_some().then_some(connection);
            let reply = reply.unwrap_or_else(|| CLOSED.to_owned());
            log::debug!("n{node} got `{command}`, and replied `{reply}`");
            let exchange = Exchange { command, reply };
            let excuses = ["-INDOUBT", "-TRYAGAIN", CLOSED];
            let is_excused = excuses.iter().any(|it| exchange.reply.starts_with(it));
            assert!(!exchange.has_failed() || is_excused, "{exchange:?}");
            exchanges.push(exchange);
            sleep_ms(20).await;
        }
        exchanges
    }
}
