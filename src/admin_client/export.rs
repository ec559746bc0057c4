//! Reads the export of one replica as a stream.
//!
//! A replica sends one JSON line for each key, and then a trailer line `{"end": COUNT}`. The
//! trailer distinguishes a complete export from one that was cut off.

use std::fmt::Display;

use awc::error::PayloadError;
use awc::http::Method;
use bytes::Bytes;
use futures::stream::{LocalBoxStream, StreamExt};
use serde::Deserialize;

use super::AdminClient;
use super::endpoint::Endpoint;
use super::error::{AdminError, RequestError};
use super::response::Response;

/// The body of an export, returned in batches of complete lines.
pub(crate) struct ExportStream {
    body: LocalBoxStream<'static, Result<Bytes, PayloadError>>,
    /// Bytes that were received but not yet returned. The last line is always held back, because it
    /// may be the trailer.
    buffer: Vec<u8>,
    /// The number of lines returned so far.
    lines: u64,
}

/// One or more lines of an export, each with its line break.
#[derive(Debug)]
pub(crate) struct ExportBatch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) lines: u64,
}

impl AdminClient {
    /// Starts an export of all keys that the node owns. The client's timeout does not apply. If the
    /// status is not 200, the error holds the status and an empty body.
    pub(crate) async fn export(&self, node: &Endpoint) -> Result<ExportStream, AdminError> {
        let request = self.request(Method::GET, node, "/internal/v1/export");
        let response = request.send().await.map_err(|error| {
            AdminError::no_response(node, RequestError::classify(error, self.connect_timeout))
        })?;
        let status = response.status().as_u16();
        if status != 200 {
            let body = String::new();
            return Err(AdminError::unexpected(node, Response { status, body }));
        }
        Ok(ExportStream {
            body: response.boxed_local(),
            buffer: Vec::new(),
            lines: 0,
        })
    }
}

impl ExportStream {
    /// Returns the next batch, or `None` at the end of a complete export. Fails if the stream ends
    /// without a trailer that matches the number of lines.
    pub(crate) async fn next_batch(&mut self) -> Result<Option<ExportBatch>, RequestError> {
        #[derive(Deserialize)]
        struct Trailer {
            end: u64,
        }
        let interrupted = |reason: &dyn Display| RequestError::Interrupted(reason.to_string());
        while let Some(chunk) = self.body.next().await {
            let chunk = chunk.map_err(|error| interrupted(&error))?;
            self.buffer.extend_from_slice(&chunk);
            if let Some(batch) = self.take_all_but_last_line() {
                return Ok(Some(batch));
            }
        }
        match serde_json::from_slice(&self.buffer) {
            Ok(Trailer { end }) if end == self.lines => Ok(None),
            _ => Err(interrupted(&"the end of the export is missing")),
        }
    }

    fn take_all_but_last_line(&mut self) -> Option<ExportBatch> {
        let (_, before_last_byte) = self.buffer.split_last()?;
        let line_break = before_last_byte.iter().rposition(|byte| *byte == b'\n')?;
        let last_line = self.buffer.split_off(line_break + 1);
        let bytes = std::mem::replace(&mut self.buffer, last_line);
        let lines = bytes.split_inclusive(|byte| *byte == b'\n').count() as u64;
        self.lines += lines;
        Some(ExportBatch { bytes, lines })
    }
}
