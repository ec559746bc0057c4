//! The facts of a response besides its result.

use std::time::Duration;

use serde_json::value::RawValue;

use crate::response::ResponseBody;

/// The result of [`Session::report`](crate::Session::report). A field is `None` if the response
/// lacked it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The writes without which the call was served, as JSON text.
    pub missing: Option<String>,
    /// The writes that the session had seen and the cluster has lost, as JSON text. A node reports
    /// them only once, so they stay in later reports.
    pub lost: Option<String>,
    /// The replicas that have the write, if more than one was requested.
    pub replicas: Option<usize>,
    /// The number that was requested, if `replicas` is below it.
    pub replicas_requested: Option<usize>,
    /// For a page of a list, whether it is a snapshot.
    pub snapshot: Option<bool>,
    /// For a patch, whether it has found its key. Its `ttl` then had no effect.
    pub is_update: bool,
    /// The remaining time to live of the key that was read, patched or touched.
    pub expires_in: Option<Duration>,
}

impl Report {
    pub(crate) fn update(&mut self, body: &ResponseBody) {
        let text = |json: Option<&RawValue>| json.map(|it| it.get().to_owned());
        *self = Self {
            missing: text(body.missing.as_deref()),
            lost: text(body.lost.as_deref()).or(self.lost.take()),
            snapshot: body.snapshot,
            is_update: body.is_update(),
            expires_in: body.expires_in(),
            replicas: body.replicas,
            replicas_requested: body.replicas_requested,
        };
    }
}
