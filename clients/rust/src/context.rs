//! A session's causal context: a set of `causal-metadata` tokens.
//!
//! A replica merges the tokens of a request, and the token in its response covers all of them. A
//! response therefore replaces exactly the tokens that reached the node. Whatever concurrent
//! requests added in the meantime stays.
//!
//! Tokens of the known shape are merged here, so the context grows only with the number of writers.
//! A token of any other shape is kept as it is, until a request carries it to a node.

use std::collections::HashSet;
use std::sync::Arc;

use serde_json::value::RawValue;

use crate::Error;
use crate::clocks::Clocks;

/// One `causal-metadata` value, as JSON text that is valid in an HTTP header.
pub(crate) type Token = Arc<str>;

/// A set of metadata tokens. Together they describe all writes that a session has seen.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CausalContext {
    tokens: Vec<Token>,
    /// The one token of the known shape, if `tokens` has one.
    known: Option<(Token, Clocks)>,
}

impl CausalContext {
    pub(crate) fn tokens(&self) -> &[Token] {
        &self.tokens
    }

    /// Removes the tokens that a request carried (`sent`), and adds the token from its response
    /// (`received`).
    pub(crate) fn update(&mut self, sent: &[Token], received: &RawValue) {
        let is_sent: HashSet<&Token> = sent.iter().collect();
        self.tokens.retain(|token| !is_sent.contains(token));
        if let Some((token, mut rest)) = self.take_known()
            && !is_sent.contains(&token)
        {
            // The response may have dropped these entries, because they are stable or lost.
            for covered in sent.iter().filter_map(|token| Clocks::parse(token)) {
                rest.remove(&covered);
            }
            self.set_known(rest.to_token().into(), rest);
        }
        self.add(token(received));
    }

    /// Adds the tokens of another context.
    pub(crate) fn merge(&mut self, other: Self) {
        other.tokens.into_iter().for_each(|token| self.add(token));
    }

    fn add(&mut self, token: Token) {
        if self.tokens.contains(&token) {
            return;
        }
        let Some(mut clocks) = Clocks::parse(&token) else {
            return self.tokens.push(token);
        };
        if self.take_known().is_some_and(|(_, old)| clocks.merge(old)) {
            self.set_known(clocks.to_token().into(), clocks);
        } else {
            self.set_known(token, clocks);
        }
    }

    fn take_known(&mut self) -> Option<(Token, Clocks)> {
        let known = self.known.take()?;
        self.tokens.retain(|token| *token != known.0);
        Some(known)
    }

    fn set_known(&mut self, token: Token, clocks: Clocks) {
        self.tokens.push(token.clone());
        self.known = Some((token, clocks));
    }

    /// Returns the tokens as a JSON array.
    pub(crate) fn to_text(&self) -> String {
        format!("[{}]", self.tokens.join(","))
    }

    /// Parses the output of [`CausalContext::to_text`], or a single `causal-metadata` value.
    pub(crate) fn from_text(text: &str) -> Result<Self, Error> {
        let malformed = |reason: &str| Error::Input(format!("not a saved session: {reason}"));
        let whole: &RawValue =
            serde_json::from_str(text).map_err(|error| malformed(&error.to_string()))?;
        let tokens: Vec<&RawValue> = if whole.get().starts_with('[') {
            serde_json::from_str(whole.get()).map_err(|error| malformed(&error.to_string()))?
        } else {
            vec![whole]
        };
        let mut context = Self::default();
        for raw in tokens {
            match raw.get().as_bytes().first() {
                Some(b'{') => context.add(token(raw)),
                _ if raw.get() == "null" => {}
                _ => return Err(malformed("it contains a value that is not causal-metadata")),
            }
        }
        Ok(context)
    }
}

/// Converts JSON to a token that is valid in an HTTP header, by replacing line breaks with spaces.
/// String values do not change, because JSON escapes the line breaks in them.
fn token(raw: &RawValue) -> Token {
    raw.get().replace(['\n', '\r'], " ").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(text: &str) -> CausalContext {
        CausalContext::from_text(text).unwrap()
    }

    fn raw(text: &str) -> Box<RawValue> {
        RawValue::from_string(text.to_owned()).unwrap()
    }

    #[test]
    fn a_response_replaces_only_the_tokens_that_its_request_carried() {
        let mut session = context(r#"[{"a":1}]"#);
        let sent = session.tokens().to_vec();
        // Two requests were concurrent. The later response must not remove the earlier one's token.
        session.update(&sent, &raw(r#"{"a":2}"#));
        session.update(&sent, &raw(r#"{"a":1,"b":1}"#));
        assert_eq!(session, context(r#"[{"a":2},{"a":1,"b":1}]"#));
        let sent = session.tokens().to_vec();
        session.update(&sent, &raw(r#"{"a":2,"b":1}"#));
        assert_eq!(session, context(r#"[{"a":2,"b":1}]"#));
    }

    #[test]
    fn tokens_of_the_known_shape_become_one_and_a_response_may_still_drop_entries() {
        let mut session = context(r#"{"stamp":2,"clocks":{"0/1":{"a":1,"b":2}}}"#);
        let sent = session.tokens().to_vec();
        session.merge(context(r#"{"stamp":9,"read":7,"clocks":{"0/1":{"b":9}}}"#));
        let expected = r#"[{"stamp":9,"clocks":{"0/1":{"a":1,"b":9}}}]"#;
        assert_eq!(session.to_text(), expected);
        let received = r#"{"stamp":3,"base":2,"clocks":{"1/2":{"c":3}}}"#;
        session.update(&sent, &raw(received));
        let expected = r#"[{"stamp":9,"base":2,"clocks":{"0/1":{"b":9},"1/2":{"c":3}}}]"#;
        assert_eq!(session.to_text(), expected);
        session.merge(context(r#"{"stamp":1,"clocks":{},"later":1}"#));
        assert_eq!(session.tokens().len(), 2);
    }

    #[test]
    fn a_response_with_an_unchanged_token_keeps_the_context() {
        let mut session = context(r#"{"a":1}"#);
        let sent = session.tokens().to_vec();
        session.update(&sent, &raw(r#"{"a":1}"#));
        session.update(&[], &raw(r#"{"a":1}"#));
        assert_eq!(session, context(r#"{"a":1}"#));
    }

    #[test]
    fn a_saved_context_can_be_restored_and_merged() {
        let mut session = context("[]");
        session.merge(context(r#"[{"stamp":1838338522152960},{"b":1}]"#));
        session.merge(context(r#"{"b":1}"#));
        assert_eq!(session.to_text(), r#"[{"stamp":1838338522152960},{"b":1}]"#);
        assert_eq!(context(&session.to_text()), session);
        assert_eq!(context("null"), CausalContext::default());
        assert_eq!(context("[null]"), CausalContext::default());
    }

    #[test]
    fn pretty_printed_json_still_fits_into_a_header() {
        let session = context("[\n  {\n    \"a\": 1\r\n  }\n]\n");
        assert!(!session.tokens()[0].contains(['\n', '\r']));
    }

    #[test]
    fn text_that_is_not_a_saved_context_is_rejected() {
        for text in ["", "{", "7", "\"x\"", "[7]", "[[]]", "{} {}"] {
            let error = CausalContext::from_text(text).unwrap_err().to_string();
            assert!(error.starts_with("not a saved session: "), "{error}");
        }
    }
}
