//! The steps that bring a change of the files to the running cluster.

use std::fmt::Write;

use super::folder::Updates;
use super::{Change, ChangeKind};
use crate::cli::init::instructions::{start_nodes, url};
use crate::cli::init::plan::{APP_TOKEN_FILE, CONFIG_FILE, CREDENTIALS_DIRECTORY, haproxy_file};
use crate::core::id::Address;
use crate::prose::{and_list, short_list};

pub(super) fn text(change: &Change, updates: &Updates) -> String {
    let steps = Steps { change, updates };
    let start = || start_nodes(&change.nodes, updates.after.redis_port);
    let list = match change.kind {
        ChangeKind::AddNodes => {
            vec![
                steps.copy_files(),
                start(),
                steps.await_status(),
                steps.reload_balancers(),
            ]
        }
        ChangeKind::RemoveNodes => {
            vec![
                steps.reload_balancers(),
                steps.retire_nodes(),
                steps.copy_files(),
                steps.await_status(),
            ]
        }
        ChangeKind::AddRegion { queue } => {
            vec![
                steps.copy_files(),
                start(),
                steps.await_status(),
                steps.connect(queue),
            ]
        }
        ChangeKind::RemoveRegion { .. } => {
            vec![
                steps.disconnect(),
                steps.copy_files(),
                steps.await_status(),
                steps.retire_nodes(),
            ]
        }
    };
    let by_hand = updates.by_hand.iter().map(|it| format!("{it}\n"));
    let mut text = String::new();
    // Writing to a string cannot fail.
    for (number, step) in (1..).zip(by_hand.chain(list)) {
        let _ = write!(text, "\n{number}. {step}");
    }
    if let Some([_]) = updates.after.regions.nodes_of(&change.region) {
        let _ = writeln!(
            text,
            "\nwarning: {} has one node, so its applications fail whenever that node is down",
            change.region
        );
    }
    text
}

struct Steps<'a> {
    change: &'a Change,
    updates: &'a Updates,
}

impl Steps<'_> {
    /// Iterates over the nodes that run both before and after the change.
    fn staying(&self) -> impl Iterator<Item = Address> {
        let nodes = self.updates.after.regions.nodes();
        nodes.filter(|it| !self.change.nodes.contains(it))
    }

    /// Returns the flags with which a command reaches the cluster.
    fn access(&self) -> String {
        let node = self.staying().next().unwrap_or(self.change.nodes[0]);
        if self.updates.after.uses_tls {
            format!("--credentials {CREDENTIALS_DIRECTORY} --node https://{node}")
        } else {
            format!("--node http://{node}")
        }
    }

    fn copy_files(&self) -> String {
        let mut nodes: Vec<_> = self.staying().collect();
        let includes_leaving = matches!(self.change.kind, ChangeKind::RemoveRegion { .. });
        if includes_leaving {
            nodes.extend(&self.change.nodes);
        }
        let hosts = and_list(nodes.into_iter().map(Address::host));
        let mut text = format!(
            "\
Copy these files to each running node ({hosts}), which takes them up without a
   restart. There, as root:

     install -o root -g causet -m 640 {CONFIG_FILE} /etc/causet/
"
        );
        if includes_leaving {
            text += "\n   Keep the old file at the nodes that leave, because they can restart only with that.\n   \
                     The new certificate only lacks their names, so it can wait for the next change.\n";
        } else if self.updates.after.uses_tls {
            let folder = CREDENTIALS_DIRECTORY;
            let _ = writeln!(
                text,
                "     install -o root -g causet -m 640 {folder}/cert.pem {folder}/key.pem /etc/causet/{folder}/"
            );
        }
        if self.updates.moves_keys {
            text += "
   Copy them in quick succession. The region's jobs and global locks are refused from the first
   node until the last.
";
        }
        text
    }

    fn await_status(&self) -> String {
        let access = self.access();
        format!(
            "Wait until this says \"well\" without a warning that settings differ:\n\n     causet status {access}\n"
        )
    }

    fn reload_balancers(&self) -> String {
        let region = &self.change.region;
        let file = haproxy_file(region);
        format!(
            "\
Copy {file} to each machine of {region} that runs HAProxy. There, as root:

     install -o root -g root -m 644 {file} /etc/haproxy/haproxy.cfg
     systemctl reload haproxy
"
        )
    }

    fn retire_nodes(&self) -> String {
        let nodes = &self.change.nodes;
        let hosts = short_list(nodes.iter().map(|it| it.host()));
        let mut text = format!(
            "\
Stop causet on {hosts} for good, as by `systemctl disable --now causet`. With shards, first
   check by `causet shards` that each shard keeps two nodes. Then, in this directory:

"
        );
        for node in nodes {
            let _ = writeln!(text, "     causet forget {node} --yes {}", self.access());
        }
        text
    }

    fn connect(&self, queue: Option<u8>) -> String {
        let region = &self.change.region;
        let file = haproxy_file(region);
        let mut text = format!(
            "\
On each machine of {region} with an application or a worker, run HAProxy. As root:

     install -D -o root -g root -m 644 {CREDENTIALS_DIRECTORY}/ca.pem /etc/causet-client/ca.pem
     install -o root -g root -m 644 {file} /etc/haproxy/haproxy.cfg
     systemctl restart haproxy

   The applications use {APP_TOKEN_FILE} and the same URLs as in the other regions, but for their jobs.
"
        );
        if let Some(database) = queue {
            let _ = writeln!(
                text,
                "\n     Jobs and workers in {region}  {}",
                url(database)
            );
        }
        text
    }

    fn disconnect(&self) -> String {
        let region = &self.change.region;
        let mut text = format!("Stop the applications, the workers and HAProxy in {region}.\n");
        if let ChangeKind::RemoveRegion {
            successor: Some(successor),
        } = &self.change.kind
        {
            let queues = and_list(self.updates.after.queues_of(successor));
            if !queues.is_empty() {
                let _ = writeln!(
                    text,
                    "   After the next step, run workers in {successor} for each of its databases ({queues})."
                );
            }
        }
        text
    }
}
