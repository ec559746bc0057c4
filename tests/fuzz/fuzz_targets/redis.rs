//! Checks that the parser of Redis requests takes any bytes within its limits, that its results do
//! not depend on how the bytes are divided, and that each request survives encoding.
//!
//! The first byte of the input is the size of the pieces.

#![no_main]

use causet::redis::{ParseError, Parser, Request, RequestLimits};
use libfuzzer_sys::fuzz_target;

const LIMITS: RequestLimits = RequestLimits {
    bytes: 40,
    arguments: 5,
};

fn parse(bytes: &[u8], piece_bytes: usize) -> Vec<Result<Request, ParseError>> {
    let mut parser = Parser::default();
    let mut results = Vec::new();
    for mut piece in bytes.chunks(piece_bytes) {
        results.extend(std::iter::from_fn(|| parser.parse(&mut piece, LIMITS)));
        assert!(piece.is_empty() && parser.weight() <= bytes.len() + 1_000);
    }
    results
}

fuzz_target!(|input: &[u8]| {
    let Some((size, bytes)) = input.split_first() else {
        return;
    };
    let results = parse(bytes, usize::MAX);
    assert_eq!(results, parse(bytes, usize::from(*size) + 1));
    for request in results.into_iter().flatten() {
        assert!(
            (1..=LIMITS.arguments).contains(&request.count()) && request.size() <= LIMITS.bytes
        );
        let mut encoded = format!("*{}\r\n", request.count()).into_bytes();
        for argument in request.arguments(0) {
            encoded.extend(
                [
                    format!("${}\r\n", argument.len()).as_bytes(),
                    argument,
                    b"\r\n",
                ]
                .concat(),
            );
        }
        assert_eq!(parse(&encoded, usize::MAX), [Ok(request)]);
    }
});
