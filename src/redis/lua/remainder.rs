//! Rewrites a script's source so that the operator `%` computes as in Lua 5.1.
//!
//! Lua 5.1 computes `a - floor(a / b) * b`, and Lua 5.4 the exact remainder, so `1 % 0.1` would be
//! nearly 0.1 instead of 0. No metamethod can intercept `%` on two numbers. `a % b` is therefore
//! rewritten to `a % __divisor ^ b`, where `__divisor` is a special value. The rewrite needs no
//! parser, because the right operand of `^` covers exactly the tokens of the divisor.

use super::tokens::Tokens;

/// The text that is inserted between `%` and its divisor, so that the remainder is computed as in
/// Lua 5.1. The sandbox declares `__divisor`.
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
