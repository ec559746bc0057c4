//! The network location of a replica, as an operator writes it.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use hyper::Uri;

use crate::core::id::Address;

/// The host and port at which a replica accepts HTTP requests. It is parsed from
/// `https://HOST:PORT`, `http://HOST:PORT` or `HOST:PORT`, and displayed as `HOST:PORT`. The last
/// form uses TLS only for a token.
///
/// Peers may know the replica by a different address, for example when the replica runs in a
/// container with a published port.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Endpoint {
    authority: String,
    scheme: Scheme,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Scheme {
    Http,
    Https,
    /// The operator has written none, which means plain HTTP.
    Unstated,
    /// The operator has written none, but has a token. Only loopback gets plain HTTP.
    HttpsBeyondLoopback,
}

/// The error for a string that is not a valid [`Endpoint`]. The error does not quote the string,
/// because the string may contain a token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParseEndpointError {
    /// The string lacks a host or a port, has an unknown scheme, or has further parts such as a
    /// path.
    #[error("expected http://HOST:PORT or https://HOST:PORT")]
    Malformed,
    /// The string has a user name or a password.
    #[error("a URL takes no user or token; set CAUSET_TOKEN, or use --token-file")]
    HasCredentials,
}

impl Endpoint {
    /// Returns the same host and port, to be contacted with or without TLS.
    pub(crate) fn with_tls(self, uses_tls: bool) -> Self {
        let scheme = if uses_tls {
            Scheme::Https
        } else {
            Scheme::Http
        };
        Self { scheme, ..self }
    }

    /// Makes an endpoint without a scheme use TLS, unless it is on this machine.
    pub(crate) fn guard_token(&mut self) {
        if self.scheme == Scheme::Unstated {
            self.scheme = Scheme::HttpsBeyondLoopback;
        }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        match self.scheme {
            Scheme::Http | Scheme::Unstated => false,
            Scheme::Https => true,
            Scheme::HttpsBeyondLoopback => !self.is_loopback(),
        }
    }

    /// Returns the endpoint of a node that a configuration file lists.
    pub(crate) fn of_node(node: Address, uses_tls: bool) -> Self {
        Self {
            authority: node.to_string(),
            scheme: if uses_tls {
                Scheme::Https
            } else {
                Scheme::Unstated
            },
        }
    }

    /// Returns the endpoint of `member`, whose address this node has reported. The endpoint keeps
    /// this node's scheme, so that no response can downgrade a command from TLS to plain HTTP.
    pub(crate) fn of_member(&self, member: Address) -> Self {
        Self {
            authority: member.to_string(),
            scheme: if self.uses_tls() {
                Scheme::Https
            } else {
                self.scheme
            },
        }
    }

    /// True if the host is `localhost` or a loopback address. No name is looked up.
    pub(crate) fn is_loopback(&self) -> bool {
        let (host, _port) = self.authority.rsplit_once(':').unwrap_or_default();
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| ip.to_canonical().is_loopback())
    }

    fn plain(authority: String) -> Self {
        Self {
            authority,
            scheme: Scheme::Http,
        }
    }
}

impl FromStr for Endpoint {
    type Err = ParseEndpointError;

    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        if text.contains('@') {
            return Err(ParseEndpointError::HasCredentials);
        }
        let text = text.trim();
        let (scheme, authority) = match text.split_once("://") {
            None => (Scheme::Unstated, text),
            Some((name, rest)) if name.eq_ignore_ascii_case("http") => (Scheme::Http, rest),
            Some((name, rest)) if name.eq_ignore_ascii_case("https") => (Scheme::Https, rest),
            Some(_) => return Err(ParseEndpointError::Malformed),
        };
        let authority = authority.trim_suffix('/');
        let uri: Uri = format!("http://{authority}/")
            .parse()
            .map_err(|_| ParseEndpointError::Malformed)?;
        let is_only_authority = uri
            .authority()
            .is_some_and(|parsed| parsed.as_str() == authority);
        if !is_only_authority || uri.port_u16().is_none() {
            return Err(ParseEndpointError::Malformed);
        }
        let authority = authority.to_owned();
        Ok(Self { authority, scheme })
    }
}

impl From<Address> for Endpoint {
    fn from(address: Address) -> Self {
        Self::plain(address.to_string())
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(socket: SocketAddr) -> Self {
        Self::plain(socket.to_string())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.authority)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_is_a_host_and_a_port_and_nothing_else() {
        for (text, displayed) in [
            ("http://127.0.0.1:8082", "127.0.0.1:8082"),
            ("http://alice:80/", "alice:80"),
            (" [::1]:8090", "[::1]:8090"),
        ] {
            let parsed = text.parse::<Endpoint>();
            assert_eq!(parsed.map(|it| it.to_string()), Ok(displayed.to_owned()));
        }
        for text in [
            "",
            "alice",
            "ftp://a:1",
            "http://a:1/kvs",
            "http://a:b",
            "a:1?x",
            "a:",
        ] {
            assert_eq!(
                text.parse::<Endpoint>(),
                Err(ParseEndpointError::Malformed),
                "{text:?}"
            );
        }
        for text in ["u@a:1", "https://u:token@a:1"] {
            let parsed = text.parse::<Endpoint>();
            assert_eq!(parsed, Err(ParseEndpointError::HasCredentials));
        }
    }

    #[test]
    fn a_member_is_contacted_with_the_scheme_of_the_node_that_named_it() {
        for (text, uses_tls) in [
            ("https://a:1", true),
            ("HTTPS://a:1/", true),
            ("http://a:1", false),
            ("a:1", false),
        ] {
            let node: Endpoint = text.parse().unwrap();
            let member = node.of_member("b:2".parse().unwrap());
            assert_eq!((node.uses_tls(), member.uses_tls()), (uses_tls, uses_tls));
        }
    }

    #[test]
    fn a_token_makes_an_address_without_a_scheme_use_tls_beyond_loopback() {
        for (text, at_node, at_member) in [
            ("a:1", true, true),
            ("localhost:1", false, true),
            ("http://a:1", false, false),
        ] {
            let mut node: Endpoint = text.parse().unwrap();
            node.guard_token();
            let member = node.of_member("b:2".parse().unwrap());
            assert_eq!((node.uses_tls(), member.uses_tls()), (at_node, at_member));
        }
    }

    #[test]
    fn only_loopback_addresses_and_localhost_stay_on_this_machine() {
        let is_loopback = |text: &str| text.parse::<Endpoint>().unwrap().is_loopback();
        for text in [
            "127.0.0.9:1",
            "[::1]:1",
            "[::ffff:127.0.0.1]:1",
            "LocalHost:1",
        ] {
            assert!(is_loopback(text), "{text}");
        }
        for text in ["10.0.0.1:1", "localhost.example:1", "127.0.0.1.example:1"] {
            assert!(!is_loopback(text), "{text}");
        }
    }
}
