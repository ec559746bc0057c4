//! An HTTP response that has been read to its end.

use std::collections::HashMap;

use serde_json::value::RawValue;

/// The status and body of a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The body, with invalid UTF-8 replaced by U+FFFD.
    pub(crate) body: String,
}

impl Response {
    /// Returns the `"error"` field of a JSON body.
    pub(crate) fn error_text(&self) -> Option<String> {
        self.text_field("error")
    }

    /// Returns the `"detail"` field of a JSON body.
    pub(crate) fn detail(&self) -> Option<String> {
        self.text_field("detail")
    }

    fn text_field(&self, name: &str) -> Option<String> {
        let body: HashMap<String, &RawValue> = serde_json::from_str(&self.body).ok()?;
        serde_json::from_str(body.get(name)?.get()).ok()
    }

    /// Summarizes the response in one line, for use in an error message. The line holds the status
    /// and the body's error text. If the body has no error text, the line quotes the start of the
    /// body.
    pub(crate) fn summary(&self) -> String {
        format!("{} {}", self.status, self.first_line())
    }

    /// Returns up to 120 characters of the first line of the error text. If the body has no
    /// `"error"` field, the first line of the body is used instead.
    pub(super) fn first_line(&self) -> String {
        let text = self.error_text().unwrap_or_else(|| self.body.clone());
        let line = text.lines().next().unwrap_or_default();
        line.chars().take(120).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_response_is_summarized_in_one_line() {
        let summary = |body: &str| {
            let body = body.to_owned();
            Response { status: 503, body }.summary()
        };
        assert_eq!(summary(r#"{"error":"Overloaded"}"#), "503 Overloaded");
        assert_eq!(summary("<html>\n</html>"), "503 <html>");
    }
}
