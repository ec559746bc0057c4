//! Finds the end of a request head (the request line and headers) that declares no body.
//!
//! Some clients send the JSON body of a GET or DELETE without `Content-Length`. actix-web would run
//! such a request without its causal metadata, so the connection has to notice the body first.

use std::mem::MaybeUninit;

use httparse::{Header, Request, Status};

/// The most headers that actix-web accepts in one request.
const HEADERS_MAX: usize = 96;

/// Returns the length of the head that `bytes` start with, if that head is complete, valid and
/// *bare*. A bare head has neither `Content-Length` nor `Transfer-Encoding`.
pub(super) fn bare_head_length(bytes: &[u8]) -> Option<usize> {
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut head = Request::new(&mut []);
    match head.parse_with_uninit_headers(bytes, &mut headers) {
        Ok(Status::Complete(length)) if !head.headers.iter().any(declares_body) => Some(length),
        _ => None,
    }
}

fn declares_body(header: &Header<'_>) -> bool {
    let is = |name| header.name.eq_ignore_ascii_case(name);
    is("content-length") || is("transfer-encoding")
}
