//! Writes the file of a region's load balancer, and adds or removes a node in an existing one.
//!
//! An edit changes only the lines of that node, so the operator's other changes stay.

use super::plan::{BALANCER_PORT, CREDENTIALS_DIRECTORY};
use crate::core::id::{Address, Zone};

/// The options of a server that a new node does not inherit.
const INACTIVE: [&str; 2] = ["backup", "disabled"];

/// Returns the configuration of the load balancer in front of the `nodes` of one region.
pub(super) fn new_file(region: &Zone, nodes: &[Address], redis_port: u16) -> String {
    let servers = (1..).zip(nodes).map(|(number, node)| {
        let target = format!("{}:{redis_port} port {}", bracketed(*node), node.port());
        format!(
            "    server node{number} {target}\n    server node{number}-dns {target} init-addr none resolvers system\n"
        )
    });
    let servers: String = servers.collect();
    format!(
        r#"# The load balancer of {region}, for each machine with an application or a worker. It needs
# HAProxy 2.4 or later, and passes TLS through. The variable REDIS_BIND gives it another address,
# which the nodes' certificate must list: causet credentials {CREDENTIALS_DIRECTORY} --renew --host ADDRESS
global
    # Further connections wait without an error.
    maxconn 2000
    presetenv REDIS_BIND 127.0.0.1:{BALANCER_PORT}
    # Only root can change its user, here to nobody. A service of root has no home directory.
    presetenv HOME /root
.if streq("$HOME",/root)
    uid 65534
    gid 65534
.endif

resolvers system
    parse-resolv-conf
    accepted_payload_size 4096
    # A node keeps its last address while the name server fails.
    hold nx 24d
    hold other 24d
    hold refused 24d
    hold timeout 24d

listen causet
    bind "$REDIS_BIND"
    balance roundrobin
    timeout connect 2s
    # A connection that a stopping node refuses goes to another at once.
    option redispatch 1
    # Subscribers and workers may be quiet for long, so keepalives find the dead connections. They
    # also protect the connections from before a reload, because the old process checks no node.
    timeout client 24d
    timeout server 24d
    timeout client-fin 1m
    timeout server-fin 1m
    option tcpka
    clitcpka-idle 60s
    clitcpka-intvl 20s
    srvtcpka-idle 10s
    srvtcpka-intvl 5s
    default-server tcp-ut 30s
    # A node fails this check while it has no home to run its clients' commands. Five failures in a
    # row take longer than a loss of packets for a second.
    option httpchk GET /ready?linked
    timeout check 800ms
    default-server check inter 250ms fastinter 100ms fall 5 rise 1 on-marked-down shutdown-sessions
    # Each node has two entries. The first is looked up once, also in /etc/hosts and the search
    # domains. The second follows the name server, and stays down if that does not know the name.
    default-server init-addr last,libc,none resolve-prefer ipv4
{servers}"#
    )
}

/// The servers of one region in an existing file. Those of other services have other ports.
pub(super) struct Servers<'a> {
    /// The nodes that the region has after the change.
    pub(super) nodes: &'a [Address],
    pub(super) redis_port: u16,
}

impl Servers<'_> {
    /// Returns `text` with servers for `node`, which are copies of those of another node. Returns
    /// `None` if the file has none of those.
    pub(super) fn with_node(&self, text: &str, node: Address) -> Option<String> {
        if self.name_of(text, node).is_some() {
            return Some(text.to_owned());
        }
        let mut models = self.nodes.iter().rev();
        let (model, old_name) = models.find_map(|it| Some((*it, self.name_of(text, *it)?)))?;
        let mut names = (1..=text.len()).map(|it| format!("node{it}"));
        let name = names.find(|name| !text.lines().any(|line| mentions(line, name)))?;
        let copy = |line: &str| {
            let [old_host, host] = [model, node].map(|it| format!("{}:", bracketed(it)));
            let [old_port, port] = [model, node].map(|it| format!(" port {}", it.port()));
            let line = line.split('#').next().unwrap_or_default().trim_end();
            let words = line.split(' ').filter(|it| !INACTIVE.contains(it));
            let line = words.collect::<Vec<_>>().join(" ");
            // The old name may be the old host, so that is set aside first.
            let parts = line.split(&old_host).map(|it| it.replace(old_name, &name));
            parts
                .collect::<Vec<_>>()
                .join(&host)
                .replace(&old_port, &port)
        };
        let is_model = |line: &str| self.is_server_of(line, model);
        let lines: Vec<_> = text.lines().collect();
        let mut edited = Vec::new();
        for run in lines.chunk_by(|a, b| is_model(a) == is_model(b)) {
            edited.extend(run.iter().map(|it| (*it).to_owned()));
            edited.extend(run.iter().filter(|it| is_model(it)).map(|it| copy(it)));
        }
        Some(edited.join("\n") + "\n")
    }

    /// Returns `text` without the servers of `node`, and without the rules that name them. Returns
    /// `None` if the file has neither those nor the servers of another node.
    pub(super) fn without_node(&self, text: &str, node: Address) -> Option<String> {
        let Some(name) = self.name_of(text, node) else {
            let has_others = (self.nodes.iter()).any(|it| self.name_of(text, *it).is_some());
            return has_others.then(|| text.to_owned());
        };
        let is_of_node = |line: &str| match server(line) {
            Some(_) => self.is_server_of(line, node),
            None => mentions(line, name),
        };
        let kept = text.split_inclusive('\n').filter(|it| !is_of_node(it));
        Some(kept.collect())
    }

    fn is_server_of(&self, line: &str, node: Address) -> bool {
        let address = server(line).and_then(|(_, address)| address.rsplit_once(':'));
        address.is_some_and(|(host, port)| {
            host == bracketed(node)
                && [self.redis_port, node.port()]
                    .map(Ok)
                    .contains(&port.parse())
        })
    }

    /// Returns the shortest name among the servers of `node`, with which the others begin.
    fn name_of<'t>(&self, text: &'t str, node: Address) -> Option<&'t str> {
        let lines = text.lines().filter(|it| self.is_server_of(it, node));
        lines
            .filter_map(server)
            .map(|it| it.0)
            .min_by_key(|it| it.len())
    }
}

/// Returns the name and the address in a `server` line.
fn server(line: &str) -> Option<(&str, &str)> {
    let mut words = line.split_whitespace();
    words.next().filter(|it| *it == "server")?;
    words.next().zip(words.next())
}

/// True if `line`, apart from its comment, has `name` as a whole word or before a hyphen.
fn mentions(line: &str, name: &str) -> bool {
    let code = line.split('#').next().unwrap_or_default();
    code.match_indices(name).any(|(at, _)| {
        !code[..at].ends_with(char::is_alphanumeric)
            && !code[at + name.len()..].starts_with(char::is_alphanumeric)
    })
}

fn bracketed(node: Address) -> String {
    match node.host() {
        host if host.contains(':') => format!("[{host}]"),
        host => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes<const N: usize>(texts: [&str; N]) -> [Address; N] {
        texts.map(|it| it.parse().unwrap())
    }

    fn among(nodes: &[Address]) -> Servers<'_> {
        let redis_port = 6379;
        Servers { nodes, redis_port }
    }

    #[test]
    fn other_services_stay_and_a_new_node_is_active() {
        let [one, two] = nodes(["a:8090", "b:8090"]);
        let text = "backend web\n server web a:80\nlisten causet\n";
        let with_one = format!("{text} server node1 a:6379 disabled backup weight 2\n");
        assert_eq!(
            among(&[one]).with_node(&with_one, two).unwrap(),
            format!("{with_one} server node2 b:6379 weight 2\n")
        );
        assert_eq!(among(&[two]).without_node(&with_one, one).unwrap(), text);
    }

    #[test]
    fn an_edit_gives_the_file_that_init_would_write() {
        let all = nodes(["a:8090", "10.0.0.1:8090", "[fd00::2]:81"]);
        let file = |count| new_file(&"east".parse().unwrap(), &all[..count], 6379);
        for count in 1..3 {
            let node = all[count];
            let others = &all[..count];
            for text in [file(count), file(count + 1)] {
                assert_eq!(among(others).with_node(&text, node), Some(file(count + 1)));
                assert_eq!(among(others).without_node(&text, node), Some(file(count)));
            }
        }
    }

    #[test]
    fn an_edit_follows_the_operators_names_and_options() {
        let [one, ten, new] = nodes(["e-1:8090", "e-10:8090", "e-2:8090"]);
        let text = "# e-1 is old\n server e-1 e-1:6379 weight 2 # mine\n server e-10 e-10:6379\n";
        assert_eq!(
            among(&[one]).with_node(text, new).unwrap(),
            text.replace("mine\n", "mine\n server node1 e-2:6379 weight 2\n")
        );
        assert_eq!(
            among(&[ten]).without_node(text, one).unwrap(),
            "# e-1 is old\n server e-10 e-10:6379\n"
        );
        assert_eq!(among(&[one]).with_node("server a 10.0.0.1:6379", new), None);
        assert_eq!(
            among(&[ten]).without_node("server a 10.0.0.1:6379", one),
            None
        );
    }
}
