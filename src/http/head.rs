//! Examines the head of a request before actix-web does, to find where the request ends.
//!
//! actix-web remains the judge of a request's validity. A head that is incomplete, invalid or
//! unusual has the shape [`RequestShape::Other`], and passes unchanged.

use std::mem::MaybeUninit;

use httparse::{Header, Request, Status};

/// actix-web rejects a request with more headers.
const HEADERS_MAX: usize = 96;

/// A request with one of these headers is not plain.
const SPECIAL_HEADERS: [&str; 4] = ["transfer-encoding", "expect", "upgrade", "origin"];

/// The facts about a request that the layers below actix-web act on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum RequestShape {
    /// HTTP/1.1 for one key, without chunks or headers that change the response. `length` counts
    /// the bytes of the head and the body.
    Plain { method: &'static str, length: usize },
    /// A JSON body follows a head that declares no body. Some clients send the bodies of GET and
    /// DELETE that way.
    UndeclaredBody { head_length: usize },
    #[default]
    Other,
}

impl RequestShape {
    /// Returns the shape of the request that `bytes` start with.
    pub(super) fn of(bytes: &[u8]) -> Self {
        let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
        let mut head = Request::new(&mut []);
        let parsed = head.parse_with_uninit_headers(bytes, &mut headers);
        let Ok(Status::Complete(head_length)) = parsed else {
            return Self::Other;
        };
        if bytes.get(head_length) == Some(&b'{') && !head.headers.iter().any(declares_body) {
            return Self::UndeclaredBody { head_length };
        }
        Self::plain(&head, head_length).unwrap_or_default()
    }

    fn plain(head: &Request<'_, '_>, head_length: usize) -> Option<Self> {
        let mut methods = ["GET", "PUT", "DELETE"].into_iter();
        let method = methods.find(|it| head.method == Some(it))?;
        let length = head_length.checked_add(plain_body_length(head.headers)?)?;
        let is_plain = head.version == Some(1) && head.path?.starts_with("/kvs/");
        is_plain.then_some(Self::Plain { method, length })
    }
}

fn declares_body(header: &Header<'_>) -> bool {
    let is = |name| header.name.eq_ignore_ascii_case(name);
    is("content-length") || is("transfer-encoding")
}

/// Returns the declared length of the body, or `None` if the headers are not those of a plain
/// request.
fn plain_body_length(headers: &[Header<'_>]) -> Option<usize> {
    let mut length = None;
    for header in headers {
        let is = |name| header.name.eq_ignore_ascii_case(name);
        if is("content-length") {
            let digits = str::from_utf8(header.value).ok()?;
            if length.replace(digits.parse().ok()?).is_some() || digits.starts_with('+') {
                return None;
            }
        } else if SPECIAL_HEADERS.into_iter().any(is)
            || is("connection") && !header.value.eq_ignore_ascii_case(b"keep-alive")
        {
            return None;
        }
    }
    Some(length.unwrap_or(0))
}
