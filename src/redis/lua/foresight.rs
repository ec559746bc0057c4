//! Finds the calls in a script's source that name their command by a string literal.

use super::script::Script;
use super::tokens::Tokens;

impl Script {
    /// Returns the names of the commands that the source calls by a literal. The script may compute
    /// further names.
    pub(crate) fn commands(&self) -> Vec<&[u8]> {
        self.commands_where(|_| true)
    }

    /// Returns the names of the commands whose first argument begins with a string, `ARGV` or a
    /// concatenation. It follows no variable, so the script may use further such keys.
    pub(crate) fn commands_without_declared_key(&self) -> Vec<&[u8]> {
        self.commands_where(is_computed)
    }

    /// Returns the names of the commands that `matches` accepts. It gets the tokens from the
    /// command's first argument on.
    fn commands_where(&self, matches: fn(&[&[u8]]) -> bool) -> Vec<&[u8]> {
        let source = self.source();
        let tokens: Vec<_> = Tokens::of(source).map(|it| &source[it]).collect();
        let calls = (0..tokens.len()).filter_map(|at| match &tokens[at..] {
            [
                b"call" | b"pcall",
                b"(",
                [b'"' | b'\'', name @ .., _],
                b",",
                argument @ ..,
            ] => matches(argument).then_some(name),
            _ => None,
        });
        calls.collect()
    }
}

fn is_computed(argument: &[&[u8]]) -> bool {
    matches!(
        argument,
        [[b'"' | b'\'', ..] | b"ARGV", ..] | [_, b"..", ..] | [_, b"[", _, b"]", b"..", ..]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_plainly_computed_key_counts() {
        let script = Script::new(
            b"redis.call('a', KEYS[1], 'x') redis.call('b', key) -- redis.call('c', 'k')
            redis.call('d', 'k') redis.pcall(\"e\", ARGV[1]) redis.call('f', prefix .. id)
            redis.call('g', KEYS[1] .. ':n') redis.call('h')",
        );
        assert_eq!(script.commands_without_declared_key().concat(), b"defg");
        assert_eq!(script.commands().concat(), b"abdefg");
    }
}
