//! Makes `%` compute as Lua 5.1 does.
//!
//! Lua 5.1 takes `a - floor(a / b) * b`, and 5.4 the exact remainder, so `1 % 0.1` would be nearly
//! 0.1 instead of 0. No metamethod applies to two numbers. The divisor therefore becomes the
//! exponent of a special value, which takes exactly the tokens that `%` would have taken.

use super::tokens::Tokens;

/// The text that goes before a divisor. The sandbox declares `__divisor`.
const CONVERSION: &[u8] = b" __divisor ^ ";

/// Returns `source` with `CONVERSION` inserted after each `%` operator. Line numbers stay the same.
/// Returns `None` if the source has no such operator.
pub(super) fn with_converted_divisors(source: &[u8]) -> Option<Vec<u8>> {
    let mut output = Vec::new();
    let mut copied = 0;
    for operator in Tokens::of(source).filter(|it| &source[it.clone()] == b"%") {
        output.extend(&source[copied..operator.end]);
        output.extend(CONVERSION);
        copied = operator.end;
    }
    (copied > 0).then(|| [&output, &source[copied..]].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_operators_are_converted() {
        assert_eq!(with_converted_divisors(b"f('%d', [[%]]) -- 1 % 2"), None);
        assert_eq!(
            with_converted_divisors(b"a%-b^2*c").unwrap(),
            b"a% __divisor ^ -b^2*c"
        );
    }
}
