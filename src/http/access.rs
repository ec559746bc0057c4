//! Decides whether the sender of a request may use its route.
//!
//! The decision needs only the request's head, so it is made before the body is read. It is made
//! once, at the node that the client has contacted: the owner of a key trusts a forwarded request
//! because the request comes from a peer.
//!
//! The checks run in this order: the kind of connection (plain HTTP, client TLS or peer TLS), the
//! validity of the bearer token, and the token's grants. A request that matches no route must pass
//! the first two checks before it gets its 404 or 405.

use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::http::header::{AUTHORIZATION, HeaderMap};

use super::connection_state::{Channel, ConnectionState};
use super::error::AccessRefusal;
use super::route::Route;
use super::target;
use crate::security::Security;
use crate::security::tokens::{self, Grants, Token, TokenCache, Tokens};

/// The access rule of a route: what the sender of a request must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// Anybody may use the route, even without HTTPS.
    Open,
    /// The sender needs no token, but must use HTTPS if the node requires HTTPS. This rule is for
    /// static files, which are the same on every node.
    Static,
    /// The sender is a node of this cluster.
    Peers,
    /// The sender has a token with this right.
    Clients(Right),
}

/// A right that a token's grants must include.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Right {
    /// Reading the key in the path.
    ReadKey,
    /// Writing the key in the path.
    WriteKey,
    /// Reading all keys with the prefix in the query.
    List,
    /// Reading at least one key. The handler checks each key that the body names.
    ReadSome,
    /// Writing at least one key. The handler checks each key that the body names.
    WriteSome,
    /// Reading `/level`. A monitor grant or any write grant allows this, because clients of 0.7.0
    /// ask before they write.
    ReadLevel,
    Monitor,
    Admin,
}

fn rule(route: Route) -> Rule {
    match route {
        Route::Health | Route::Ready => Rule::Open,
        Route::Console | Route::ConsoleFile | Route::OpenApi => Rule::Static,
        Route::Peer(_) => Rule::Peers,
        Route::ReadKey => Rule::Clients(Right::ReadKey),
        Route::WriteKey | Route::PatchKey => Rule::Clients(Right::WriteKey),
        Route::ListKeys | Route::Watch | Route::Usage => Rule::Clients(Right::List),
        Route::BatchGet => Rule::Clients(Right::ReadSome),
        Route::BatchWrite => Rule::Clients(Right::WriteSome),
        Route::ReadLevel => Rule::Clients(Right::ReadLevel),
        Route::Metrics
        | Route::Status
        | Route::Redis
        | Route::Digest
        | Route::ReadView
        | Route::ShardIds
        | Route::OwnShard
        | Route::ShardStatus
        | Route::ShardMembers
        | Route::KeyCount => Rule::Clients(Right::Monitor),
        Route::AddToView
        | Route::RemoveFromView
        | Route::DismissLosses
        | Route::TakeOver
        | Route::Promote
        | Route::Resume
        | Route::Reshard
        | Route::AddMember
        | Route::Export
        | Route::Survey => Rule::Clients(Right::Admin),
    }
}

/// The sender of a request that was allowed.
#[derive(Debug, Clone)]
pub(super) enum Caller {
    /// A peer, or any client of a node without a tokens file.
    Unrestricted,
    /// A client without a valid token, on a route that needs none.
    Anonymous,
    Token(Arc<Token>),
}

impl Caller {
    /// True if the caller has the right that `is_granted` looks for.
    pub(super) fn may(&self, is_granted: impl FnOnce(&Grants) -> bool) -> bool {
        match self {
            Self::Unrestricted => true,
            Self::Anonymous => false,
            Self::Token(token) => is_granted(token.grants()),
        }
    }

    /// Looks the caller's token up again in the current tokens file, and returns the caller with
    /// its current grants. A caller whose token was revoked becomes `Anonymous`.
    pub(super) fn refreshed(&self, security: &Security) -> Self {
        let (Self::Token(token), Some(tokens)) = (self, &security.tokens) else {
            return self.clone();
        };
        let token = tokens.current().find_again(token).cloned();
        token.map_or(Self::Anonymous, Self::Token)
    }
}

/// Returns the sender of `request` if that sender may use `route`. A `route` of `None` stands for
/// an unknown path or method.
pub(super) fn authorize(
    route: Option<Route>,
    request: &HttpRequest,
    security: &Security,
) -> Result<Caller, AccessRefusal> {
    let connection = request.conn_data::<ConnectionState>();
    let channel = connection.map_or(Channel::Plain, ConnectionState::channel);
    authorize_on(channel, route, request, security)
}

fn authorize_on(
    channel: Channel,
    route: Option<Route>,
    request: &HttpRequest,
    security: &Security,
) -> Result<Caller, AccessRefusal> {
    let identify = || match &security.tokens {
        Some(tokens) => authenticate(request, &tokens.current()).map(Caller::Token),
        None => Ok(Caller::Unrestricted),
    };
    let rule = route.map(rule);
    let right = match rule {
        Some(Rule::Open) => return Ok(identify().unwrap_or(Caller::Anonymous)),
        Some(Rule::Peers) if is_peer(channel, security) => {
            return Ok(Caller::Unrestricted);
        }
        Some(Rule::Peers) => return Err(AccessRefusal::PeersOnly),
        Some(Rule::Clients(right)) => Some(right),
        Some(Rule::Static) | None => None,
    };
    if channel == Channel::Plain && security.requires_tls {
        return Err(AccessRefusal::TlsRequired);
    }
    if rule == Some(Rule::Static) {
        return Ok(Caller::Anonymous);
    }
    let caller = identify()?;
    if let (Caller::Token(token), Some(right)) = (&caller, right)
        && !right.is_granted(token.grants(), request)
    {
        let token = token.name().to_owned();
        let needed = right.description();
        return Err(AccessRefusal::NotGranted { token, needed });
    }
    Ok(caller)
}

fn is_peer(channel: Channel, security: &Security) -> bool {
    match channel {
        Channel::Peer => true,
        Channel::Plain => security.secrets.current().accepts_plain(),
        Channel::Tls => false,
    }
}

impl Right {
    fn is_granted(self, grants: &Grants, request: &HttpRequest) -> bool {
        // Lossy decoding is safe here, because the handlers refuse any key that is not UTF-8.
        let key = || target::key(request.uri()).decode_utf8_lossy();
        match self {
            // A grant for the empty prefix covers all keys, so the key need not be decoded.
            Self::ReadKey => grants.may_read("") || grants.may_read(&key()),
            Self::WriteKey => grants.may_write("") || grants.may_write(&key()),
            Self::List => {
                // A malformed query has no usable prefix, so it needs a grant for all keys.
                let mut parameters = target::parameters(request.query_string()).unwrap_or_default();
                grants.may_read(&parameters.remove(target::PREFIX).unwrap_or_default())
            }
            Self::ReadSome => grants.may_read_some(),
            Self::WriteSome => grants.may_write_some(),
            Self::ReadLevel => grants.may_monitor() || grants.may_write_some(),
            Self::Monitor => grants.may_monitor(),
            Self::Admin => grants.may_administer(),
        }
    }

    /// Describes the right for the error message "the token lacks ...".
    fn description(self) -> &'static str {
        match self {
            Self::ReadKey => "a read grant for this key",
            Self::WriteKey => "a write grant for this key",
            Self::List => "a read grant for the whole prefix of this request",
            Self::ReadSome => "a read grant",
            Self::WriteSome => "a write grant",
            Self::ReadLevel | Self::Monitor => "the monitor grant",
            Self::Admin => "the admin grant",
        }
    }
}

/// Returns the tokens file's entry for the request's bearer token (RFC 6750, section 2.1).
fn authenticate(request: &HttpRequest, tokens: &Arc<Tokens>) -> Result<Arc<Token>, AccessRefusal> {
    let presented = bearer_token(request.headers()).map_err(AccessRefusal::Unauthenticated)?;
    let token = match request.conn_data::<TokenCache>() {
        Some(cache) => cache.find(tokens, presented),
        None => tokens.find(presented).cloned(),
    };
    token.ok_or_else(|| {
        AccessRefusal::Unauthenticated(if tokens::is_well_formed(presented) {
            "the token is not in this node's tokens file"
        } else {
            "the token is malformed; expected causet_ and 64 hexadecimal digits"
        })
    })
}

fn bearer_token(headers: &HeaderMap) -> Result<&[u8], &'static str> {
    const SCHEME: &[u8] = b"Bearer ";
    let mut lines = headers.get_all(AUTHORIZATION);
    let line = match (lines.next(), lines.next()) {
        (None, _) => return Err("the request has no Authorization header"),
        (Some(line), None) => line.as_bytes(),
        // Several headers are refused, because a proxy may have checked a different header than
        // this node would use.
        (Some(_), Some(_)) => return Err("the request has several Authorization headers"),
    };
    match line.split_at_checked(SCHEME.len()) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case(SCHEME) => Ok(token.trim_ascii()),
        _ => Err("the Authorization header does not have the form: Bearer TOKEN"),
    }
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;
    use crate::security::reload::Reloaded;
    use crate::security::secret::SecretList;
    use crate::transport::Call;

    /// Returns the routes that a request without a token may use.
    fn allowed(channel: Channel, security: &Security) -> Vec<Route> {
        let request = TestRequest::default().to_http_request();
        let is_allowed = |it: &Route| authorize_on(channel, Some(*it), &request, security).is_ok();
        Route::ALL.into_iter().filter(is_allowed).collect()
    }

    fn for_peers() -> Vec<Route> {
        let calls = [
            Call::Forward,
            Call::Write,
            Call::Join,
            Call::Report,
            Call::Feeds,
            Call::Inspect,
            Call::Dismiss,
        ]
        .map(Route::Peer);
        [&calls[..], &[Route::Health, Route::Ready]].concat()
    }

    const STATIC: [Route; 3] = [Route::Console, Route::ConsoleFile, Route::OpenApi];

    #[test]
    fn a_peer_needs_a_token_for_the_routes_of_clients() {
        let security = Security {
            secrets: Reloaded::fixed(SecretList::unshared()),
            tokens: Some(Reloaded::fixed(Tokens::default())),
            ..Security::default()
        };
        let for_peers = [&for_peers()[..], &STATIC].concat();
        assert_eq!(allowed(Channel::Peer, &security), for_peers);
        for channel in [Channel::Plain, Channel::Tls] {
            let open = [&[Route::Health, Route::Ready][..], &STATIC].concat();
            assert_eq!(allowed(channel, &security), open);
        }
    }

    #[test]
    fn plain_peers_are_served_without_https_only_while_they_are_accepted() {
        let mut security = Security {
            requires_tls: true,
            ..Security::default()
        };
        assert_eq!(allowed(Channel::Plain, &security), for_peers());
        let mut for_clients = Vec::from(Route::ALL);
        for_clients.retain(|route| !matches!(route, Route::Peer(_)));
        assert_eq!(allowed(Channel::Tls, &security), for_clients);
        security.secrets = Reloaded::fixed(SecretList::unshared());
        let probes = [Route::Health, Route::Ready];
        assert_eq!(allowed(Channel::Plain, &security), probes);
    }
}
