//! Runs commands at two sites in a given order, with cuts between them.

use std::ops::Range;
use std::time::Duration;

use crate::support::outages::stored;
use crate::support::redis::{Client, TwoSites};
use crate::support::waiting::sleep;
use crate::support::{TIMEOUT, eventually};

pub(super) const EAST: usize = 0;
pub(super) const WEST: usize = 1;

/// Makes the next write later than all earlier ones. In a cut, only the wall clock orders the
/// writes of two sites, in milliseconds.
pub(super) fn let_the_clock_advance() {
    sleep(Duration::from_millis(3));
}

/// Two sites, with a client at each.
pub(super) struct Story {
    pub(super) sites: TwoSites,
    pub(super) clients: [Client; 2],
}

impl Story {
    pub(super) fn in_database(database: u8) -> Self {
        Self::at(TwoSites::start(), database)
    }

    pub(super) fn at(sites: TwoSites, database: u8) -> Self {
        let clients = sites.clients(database);
        Self { sites, clients }
    }

    /// Runs commands that are separated by `; `. None may fail.
    #[track_caller]
    pub(super) fn run(&mut self, site: usize, commands: &str) -> &mut Self {
        let_the_clock_advance();
        self.clients[site].run_all(commands.split("; "));
        self
    }

    #[track_caller]
    pub(super) fn east(&mut self, commands: &str) -> &mut Self {
        self.run(EAST, commands)
    }

    #[track_caller]
    pub(super) fn west(&mut self, commands: &str) -> &mut Self {
        self.run(WEST, commands)
    }

    /// Waits until both sites have the same data.
    #[track_caller]
    pub(super) fn settle(&mut self) -> &mut Self {
        self.sites.cluster.await_convergence(TIMEOUT);
        self
    }

    /// Breaks the link, so that the next writes arrive by a repair.
    pub(super) fn cut(&mut self) -> &mut Self {
        self.sites.cut();
        self
    }

    /// Holds back the link's traffic. If the link outlasts that, the next writes arrive as pushes.
    pub(super) fn stall(&mut self) -> &mut Self {
        self.settle().sites.proxy.partition();
        self
    }

    pub(super) fn heal(&mut self) -> &mut Self {
        self.sites.heal();
        self
    }

    /// Asserts the reply at both sites.
    #[track_caller]
    pub(super) fn expect(&mut self, command: &str, reply: &str) -> &mut Self {
        for client in &mut self.clients {
            client.expect(command, reply);
        }
        self
    }

    /// Asserts at both sites that the key's deadline was set to `seconds`, a multiple of 1,000.
    #[track_caller]
    pub(super) fn expect_ttl(&mut self, key: &str, seconds: i64) -> &mut Self {
        for client in &mut self.clients {
            client.expect_ttl(key, seconds);
        }
        self
    }

    /// Waits until `site` lacks all of `keys`, which are separated by blanks.
    #[track_caller]
    pub(super) fn await_absence(&mut self, site: usize, keys: &str) -> &mut Self {
        let client = &mut self.clients[site];
        eventually(TIMEOUT, &format!("site {site} lacks {keys}"), || {
            let is_absent = client.call(&format!("EXISTS {keys}")).number() == Some(0);
            is_absent.ok_or_else(|| client.call(&format!("MGET {keys}")))
        });
        self
    }

    /// Waits until the size of each site's store is in `range`.
    #[track_caller]
    pub(super) fn await_bytes(&mut self, range: Range<u64>) -> &mut Self {
        for node in self.sites.cluster.iter() {
            eventually(
                2 * TIMEOUT,
                &format!("the store has {range:?} bytes"),
                || {
                    let bytes = stored(node, "bytes");
                    range.contains(&bytes).ok_or(bytes)
                },
            );
        }
        self
    }
}
