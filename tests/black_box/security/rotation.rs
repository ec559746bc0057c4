//! A running cluster is secured, and each of its credentials is rotated, without a failed call.
//!
//! The steps are those of `docs/guides/security.md`. Each waits for the sign that an operator would
//! wait for, and then proves from outside that it has taken effect.

use std::collections::BTreeSet;

use crate::support::credentials::{ALL_GRANTS, Authority, TOKEN_FILE, new_secret};
use crate::support::files::replace;
use crate::support::library_load::{CLIENTS, Load, sessions};
use crate::support::{
    Cluster, Connection, Credentials, Replica, Request, TIMEOUT, eventually, slots, until,
};

const NODES: usize = CLIENTS;

/// Two shards of two nodes under load. Each node has its own secret file.
struct Operator<'a> {
    load: Load,
    cluster: Cluster,
    credentials: &'a Credentials,
}

fn secret_file(credentials: &Credentials, node: usize) -> String {
    credentials.path(&format!("secret-{node}"))
}

impl<'a> Operator<'a> {
    fn start(credentials: &'a Credentials) -> Self {
        let builders = (0..NODES).map(|node| {
            let secret_file = secret_file(credentials, node);
            replace(&secret_file, "none\n");
            Replica::builder().settings(&[
                ("shard-count", "2"),
                ("cluster-secret-file", &secret_file),
                ("data-dir", &credentials.path(&format!("data-{node}"))),
                ("sync", "never"),
                // A restart then counts as a short outage, after which the links settle sooner.
                ("outage-long-ms", "5000"),
            ])
        });
        let cluster = Cluster::spawn(builders.collect());
        cluster.await_ready();
        cluster.await_links(TIMEOUT);
        let mut load = Load::start(sessions(&cluster, credentials));
        load.check("the start");
        Self {
            load,
            cluster,
            credentials,
        }
    }

    fn encrypt_links(&mut self) {
        let secret = &self.credentials.secret;
        self.await_encrypted_links(0);
        assert_ne!(self.cluster[0].request(&peer_call()).status, 403);
        self.change_secret("none", secret);
        self.await_encrypted_links(NODES - 1);
        for node in self.cluster.iter() {
            node.request(&peer_call())
                .expect_error(403, "Route is for peers only");
        }
    }

    fn offer_tls(&mut self) {
        let allow = vec![("plain-http", "allow")];
        self.restart_in_turn(&[self.credentials.tls_settings(), allow].concat());
        self.renew_sessions();
    }

    fn require_tls_and_tokens(&mut self) {
        let refuse = vec![("plain-http", "refuse")];
        self.restart_in_turn(&[self.credentials.token_settings(), refuse].concat());
        self.renew_sessions();
        for client in self.cluster.iter().map(Replica::endpoint) {
            let plain = client.clone().without_tls().fetch("/view");
            plain.expect_error(403, "HTTPS is required");
            client.without_token().fetch("/view").expect_status(401);
        }
    }

    fn rotate_secret(&mut self) {
        self.change_secret(&self.credentials.secret, &new_secret());
        self.await_encrypted_links(NODES - 1);

        // The fixture's own secret file still holds the old secret.
        let stranger = Replica::builder().settings(&self.credentials.secret_settings());
        let stranger = stranger.view(self.cluster.names().join(",")).spawn();
        for node in self.cluster.iter() {
            until(TIMEOUT, "the old secret is refused", || {
                node.metrics()
                    .sum(&["causet_handshakes_failed_total", "secret"])
                    > 0.0
            });
            assert!(!node.view().contains(&stranger.name()));
        }
        self.load.check("a node with the old secret");
    }

    fn rotate_token(&mut self) {
        let old = self.credentials.token();
        let new = self.credentials.add_token("next", ALL_GRANTS);
        self.await_status_for(&new, 200);
        replace(&self.credentials.path(TOKEN_FILE), &new);
        self.load.check("a new token");
        self.credentials.remove_token("all");
        self.await_status_for(old, 401);
        self.load.check("the removal of the old token");
    }

    /// Changes the CA too. A renewal by the same CA needs only the second of these three steps.
    fn rotate_certificate(&mut self) {
        let old = &self.credentials.authority;
        let new = Authority::new();
        let certificate = new.issue();
        replace(&self.credentials.ca_file, old.pem() + &new.pem());
        self.credentials.set_certificate(&certificate);
        for node in self.cluster.iter() {
            until(TIMEOUT, "the new certificate is presented", || {
                node.connect().certificate() == certificate.der
            });
            assert!(Connection::open(node.endpoint().trusting(&old.pem())).is_err());
        }
        self.load.check("a new certificate");
        replace(&self.credentials.ca_file, new.pem());
        // Open connections keep their handshake, so only new ones meet the new certificate.
        self.renew_sessions();
    }

    /// Waits until each node forwards for its own client again. The old sessions avoid the nodes
    /// that have restarted.
    fn renew_sessions(&mut self) {
        self.load
            .reconfigure(sessions(&self.cluster, self.credentials));
        for node in self.cluster.iter() {
            let forwards = || {
                node.metrics()
                    .sum(&["causet_forwards_total", "\"answered\""])
            };
            let earlier = forwards();
            until(TIMEOUT, "the node forwards", || forwards() > earlier);
        }
    }

    /// Takes every node through the three lists, each at one node after another.
    fn change_secret(&mut self, old: &str, new: &str) {
        let lists = [&[old, new][..], &[new, old], &[new]];
        for (step, list) in ["accept", "present", "retire"].into_iter().zip(lists) {
            for node in 0..NODES {
                let before = secrets_in_use(&self.cluster[node]);
                replace(&secret_file(self.credentials, node), list.join(", "));
                until(TIMEOUT, "the node reloads", || {
                    secrets_in_use(&self.cluster[node]) != before
                });
                self.load.check(&format!("step {step:?} at node {node}"));
            }
            let lists: BTreeSet<_> = self.cluster.iter().map(secrets_in_use).collect();
            assert_eq!(lists.len(), 1, "{lists:?}");
        }
    }

    /// A conditional write is never repeated, so it can fail whenever its node stops, with or
    /// without security. The clients therefore make none during the restarts.
    fn restart_in_turn(&mut self, settings: &[(&str, &str)]) {
        self.load.set_conditional_writes(false);
        for node in 0..NODES {
            self.cluster[node].stop();
            self.cluster[node].restart_with(settings);
            self.cluster.await_ready();
            self.cluster.await_links(TIMEOUT);
            self.load.check(&format!("the restart of node {node}"));
        }
        self.load.set_conditional_writes(true);
    }

    #[track_caller]
    fn await_encrypted_links(&self, count: usize) {
        for node in self.cluster.iter() {
            node.await_gauge("causet_link_encrypted", count.try_into().unwrap());
        }
    }

    #[track_caller]
    fn await_status_for(&self, token: &str, status: u16) {
        for node in self.cluster.iter() {
            let client = node.endpoint().with_token(token);
            eventually(TIMEOUT, &format!("the token gets {status}"), || {
                client.fetch("/view").check_status(status)
            });
        }
    }
}

/// Returns the series whose label identifies the node's list of secrets.
fn secrets_in_use(node: &Replica) -> String {
    eventually(TIMEOUT, "the node reports its secrets", || {
        let metrics = node.fetch("/metrics");
        let mut lines = metrics.text().lines();
        let series = lines.find(|line| line.starts_with("causet_secrets_info{"));
        series.map(str::to_owned).ok_or(())
    })
}

/// Returns a malformed request to a route for peers.
fn peer_call() -> Request {
    Request::new("POST", "/internal/v1/join")
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn security_is_switched_on_and_rotated_under_load_without_a_failed_call() {
        slots::HEAVY.take_slot();
        let credentials = Credentials::new();
        let mut operator = Operator::start(&credentials);
        operator.encrypt_links();
        operator.offer_tls();
        operator.require_tls_and_tokens();
        operator.rotate_secret();
        operator.rotate_token();
        operator.rotate_certificate();

        let readers = sessions(&operator.cluster, &credentials);
        operator.load.finish(&readers);
        operator.cluster.await_convergence(TIMEOUT);
    }
}
