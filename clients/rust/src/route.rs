//! Decides where a request carries its metadata tokens, given what a call has learned about the
//! path to one node.
//!
//! A request has two channels. The `Causal-Metadata` header takes many tokens, but a proxy may
//! remove it or limit its size. The body takes one token of any size, but a proxy may drop the body
//! of a GET or DELETE. A PUT needs its body anyway, so it uses the body first. Other requests use
//! the header first.

use hyper::Method;

use crate::context::Token;

/// A node accepts a request head of 128 KiB. This leaves room for the longest keys in the target.
const HEADER_MAX_BYTES: usize = 96 << 10;
/// The header size after a failure. Many proxies limit a header, or the whole head, to 8 KiB.
const HEADER_MODEST_BYTES: usize = 7 << 10;

/// True for the methods whose requests cannot succeed without their bodies.
pub(crate) fn always_has_body(method: &Method) -> bool {
    matches!(*method, Method::PUT | Method::PATCH | Method::POST)
}

/// The tokens of one request, by channel.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Envelope {
    pub(crate) body: Option<Token>,
    pub(crate) header: Vec<Token>,
}

impl Envelope {
    pub(crate) fn tokens(&self) -> Vec<Token> {
        self.body.iter().chain(&self.header).cloned().collect()
    }

    pub(crate) fn len(&self) -> usize {
        self.body.iter().len() + self.header.len()
    }

    fn header_bytes(&self) -> usize {
        self.header.iter().map(|token| token.len() + 1).sum()
    }
}

/// The limits of the path to one node. Each call starts without any, so that it notices a proxy
/// that has been repaired.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    /// The header is filled up to this size. Its first two tokens may exceed the size, because
    /// fewer could not be merged.
    header_target: usize,
    /// A header of this size is known not to arrive.
    header_too_large: usize,
    /// The evidence for `header_too_large`, as a predicate of "a proxy".
    header_fault: Option<String>,
    /// The methods whose bodies are known not to arrive.
    bodiless: Vec<Method>,
    prefers_body: bool,
}

impl Default for Route {
    fn default() -> Self {
        Self {
            header_target: HEADER_MAX_BYTES,
            header_too_large: HEADER_MAX_BYTES,
            header_fault: None,
            bodiless: Vec::new(),
            prefers_body: false,
        }
    }
}

impl Route {
    /// Packs as many of `tokens` as one request can carry.
    pub(crate) fn pack(&self, method: &Method, tokens: &[Token]) -> Envelope {
        let mut header = tokens.to_vec();
        header.sort_by_key(|token| token.len());
        let is_header_enough = self.fitting(&header) >= header.len().min(2);
        let wants_body = always_has_body(method) || self.prefers_body || !is_header_enough;
        let uses_body = wants_body && !self.drops_body(method);
        let body = uses_body.then(|| header.pop()).flatten();
        header.truncate(self.fitting(&header));
        Envelope { body, header }
    }

    /// Packs all `tokens` into the header. Returns `None` if they do not fit.
    pub(crate) fn pack_header(&self, tokens: &[Token]) -> Option<Envelope> {
        (self.fitting(tokens) == tokens.len()).then(|| Envelope {
            body: None,
            header: tokens.to_vec(),
        })
    }

    /// Returns how many of the first tokens fit into the header.
    fn fitting(&self, tokens: &[Token]) -> usize {
        let mut bytes = 0;
        let fitting = tokens.iter().enumerate().take_while(|(index, token)| {
            bytes += token.len() + 1;
            bytes < self.header_too_large && (*index < 2 || bytes <= self.header_target)
        });
        fitting.count()
    }

    pub(crate) fn drops_body(&self, method: &Method) -> bool {
        self.bodiless.contains(method)
    }

    /// True if the header could carry the tokens as well, and the body is only a precaution.
    pub(crate) fn prefers_body(&self) -> bool {
        self.prefers_body
    }

    pub(crate) fn body_dropped(&mut self, method: &Method) {
        self.bodiless.push(method.clone());
    }

    pub(crate) fn header_removed(&mut self) {
        self.header_too_large = 0;
        self.header_fault = Some("removes the Causal-Metadata header".to_owned());
    }

    /// Records that the header of `envelope` was rejected with `status`.
    pub(crate) fn header_rejected(&mut self, envelope: &Envelope, status: u16) {
        let bytes = envelope.header_bytes();
        self.header_too_large = bytes;
        self.header_target = HEADER_MODEST_BYTES.min(bytes / 2);
        self.header_fault = Some(format!(
            "answers {status} to a Causal-Metadata header of {bytes} bytes"
        ));
    }

    /// Records a request without a response. A proxy may hang up on a large header.
    pub(crate) fn connection_failed(&mut self) {
        self.header_target = self.header_target.min(HEADER_MODEST_BYTES);
    }

    /// Records a 502. A proxy may answer that if the header of the node's response is too large for
    /// it, and the node sends that header only if the request has one.
    pub(crate) fn gateway_failed(&mut self) {
        self.prefers_body = true;
    }

    /// Describes why the route cannot carry a request.
    pub(crate) fn obstacle(&self) -> String {
        let bodies = self.bodiless.iter();
        let bodies = bodies.map(|method| format!("drops the body of a {method}"));
        let faults: Vec<String> = self.header_fault.iter().cloned().chain(bodies).collect();
        if faults.is_empty() {
            return "the session's metadata is too large for a request".to_owned();
        }
        format!("a proxy {}", faults.join(" and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Packs tokens of these sizes. Returns the sizes in the body and in the header.
    fn packed(route: &Route, method: &Method, sizes: &[usize]) -> (Option<usize>, Vec<usize>) {
        let envelope = route.pack(method, &tokens(sizes));
        let header = envelope.header.iter().map(|token| token.len()).collect();
        (envelope.body.map(|token| token.len()), header)
    }

    fn tokens(sizes: &[usize]) -> Vec<Token> {
        sizes.iter().map(|size| "x".repeat(*size).into()).collect()
    }

    #[test]
    fn only_a_put_or_a_token_too_large_for_the_header_uses_the_body() {
        let route = Route::default();
        let huge = HEADER_MAX_BYTES;
        assert_eq!(packed(&route, &Method::GET, &[]), (None, vec![]));
        assert_eq!(packed(&route, &Method::GET, &[9, 5]), (None, vec![5, 9]));
        assert_eq!(packed(&route, &Method::PUT, &[9, 5]), (Some(9), vec![5]));
        assert_eq!(
            packed(&route, &Method::GET, &[huge, 5]),
            (Some(huge), vec![5])
        );
    }

    #[test]
    fn each_rejection_shrinks_the_header_until_the_body_takes_over() {
        let mut route = Route::default();
        let sizes = [100; 6];
        let mut counts = Vec::new();
        for _ in 0..5 {
            let envelope = route.pack(&Method::GET, &tokens(&sizes));
            counts.push((envelope.body.is_some(), envelope.header.len()));
            route.header_rejected(&envelope, 431);
        }
        let expected = [(false, 6), (false, 3), (false, 2), (true, 1), (true, 0)];
        assert_eq!(counts, expected);
    }

    #[test]
    fn a_route_without_header_and_body_carries_nothing_and_names_both() {
        let mut route = Route::default();
        route.header_removed();
        route.body_dropped(&Method::GET);
        assert_eq!(packed(&route, &Method::GET, &[5]), (None, vec![]));
        assert_eq!(packed(&route, &Method::PUT, &[5]), (Some(5), vec![]));
        assert_eq!(
            route.obstacle(),
            "a proxy removes the Causal-Metadata header and drops the body of a GET"
        );
    }
}
