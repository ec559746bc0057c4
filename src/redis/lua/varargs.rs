//! Gives a function with `...` the local variable `arg`, as Lua 5.1 does.
//!
//! `arg` is a table of the further arguments, with their count in `n`. `arg` is nil if the function
//! itself uses `...`. A script's outermost level has no `arg`.

use super::tokens::{self, Insertions, Tokens};

/// The declaration of `arg` as a table. The prelude defines `__pack`.
const TABLE: &[u8] = b" local arg = __pack(...);";
const NIL: &[u8] = b" local arg;";

/// A Lua function whose `end` the scan has not reached yet.
#[derive(Debug, Default)]
struct OpenFunction {
    /// The source position after the function's parameter list; `None` while that list is being
    /// scanned.
    body: Option<usize>,
    has_varargs: bool,
    uses_varargs: bool,
    /// True if the function names `arg`, or an inner function does.
    names_arg: bool,
    /// The number of the function's inner blocks whose `end` is still to come.
    open_blocks: usize,
}

/// Returns `source` with a declaration of Lua 5.1's implicit local `arg` in each vararg function
/// that needs it. Line numbers stay the same. Returns `None` if no function needs it.
pub(super) fn with_implicit_arg(source: &[u8]) -> Option<Vec<u8>> {
    let mut insertions = Insertions::new();
    let mut functions: Vec<OpenFunction> = Vec::new();
    for token in Tokens::of(source) {
        match (&source[token.clone()], functions.last_mut()) {
            (b"function", _) => functions.push(OpenFunction::default()),
            (b"...", Some(function)) if function.body.is_none() => function.has_varargs = true,
            (b"...", Some(function)) => function.uses_varargs = true,
            (b")", Some(function)) if function.body.is_none() => function.body = Some(token.end),
            (b"arg", Some(function)) => function.names_arg = true,
            (b"do" | b"if", Some(function)) => function.open_blocks += 1,
            (b"end", Some(function)) if function.open_blocks > 0 => function.open_blocks -= 1,
            (b"end", Some(_)) => {
                let ended = functions.pop()?;
                if ended.names_arg && ended.has_varargs {
                    insertions.push((ended.body?, if ended.uses_varargs { NIL } else { TABLE }));
                }
                if let Some(outer) = functions.last_mut() {
                    outer.names_arg |= ended.names_arg;
                }
            }
            _ => {}
        }
    }
    (!insertions.is_empty()).then(|| tokens::insert(source, insertions))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_function_with_varargs_that_names_arg_declares_it() {
        for marked in [
            "function t:f(a, ...)«table» if a then for _ in b do end end return arg end",
            "f(function(...)«nil» return arg, ... end, function(...) return 'arg' end)",
            "function f(...)«table» return function() repeat until arg end end",
            "function f(...)«table» g(function(...) return ... end) return arg end return ...",
        ] {
            let source = marked.replace("«table»", "").replace("«nil»", "");
            let expected = marked
                .replace("«table»", " local arg = __pack(...);")
                .replace("«nil»", " local arg;");
            let converted = with_implicit_arg(source.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(converted).unwrap(), expected);
        }
        assert_eq!(
            with_implicit_arg(b"function f(arg) end return arg, ..."),
            None
        );
    }
}
