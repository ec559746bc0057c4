//! The responses for overload and timeouts that bypass actix-web and go directly to a socket.

/// The response to a new connection when all client slots and the queue for them are full.
pub(super) const CONNECTION_REFUSED: &[u8] = b"HTTP/1.1 503 Service Unavailable\r\n\
    content-length: 39\r\ncontent-type: application/json\r\nretry-after: 1\r\n\
    connection: close\r\n\r\n{\"error\":\"Overloaded; try again later\"}";

/// Ends a connection whose request head has not arrived in time.
pub(super) const HEAD_TIMED_OUT: &[u8] = b"HTTP/1.1 408 Request Timeout\r\n\
    content-type: application/json\r\ncontent-length: 47\r\nconnection: close\r\n\r\n\
    {\"error\":\"Request head did not arrive in time\"}";
