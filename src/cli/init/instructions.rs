//! The text that `causet init` prints: what to copy where, and how applications connect.

use std::fmt::Write;

use super::plan::{
    APP_TOKEN_FILE, BALANCER_PORT, CACHE_DATABASE, CONFIG_FILE, CREDENTIALS_DIRECTORY, Deployment,
    haproxy_file,
};
use crate::config::NODE_FILES;
use crate::core::id::Address;
use crate::prose::{and_list, short_list};

pub(super) fn text(deployment: &Deployment) -> String {
    let names = and_list(deployment.file_names());
    let nodes: Vec<_> = deployment.regions.nodes().collect();
    let sections = [
        format!("Wrote {names}.\n"),
        format!("1. {}", start_nodes(&nodes, deployment.redis_port)),
        status(deployment),
        applications(deployment),
        failures(deployment),
    ];
    sections.join("\n")
}

/// Returns the step that sets `nodes` up and starts them.
pub(super) fn start_nodes(nodes: &[Address], redis_port: u16) -> String {
    let hosts = short_list(nodes.iter().map(|it| it.host()));
    let files = NODE_FILES.map(|(_, name)| format!("{CREDENTIALS_DIRECTORY}/{name}"));
    let files = files.join(" ");
    let mut ports: Vec<_> = nodes.iter().map(|it| it.port()).collect();
    ports.sort_unstable();
    ports.dedup();
    let ports = and_list(ports);
    format!(
        "\
Copy these five files, and no others, to each node ({hosts}):

     {CONFIG_FILE} {files}

   There, as root:

     useradd --system --user-group --shell /usr/sbin/nologin causet
     install -d -o root -g causet -m 750 /etc/causet /etc/causet/{CREDENTIALS_DIRECTORY}
     install -d -o causet -g causet -m 700 /var/lib/causet
     install -o root -g causet -m 640 {CONFIG_FILE} /etc/causet/
     install -o root -g causet -m 640 {files} /etc/causet/{CREDENTIALS_DIRECTORY}/

   Start each node as the user causet, or by the systemd unit in causet's deploy/systemd.
   With --check, the command only prints the node's settings and warnings.

     causet replica --config /etc/causet/{CONFIG_FILE}

   A node finds itself by its host name or its IP addresses; otherwise set SOCKET_ADDRESS.
   Open port {ports} for all nodes, the load balancers and yourself, and port {redis_port} for the
   load balancers.
"
    )
}

fn status(deployment: &Deployment) -> String {
    let node = deployment.regions.nodes().next();
    let node = node.expect("every region has a node");
    format!(
        "\
2. Keep this directory private, because it has the key of the certificate authority and the
   admin token. In it, wait until this says \"well\":

     causet status --credentials {CREDENTIALS_DIRECTORY} --node https://{node}
"
    )
}

fn applications(deployment: &Deployment) -> String {
    let mut text = format!(
        "\
3. On each machine with an application or a worker, run HAProxy with the file of its region.
   Give the application {APP_TOKEN_FILE}, readable only by its user (mode 600). As root:

     install -D -o root -g root -m 644 {CREDENTIALS_DIRECTORY}/ca.pem /etc/causet-client/ca.pem
"
    );
    // Writing to a string cannot fail.
    for (region, _) in deployment.regions.iter() {
        let file = haproxy_file(region);
        let _ = writeln!(
            text,
            "     install -o root -g root -m 644 {file} /etc/haproxy/haproxy.cfg  # in {region}"
        );
    }
    let _ = writeln!(
        text,
        "     systemctl restart haproxy\n\n   In the application's URLs, TOKEN is the line in {APP_TOKEN_FILE}:\n"
    );
    let common = [
        ("Sessions, limits and locks".to_owned(), 0),
        ("The cache".to_owned(), CACHE_DATABASE),
    ];
    let queues = deployment.queues();
    let queues = queues.map(|(region, number)| (format!("Jobs and workers in {region}"), number));
    for (purpose, number) in common.into_iter().chain(queues) {
        let _ = writeln!(text, "     {purpose:28} {}", url(number));
    }
    text + "
   The client must trust ca.pem. For Django, Celery and others that use redis-py, append:

     ?ssl_ca_certs=/etc/causet-client/ca.pem&ssl_cert_reqs=required
"
}

/// Returns the URL at which an application reaches `database` through its load balancer.
pub(super) fn url(database: u8) -> String {
    format!("rediss://default:TOKEN@127.0.0.1:{BALANCER_PORT}/{database}")
}

fn failures(deployment: &Deployment) -> String {
    let regions: Vec<_> = deployment.regions.iter().collect();
    let mut text = String::new();
    if let [(lost, _), (survivor, [node, ..]), ..] = regions[..] {
        text = format!(
            "\
4. If {lost} is lost for long and its workers have stopped, let {survivor} hand out its jobs and
   the global locks. Run a worker there with the URL of {lost}'s jobs until that queue is empty. The
   other regions work likewise.

     causet take-over {lost} --credentials {CREDENTIALS_DIRECTORY} --node https://{node}
"
        );
    }
    for (region, _) in regions.iter().filter(|(_, nodes)| nodes.len() == 1) {
        let _ = writeln!(
            text,
            "\nwarning: {region} has one node, so its applications fail whenever that node is down"
        );
    }
    text
}
