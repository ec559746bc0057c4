//! The responses for overload and timeouts that bypass actix-web and go directly to a socket.

/// Expands to a 503 for overload, with the given header.
macro_rules! overloaded {
    ($header:literal) => {
        concat!(
            "HTTP/1.1 503 Service Unavailable\r\ncontent-length: 39\r\n",
            "content-type: application/json\r\nretry-after: 1\r\n",
            $header,
            "\r\n\r\n{\"error\":\"Overloaded; try again later\"}"
        )
        .as_bytes()
    };
}

/// Refuses a request for a key as its handler would, apart from the optional `Date`.
pub(super) const REQUEST_REFUSED: &[u8] = overloaded!("cache-control: no-store");

/// Refuses a connection that finds the waiting room full.
pub(super) const CONNECTION_REFUSED: &[u8] = overloaded!("connection: close");

/// Ends a connection whose request head has not arrived in time.
pub(super) const HEAD_TIMED_OUT: &[u8] = b"HTTP/1.1 408 Request Timeout\r\n\
    content-type: application/json\r\ncontent-length: 47\r\nconnection: close\r\n\r\n\
    {\"error\":\"Request head did not arrive in time\"}";
