//! Node addresses, and the choice of the node to try next.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use hyper::http::uri::Authority;
use tokio::time::Instant;

use crate::Error;
use crate::credential_file::contains_access_token;

/// After a node fails, the client avoids it for this long, unless all other nodes have failed too.
const AVOIDED_FOR: Duration = Duration::from_secs(30);
/// The least time between a node's failure and the next attempt at that node.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The scheme and `HOST:PORT` of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    authority: Authority,
    pub(crate) is_https: bool,
    /// False if the address was written as `HOST:PORT` alone.
    pub(crate) has_scheme: bool,
}

impl Address {
    /// Returns `HOST:PORT`.
    pub(crate) fn as_str(&self) -> &str {
        self.authority.as_str()
    }

    /// Makes an address without a scheme use TLS, unless it names this machine.
    pub(crate) fn guard_token(&mut self) {
        let host = self.authority.host();
        let ip = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
        let is_loopback = host.eq_ignore_ascii_case("localhost")
            || ip.is_ok_and(|it| it.to_canonical().is_loopback());
        self.is_https |= !self.has_scheme && !is_loopback;
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.authority)
    }
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if text.contains('@') || contains_access_token(text) {
            let reason = "a node's address has a user name or a token; give the token separately";
            return Err(Error::Input(reason.to_owned()));
        }
        let (scheme, rest) = text
            .trim()
            .split_once("://")
            .unwrap_or(("http", text.trim()));
        let is_https = scheme.eq_ignore_ascii_case("https");
        let invalid = |reason| {
            let scheme = if is_https { "https" } else { "http" };
            Error::Input(format!(
                "node {text:?}: {reason}; expected {scheme}://HOST:PORT"
            ))
        };
        if !is_https && !scheme.eq_ignore_ascii_case("http") {
            return Err(invalid("only http and https are supported"));
        }
        let rest = rest.trim_suffix('/');
        if rest.contains(['/', '?', '#']) {
            return Err(invalid("it has a path"));
        }
        let authority: Authority = rest.parse().map_err(|_| invalid("it is not an address"))?;
        match authority.port_u16() {
            None | Some(0) => Err(invalid("it has no port")),
            Some(_) if authority.host().is_empty() => Err(invalid("it has no host")),
            Some(_) => Ok(Self {
                authority,
                is_https,
                has_scheme: text.contains("://"),
            }),
        }
    }
}

/// Chooses the node to try next: the first one that has not failed recently. The vector holds the
/// time of each node's last failure. An entry is `None` if the node has never failed, or has
/// responded since.
#[derive(Debug)]
pub(crate) struct NodeSelector(Vec<Option<Instant>>);

impl NodeSelector {
    pub(crate) fn new(nodes: usize) -> Self {
        Self(vec![None; nodes])
    }

    /// Returns the eligible node to try next and the earliest time to try it. If all have failed
    /// recently, this is the one that failed longest ago.
    pub(crate) fn next(
        &self,
        now: Instant,
        is_eligible: impl Fn(usize) -> bool,
    ) -> Option<(usize, Instant)> {
        let recent = |node: &usize| self.0[*node].filter(|at| now < *at + AVOIDED_FOR);
        let eligible = (0..self.0.len()).filter(|node| is_eligible(*node));
        let node = eligible.min_by_key(recent)?;
        Some((
            node,
            recent(&node).map_or(now, |at| now.max(at + RETRY_PAUSE)),
        ))
    }

    pub(crate) fn is_avoided(&self, node: usize, now: Instant) -> bool {
        self.0[node].is_some_and(|at| now < at + AVOIDED_FOR)
    }

    /// Avoids a node again whose time of avoidance is over. Returns false for any other node.
    pub(crate) fn avoid_again(&mut self, node: usize, now: Instant) -> bool {
        let is_over = self.0[node].is_some() && !self.is_avoided(node, now);
        if is_over {
            self.failed(node, now);
        }
        is_over
    }

    pub(crate) fn failed(&mut self, node: usize, now: Instant) {
        self.0[node] = Some(now);
    }

    pub(crate) fn responded(&mut self, node: usize) {
        self.0[node] = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_working_node_is_chosen_and_a_failed_one_is_avoided_for_a_while() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let mut selector = NodeSelector::new(3);
        assert_eq!(selector.next(start, |_| true), Some((0, start)));
        selector.failed(0, start);
        assert_eq!(selector.next(after(1), |_| true), Some((1, after(1))));
        selector.responded(1);
        assert_eq!(
            selector.next(after(29_999), |_| true),
            Some((1, after(29_999)))
        );
        assert_eq!(
            selector.next(after(30_000), |_| true),
            Some((0, after(30_000)))
        );
    }

    #[test]
    fn when_all_nodes_have_failed_they_are_tried_in_turn_after_a_pause() {
        let start = Instant::now();
        let after = |ms| start + Duration::from_millis(ms);
        let mut selector = NodeSelector::new(2);
        selector.failed(0, start);
        selector.failed(1, after(10));
        assert_eq!(selector.next(after(20), |_| true), Some((0, after(100))));
        selector.failed(0, after(100));
        assert_eq!(
            selector.next(after(2_000), |_| true),
            Some((1, after(2_000)))
        );
        selector.responded(1);
        assert_eq!(
            selector.next(after(2_001), |_| true),
            Some((1, after(2_001)))
        );
    }

    #[test]
    fn common_spellings_of_an_address_are_accepted() {
        for text in [
            "http://127.0.0.1:8090",
            "127.0.0.1:8090",
            " HTTP://127.0.0.1:8090/ ",
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!(address.to_string(), "http://127.0.0.1:8090");
        }
        for text in ["node-1:8090", "[::1]:8090"] {
            assert_eq!(text.parse::<Address>().unwrap().as_str(), text);
        }
    }

    #[test]
    fn a_token_makes_an_address_without_a_scheme_use_tls_beyond_loopback() {
        for (text, uses_tls) in [
            ("a:1", true),
            ("10.0.0.1:1", true),
            ("http://a:1", false),
            ("localhost:1", false),
            ("[::1]:1", false),
        ] {
            let mut address: Address = text.parse().unwrap();
            address.guard_token();
            assert_eq!(address.is_https, uses_tls, "{text}");
        }
    }

    #[test]
    fn an_https_address_keeps_its_scheme() {
        let address: Address = "HTTPS://[::1]:8090/".parse().unwrap();
        assert_eq!(address.to_string(), "https://[::1]:8090");
    }

    #[test]
    fn an_address_with_credentials_is_rejected_without_being_quoted() {
        for text in [
            "me:0123@a:1",
            "ftp://me:0123/@a:1/kvs",
            "a:1?token=causet_0123456789abcdef",
        ] {
            let error = text.parse::<Address>().unwrap_err().to_string();
            assert!(error.contains("user name") && !error.contains("0123"));
        }
    }

    #[test]
    fn an_invalid_address_is_rejected_with_the_reason() {
        for (text, reason) in [
            ("ftp://a:1", "only http and https are supported"),
            ("http://a:1/kvs", "it has a path"),
            ("a:1?x", "it has a path"),
            ("a", "it has no port"),
            ("http://a:0", "it has no port"),
            (":1", "it has no host"),
            ("a b:1", "it is not an address"),
            ("", "it is not an address"),
        ] {
            let error = text.parse::<Address>().unwrap_err().to_string();
            let expected = format!("node {text:?}: {reason}; expected http://HOST:PORT");
            assert_eq!(error, expected);
        }
    }
}
