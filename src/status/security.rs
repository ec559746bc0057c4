//! Examines the encryption of the links and the credentials of the replicas.
//!
//! A condition is a problem if it already makes a replica refuse clients, or would keep it from
//! starting again. A cluster without any security counts as healthy.

use std::collections::{BTreeMap, BTreeSet};

use super::finding::Finding;
use super::report::CredentialFailure;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, ReplicaState};
use crate::core::id::Address;
use crate::prose::{format_duration, pluralize, short_list};

/// A certificate gets a warning this long before it expires.
const EXPIRY_WARNED_S: u64 = 14 * 86_400;

/// The values of the label `kind` of `causet_credentials_outdated`.
const CREDENTIAL_KINDS: [&str; 3] = ["secret", "certificate", "tokens"];

pub(super) fn problems(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut problems = Vec::from_iter(mismatched_secrets(cluster));
    problems.extend(denying_replicas(cluster));
    problems.extend(expired_certificates(cluster));
    problems.extend(
        CREDENTIAL_KINDS
            .iter()
            .filter_map(|kind| outdated_files(cluster, kind)),
    );
    problems
}

pub(super) fn warnings(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let findings = [
        unlisted_addresses(cluster),
        mixed_links(cluster),
        expiring_certificates(cluster),
    ];
    findings.into_iter().flatten().collect()
}

pub(crate) fn has_encrypted_link(cluster: &ClusterSnapshot) -> bool {
    let mut links = cluster
        .replicas
        .iter()
        .flat_map(|replica| &replica.gauges.links);
    links.any(|link| link.is_encrypted == Some(true))
}

/// Reports the pairs of nodes that cannot connect, because they accept no common secret.
fn mismatched_secrets(cluster: &ClusterSnapshot) -> Option<Finding> {
    let mut pairs = BTreeSet::new();
    for replica in &cluster.replicas {
        let peers = replica.gauges.peers_without_common_secret.iter();
        pairs.extend(peers.map(|peer| pair(replica.address, *peer)));
    }
    let names = pairs
        .iter()
        .map(|(one, other)| format!("{one} with {other}"));
    (!pairs.is_empty()).then(|| {
        Finding::new(
            format!("some nodes share no cluster secret: {}", short_list(names)),
            "give all nodes the same --cluster-secret-file",
        )
    })
}

/// Orders two addresses, so that both ends of a link give the same pair.
fn pair(one: Address, other: Address) -> (Address, Address) {
    (one.min(other), one.max(other))
}

/// Returns the replicas that are up and reject the command's credentials. Members that are down are
/// skipped, because an unrelated server may have answered at such a member's address.
fn denials(cluster: &ClusterSnapshot) -> impl Iterator<Item = (Address, &CredentialFailure)> {
    let replicas = cluster.replicas.iter();
    let up = replicas.filter(|replica| replica.state != ReplicaState::Down);
    up.filter_map(|replica| Some((replica.address, replica.denial.as_ref()?)))
}

/// Reports the replicas that differ from the selected node in whether they accept the command's
/// credentials. Returns one finding for each cause.
fn denying_replicas(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut groups: BTreeMap<&CredentialFailure, Vec<Address>> = BTreeMap::new();
    for (address, denial) in denials(cluster).filter(|(_, it)| !it.is_wrong_name) {
        groups.entry(denial).or_default().push(address);
    }
    let findings = groups.into_iter().map(|(denial, addresses)| {
        let names = short_list(addresses);
        let selected = cluster.selected;
        Finding::new(
            format!("the credentials that work at {selected} fail at {names}"),
            denial.text.clone(),
        )
    });
    findings.collect()
}

/// Warns of the replicas whose certificates do not list the replica's own address. This does not
/// make the cluster unhealthy, because clients may reach those replicas by other names.
fn unlisted_addresses(cluster: &ClusterSnapshot) -> Option<Finding> {
    let unlisted = denials(cluster).filter(|(_, denial)| denial.is_wrong_name);
    let names = names(unlisted.map(|(address, _)| address))?;
    Some(Finding::new(
        format!(
            "the certificate at {names} does not list that address, so export cannot read from there"
        ),
        "add the host of each node's SOCKET_ADDRESS to its certificate",
    ))
}

/// Reports the plain links of a cluster in which other links are encrypted.
fn mixed_links(cluster: &ClusterSnapshot) -> Option<Finding> {
    let mut plain = BTreeSet::new();
    for replica in &cluster.replicas {
        let links = replica.gauges.links.iter();
        let peers = links
            .filter(|it| it.is_encrypted == Some(false))
            .map(|it| it.peer);
        plain.extend(peers.map(|peer| pair(replica.address, peer)));
    }
    let (one, other) = plain.first().filter(|_| has_encrypted_link(cluster))?;
    let count = plain.len() as u64;
    let verb = if plain.len() == 1 { "is" } else { "are" };
    Some(Finding::new(
        format!(
            "{} {verb} not encrypted, such as between {one} and {other}",
            pluralize(count, "link")
        ),
        "put the secret first in the --cluster-secret-file of every node",
    ))
}

/// Returns the seconds until the replica's certificate expires, or 0 if the certificate has
/// expired.
fn seconds_left(cluster: &ClusterSnapshot, replica: &ReplicaSnapshot) -> Option<u64> {
    let expiry_s = replica.gauges.certificate_expiry_s?;
    Some(expiry_s.saturating_sub(cluster.now_ms / 1_000))
}

fn expired_certificates(cluster: &ClusterSnapshot) -> Option<Finding> {
    let replicas = cluster.replicas.iter();
    let expired = replicas.filter(|replica| seconds_left(cluster, replica) == Some(0));
    let names = names(expired.map(|replica| replica.address))?;
    Some(Finding::new(
        format!("the certificate of {names} has expired"),
        "replace its files, which the node reloads by itself",
    ))
}

fn expiring_certificates(cluster: &ClusterSnapshot) -> Option<Finding> {
    let replicas = cluster.replicas.iter();
    let expiring = replicas
        .filter_map(|replica| Some((replica.address, seconds_left(cluster, replica)?)))
        .filter(|(_, seconds)| (1..EXPIRY_WARNED_S).contains(seconds));
    let (addresses, seconds): (Vec<_>, Vec<_>) = expiring.unzip();
    let names = short_list(addresses);
    let soonest = seconds.into_iter().min()?;
    Some(Finding::new(
        format!(
            "the certificate of {names} expires in {}",
            format_duration(soonest)
        ),
        "replace its files, which the node reloads by itself",
    ))
}

fn outdated_files(cluster: &ClusterSnapshot, kind: &str) -> Option<Finding> {
    let is_outdated = |replica: &&ReplicaSnapshot| {
        let mut kinds = replica.gauges.outdated_credentials.iter();
        kinds.any(|it| it == kind)
    };
    let outdated = cluster.replicas.iter().filter(is_outdated);
    let names = names(outdated.map(|replica| replica.address))?;
    Some(Finding::new(
        format!("the {kind} file of {names} is invalid, so it is not in full effect"),
        "correct the file before the node restarts; its log names the cause",
    ))
}

/// Lists the addresses, or returns `None` if there are none.
fn names(addresses: impl Iterator<Item = Address>) -> Option<String> {
    Some(short_list(addresses)).filter(|names| !names.is_empty())
}
