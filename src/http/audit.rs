//! Logs admin actions, each with its sender and its outcome.

use super::access::Caller;
use super::error::ApiError;
use super::request::Request;
use crate::service::ServiceError;

/// Runs `work`, and logs it as `action`.
pub(super) async fn record<T>(
    request: &Request<'_>,
    action: String,
    work: impl Future<Output = Result<T, ServiceError>>,
) -> Result<T, ApiError> {
    let mut entry = AuditRecord {
        request,
        action,
        outcome: None,
    };
    let result = work.await.map_err(ApiError::from);
    entry.outcome = Some(match &result {
        Ok(_) => "done".to_owned(),
        Err(error) => format!("failed: {error}"),
    });
    result
}

/// A guard that logs one admin action when it is dropped. The action is thus logged even if the
/// client disconnects, which cancels the handler but not an action that has begun.
struct AuditRecord<'a> {
    request: &'a Request<'a>,
    action: String,
    outcome: Option<String>,
}

impl Drop for AuditRecord<'_> {
    fn drop(&mut self) {
        let token = match &self.request.caller {
            Caller::Token(token) => format!("with token {}", token.name()),
            Caller::Unrestricted | Caller::Anonymous => "without a token".to_owned(),
        };
        let sender = self.request.sender_name();
        let action = &self.action;
        let outcome = self.outcome.as_deref();
        let outcome = outcome.unwrap_or("outcome unknown, because the connection ended");
        log::info!("admin request from {sender} {token} to {action}: {outcome}");
    }
}
