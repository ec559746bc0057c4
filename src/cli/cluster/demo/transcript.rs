//! Prints the demo's requests and responses. Each `causal-metadata` value is replaced by a short
//! label: V1, V2 and so on.

use std::fmt::Write;

use crate::cli::output::{OutputError, print};
use crate::core::id::Address;
use crate::tools::admin::{KeyRequest, KeyResponse};

/// The `causal-metadata` of one response, with the short label that the demo prints in place of the
/// metadata.
#[derive(Debug, Clone)]
pub(super) struct LabelledMetadata {
    label: String,
    json: String,
}

/// One request of the demo.
#[derive(Debug, Clone)]
pub(super) struct Step<'a> {
    pub(super) to: Address,
    /// The request, without its metadata.
    pub(super) request: KeyRequest<'a>,
    /// The metadata to send, or `None` for a client that has seen nothing.
    pub(super) seen: Option<&'a LabelledMetadata>,
}

impl Step<'_> {
    /// Returns the request to send. It carries the metadata's JSON, not the label that is printed.
    pub(super) fn full_request(&self) -> KeyRequest<'_> {
        self.with_metadata(self.seen.map(|seen| &*seen.json))
    }

    fn with_metadata<'s>(&'s self, text: Option<&'s str>) -> KeyRequest<'s> {
        KeyRequest {
            metadata: Some(text.unwrap_or("null")),
            ..self.request.clone()
        }
    }
}

/// Prints the demo's requests and responses, and labels their metadata V1, V2 and so on.
#[derive(Debug, Default)]
pub(super) struct Transcript {
    /// The number of labels assigned so far.
    labels: usize,
}

impl Transcript {
    /// Prints a request and its response. Returns the response's metadata with a new label.
    pub(super) fn print(
        &mut self,
        step: &Step<'_>,
        response: &KeyResponse,
    ) -> Result<Option<LabelledMetadata>, OutputError> {
        let request = step.with_metadata(step.seen.map(|seen| &*seen.label));
        let prefer = request.wait_s.map(|wait| format!("Prefer: wait={wait}  "));
        let mut text = format!(
            "    {} http://{}/kvs/{}  {}{}\n",
            request.method,
            step.to,
            request.key,
            prefer.unwrap_or_default(),
            request.body()
        );
        let mut body = response.http.body.clone();
        let seen = response.metadata.clone().map(|json| {
            self.labels += 1;
            let label = format!("V{}", self.labels);
            body = body.replace(&json, &label);
            LabelledMetadata { label, json }
        });
        // Writing to a string cannot fail.
        let _ = writeln!(text, "    {} {body}", response.http.status);
        // Print the full metadata for the first label only, to show what metadata looks like.
        if let Some(LabelledMetadata { label, json }) = &seen
            && self.labels == 1
        {
            let _ = writeln!(text, "    ({label} is {json})");
        }
        print(&text)?;
        Ok(seen)
    }
}
