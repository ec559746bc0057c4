//! Assembles a JSON response around the values that it sends, without copying large ones.

use std::borrow::{Borrow, BorrowMut};

use actix_web::HttpResponse;
use actix_web::http::StatusCode;
use bytes::Bytes;

use super::{CHUNK_BYTES, SharedBody, json_text};
use crate::budget::ResponseBudget;
use crate::core::request::ClientRefusal;
use crate::core::write::Value;
use crate::service::ServiceError;

/// A value below this size is copied into the response text, which is cheaper than sending it as a
/// separate buffer.
const SHARED_MIN_BYTES: usize = 8 << 10;

/// A JSON response body under construction: a list of finished buffers, followed by `text`. A large
/// value is a buffer of its own, shared with the store.
#[derive(Debug, Default)]
pub(in crate::http) struct JsonParts {
    earlier: Vec<Bytes>,
    pub(in crate::http) text: String,
}

impl From<String> for JsonParts {
    fn from(text: String) -> Self {
        Self {
            earlier: Vec::new(),
            text,
        }
    }
}

impl Borrow<String> for JsonParts {
    fn borrow(&self) -> &String {
        &self.text
    }
}

impl BorrowMut<String> for JsonParts {
    fn borrow_mut(&mut self) -> &mut String {
        &mut self.text
    }
}

impl JsonParts {
    /// Returns how many bytes [`JsonParts::push_value`] copies into `text`: the size of a small
    /// `value`, and 0 for a large one, which is shared instead.
    pub(in crate::http) fn copied_bytes(value: &Value) -> usize {
        Some(value.size())
            .filter(|it| *it < SHARED_MIN_BYTES)
            .unwrap_or(0)
    }

    pub(in crate::http) fn push_value(&mut self, value: &Value) {
        if value.size() < SHARED_MIN_BYTES {
            return self.text.push_str(value.json());
        }
        self.earlier.push(std::mem::take(&mut self.text).into());
        self.earlier.push(Bytes::from_owner(value.clone()));
    }

    /// Builds the response. Fails as overloaded if the body is large and `budget` has no room for
    /// the body, so use this method only for a request that has written nothing.
    pub(in crate::http) fn into_response(
        self,
        status: StatusCode,
        budget: &ResponseBudget,
    ) -> Result<HttpResponse, ServiceError> {
        let Self { mut earlier, text } = self;
        if earlier.is_empty() && text.len() <= CHUNK_BYTES {
            return Ok(json_text(status, text));
        }
        earlier.push(text.into());
        if earlier.iter().map(Bytes::len).sum::<usize>() <= CHUNK_BYTES {
            return Ok(json_text(status, earlier.concat()));
        }
        let hold = budget.hold(earlier.iter().map(AsRef::as_ref));
        let hold = hold.ok_or(ServiceError::Refused(ClientRefusal::Overloaded))?;
        Ok(json_text(
            status,
            SharedBody::new(earlier).holding(Some(hold)),
        ))
    }
}
