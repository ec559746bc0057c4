//! Scans a script's source for calls that name their command by a string literal.

use super::script::Script;
use super::tokens::Tokens;

impl Script {
    /// Returns the Redis commands that the script's source names by a string literal, as in
    /// `redis.call('GET', key)`. The script may call further commands by computed names.
    pub(crate) fn commands(&self) -> Vec<&[u8]> {
        self.commands_where(|_| true)
    }

    /// Returns the commands that the script appears to call on a key outside `KEYS`: their first
    /// argument begins with a string, `ARGV` or a concatenation. Variables are not followed, so the
    /// list may be incomplete.
    pub(crate) fn commands_without_declared_key(&self) -> Vec<&[u8]> {
        self.commands_where(is_computed)
    }

    /// Returns the names of the commands in those calls that `matches` accepts. `matches` gets the
    /// source's tokens from the command's first argument on.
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
