//! The network location of a replica, as an operator writes it.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use awc::http::Uri;

use crate::core::id::Address;

/// The host and port at which a replica accepts HTTP requests. It is parsed from
/// `http://HOST:PORT` or `HOST:PORT`, and displayed as `HOST:PORT`.
///
/// The replica's peers may know it by a different address, for example when it runs in a container
/// with a published port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    authority: String,
}

/// The error for a string that is not a valid [`Endpoint`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected http://HOST:PORT")]
pub struct ParseEndpointError;

impl FromStr for Endpoint {
    type Err = ParseEndpointError;

    fn from_str(text: &str) -> Result<Self, ParseEndpointError> {
        let text = text.trim();
        let authority = text.strip_prefix("http://").unwrap_or(text);
        let authority = authority.strip_suffix('/').unwrap_or(authority);
        let uri: Uri = format!("http://{authority}/")
            .parse()
            .map_err(|_| ParseEndpointError)?;
        let is_only_authority = uri
            .authority()
            .is_some_and(|parsed| parsed.as_str() == authority);
        if !is_only_authority || uri.port_u16().is_none() || authority.contains('@') {
            return Err(ParseEndpointError);
        }
        Ok(Self {
            authority: authority.to_owned(),
        })
    }
}

impl From<Address> for Endpoint {
    fn from(address: Address) -> Self {
        Self {
            authority: address.to_string(),
        }
    }
}

impl From<SocketAddr> for Endpoint {
    fn from(socket: SocketAddr) -> Self {
        Self {
            authority: socket.to_string(),
        }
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
            "https://a:1",
            "http://a:1/kvs",
            "http://a:b",
            "a:1?x",
            "u@a:1",
            "a:",
        ] {
            assert_eq!(
                text.parse::<Endpoint>(),
                Err(ParseEndpointError),
                "{text:?}"
            );
        }
    }
}
