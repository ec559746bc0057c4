//! Recognizes conditional writes at the node that forwards them.

use super::body::ClientBody;
use crate::core::wire::{ForwardedOperation, KvsMethod, KvsRequest};

/// Whether this is a PUT or DELETE with `"if-unchanged"`. A malformed body is not conditional.
pub(super) fn is_conditional(request: &KvsRequest) -> bool {
    request.method != KvsMethod::Get
        && may_name_condition(&request.body)
        && ClientBody::parse(&request.body).is_ok_and(|body| body.unchanged.is_some())
}

/// The same for any forwarded request.
pub(super) fn asks_conditionally(ask: &ForwardedOperation) -> bool {
    matches!(ask, ForwardedOperation::Kvs(request) if is_conditional(request))
}

/// A substring search that saves ordinary writes from being parsed twice. It has no false
/// negatives: JSON can also spell the name's characters as `\u002d`, `\u006_` or `\u007_`.
fn may_name_condition(body: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(body) else {
        return true;
    };
    let escapes = [r"\u002", r"\u006", r"\u007"];
    text.contains("if-unchanged") || text.contains('\\') && escapes.iter().any(|e| text.contains(e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::Key;

    #[test]
    fn only_a_write_with_the_top_level_member_is_conditional() {
        use KvsMethod::{Delete, Get, Put};
        for (method, body, expected) in [
            (Put, r#"{"value":1,"if-unchanged":null}"#, true),
            (Put, r#"{"value":1,"if\u002Dunchanged":null}"#, true),
            (Put, r#"{"value":1,"if-\u0075nchanged":null}"#, true),
            (Delete, r#"{"\u0069f-unchanged":{}}"#, true),
            (Get, r#"{"if-unchanged":null}"#, false),
            (Put, r#"{"value":1}"#, false),
            (Put, r#"{"value":{"if-unchanged":null}}"#, false),
            (Put, r#"{"if-unchanged":"#, false),
        ] {
            let request = KvsRequest {
                method,
                key: Key::placeholder(),
                body: body.into(),
                metadata: Vec::new(),
                wait_ms: None,
                replicas: 1,
                replicas_wait_ms: 0,
            };
            assert_eq!(is_conditional(&request), expected, "{method:?} {body}");
        }
    }
}
