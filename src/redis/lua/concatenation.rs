//! Rewrites a script's source so that the operator `..` formats numbers as Lua 5.1 does.
//!
//! Lua 5.4 appends `.0` to a whole float, so `'w:' .. 60000/1000` would name the key `w:60.0`. No
//! metamethod can intercept `..` on numbers and strings, so each operand is wrapped in a function
//! call instead. An *operand* is a maximal sequence of tokens that bind more tightly than `..`.
//!
//! Each whole chain of `..` is wrapped in a call too. That call reports the result's length to the
//! `Guard`, which estimates the cost of instructions from the lengths of strings.

use std::ops::Range;

use super::tokens::{self, Insertions, Tokens};

/// The text that is inserted before each operand of `..`. It opens a call of `__text`, which the
/// sandbox declares, and which formats a number as Lua 5.1 does.
const BEFORE: &[u8] = b" __text(";
/// The text that is inserted before each chain of `..`. It opens a call of `__joined`, which
/// `prelude.lua` defines, and which reports the length of the result.
const BEFORE_CHAIN: &[u8] = b" __joined(";
const AFTER: &[u8] = b")";

/// The deepest nesting of brackets that is scanned. The Lua compiler refuses deeper nesting.
const DEPTH_MAX: usize = 200;

/// The operand that is being scanned within one pair of brackets.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
struct Operand {
    /// The operand's position in the source; `None` before its first token.
    range: Option<Range<usize>>,
    /// True if the tokens so far form a complete expression. A further word then begins another
    /// statement.
    is_complete: bool,
    /// False if the operand is a single string literal, which needs no conversion.
    may_be_float: bool,
    follows_operator: bool,
    precedes_operator: bool,
}

impl Operand {
    fn extend(&mut self, token: Range<usize>, is_complete: bool) {
        self.range = Some(self.range.as_ref().map_or(token.start, |it| it.start)..token.end);
        self.is_complete = is_complete;
        self.may_be_float = true;
    }

    fn finish(&mut self, found: &mut Vec<Self>) {
        let operand = std::mem::take(self);
        if operand.follows_operator || operand.precedes_operator {
            found.push(operand);
        }
    }
}

/// Returns `source` with each operand of `..` wrapped in a call that formats numbers as Lua 5.1
/// does. Line numbers stay the same. Returns `None` if no operand needs that call, or if the
/// brackets are invalid.
pub(super) fn with_converted_operands(source: &[u8]) -> Option<Vec<u8>> {
    let insertions: Insertions = operands(source)?
        .into_iter()
        .filter_map(|it| it.range.filter(|_| it.may_be_float))
        .flat_map(|it| [(it.start, BEFORE), (it.end, AFTER)])
        .collect();
    (!insertions.is_empty()).then(|| tokens::insert(source, insertions))
}

/// Returns `source` with each chain of `..` wrapped in a call that reports the length of the
/// result. Line numbers stay the same. Returns `None` if some result might bypass that call.
pub(super) fn with_measured_results(source: &[u8]) -> Option<Vec<u8>> {
    if Tokens::of(source).any(|it| matches!(&source[it], b"__joined" | b"_ENV")) {
        return None;
    }
    let mut insertions = Insertions::new();
    for operand in operands(source)? {
        let range = operand.range?;
        if !operand.follows_operator {
            insertions.push((range.start, BEFORE_CHAIN));
        } else if !operand.precedes_operator {
            insertions.push((range.end, AFTER));
        }
    }
    Some(tokens::insert(source, insertions))
}

/// Returns the operands of `..`, or `None` if the brackets are invalid.
fn operands(source: &[u8]) -> Option<Vec<Operand>> {
    let mut found = Vec::new();
    let mut operand = Operand::default();
    let mut enclosing = Vec::new();
    for token in Tokens::of(source) {
        match &source[token.clone()] {
            b".." => {
                operand.precedes_operator = true;
                operand.finish(&mut found);
                operand.follows_operator = true;
            }
            b"(" | b"[" | b"{" if enclosing.len() == DEPTH_MAX => return None,
            b"(" | b"[" | b"{" => {
                operand.extend(token, false);
                enclosing.push(std::mem::take(&mut operand));
            }
            b")" | b"]" | b"}" => {
                operand.finish(&mut found);
                operand = enclosing.pop()?;
                operand.extend(token, true);
            }
            b"." | b":" | b"+" | b"-" | b"*" | b"/" | b"%" | b"^" | b"#" | b"not" => {
                operand.extend(token, false);
            }
            b"~" if !operand.is_complete => operand.extend(token, false),
            [b'"' | b'\'' | b'[', ..] => {
                let has_begun = operand.range.is_some();
                operand.extend(token, true);
                operand.may_be_float = has_begun;
            }
            word if is_value(word) => {
                if operand.is_complete {
                    operand.finish(&mut found);
                }
                operand.extend(token, true);
            }
            _ => operand.finish(&mut found),
        }
    }
    operand.finish(&mut found);
    Some(found)
}

/// True for a name, a numeral, a constant, or `...`.
fn is_value(token: &[u8]) -> bool {
    match token {
        b"and" | b"break" | b"do" | b"else" | b"elseif" | b"end" | b"for" | b"function"
        | b"goto" | b"if" | b"in" | b"local" | b"or" | b"repeat" | b"return" | b"then"
        | b"until" | b"while" => false,
        _ => token[0].is_ascii_alphanumeric() || b"_.".contains(&token[0]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_chain_is_measured_or_else_none() {
        let marked = "x = «'a' .. f(«b .. 'c'», d) .. -e» == «g..h» i()";
        let source = marked.replace(['«', '»'], "");
        let expected = marked.replace('«', " __joined(").replace('»', ")");
        assert_eq!(
            with_measured_results(source.as_bytes()),
            Some(expected.into())
        );
        for source in ["local __joined", "_ENV = {}", "x = a .. function() end"] {
            assert_eq!(with_measured_results(source.as_bytes()), None);
        }
    }

    #[test]
    fn exactly_the_operands_are_converted() {
        for marked in [
            "return 'w:' .. «60000/1000»",
            "return«(a)»..«-b.c[«d»..«1e-3»]:e'x'{1} // #f»..«'2' * .5»",
            "local s = «a» .. «1.» t.u = «...» .. «f(«x»..'', y)»g()",
            "if «a»..«b» ~= «~c»..'' and 1 ~ «not d»..«e» << 2 then x = '' .. «y» ::z:: end",
            "f(function(a) b = «a» -- c .. d\n .. --[=[ ]] .. ]=] [[e .. f]] return '..' end, g)",
            r#"t = {[«a» .. "\" .. b"] = «c» .. «nil»; d}"#,
        ] {
            let source = marked.replace(['«', '»'], "").into_bytes();
            let expected = marked.replace('«', " __text(").replace('»', ")");
            assert_eq!(
                String::from_utf8(with_converted_operands(&source).unwrap()).unwrap(),
                expected
            );
            for end in 0..source.len() {
                assert!(with_converted_operands(&source[..end]).is_none_or(|it| it.len() > end));
            }
        }
    }
}
