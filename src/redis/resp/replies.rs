//! Finds the ends of encoded replies, so that a node can tell which relayed commands have failed.

/// Returns the bytes after the first reply, or nothing if that reply is incomplete.
pub(crate) fn after_first(mut replies: &[u8]) -> &[u8] {
    let mut open: usize = 1;
    while open > 0 && !replies.is_empty() {
        let kind = replies[0];
        let (length, rest) = split_line(replies);
        replies = rest;
        open -= 1;
        match (kind, length) {
            (b'$' | b'=', Some(length)) => {
                replies = replies.get(length + 2..).unwrap_or_default();
            }
            (b'*' | b'~' | b'>', Some(length)) => open += length,
            (b'%', Some(length)) => open += 2 * length,
            _ => {}
        }
    }
    replies
}

/// Returns the bytes behind the header, if the first reply is an array.
pub(crate) fn elements(replies: &[u8]) -> Option<&[u8]> {
    let (length, rest) = split_line(replies);
    length.filter(|_| replies[0] == b'*').map(|_| rest)
}

/// Returns the first word of the first reply, if that reply is an error.
pub(crate) fn error_code(replies: &[u8]) -> Option<&[u8]> {
    let text = replies.strip_prefix(b"-")?;
    text.split(|it| matches!(it, b' ' | b'\r')).next()
}

/// Returns the length that the first line states, if any, and the bytes behind that line.
fn split_line(bytes: &[u8]) -> (Option<usize>, &[u8]) {
    let Some(end) = bytes.iter().position(|it| *it == b'\r') else {
        return (None, &[]);
    };
    let digits = bytes.get(1..end).and_then(|it| str::from_utf8(it).ok());
    let length = digits.and_then(|it| it.parse::<u32>().ok());
    let rest = bytes.get(end + 2..).unwrap_or_default();
    (length.map(|it| it as usize), rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_of_any_shape_is_skipped_whole() {
        for reply in [
            "+OK\r\n",
            ":12\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "_\r\n",
            "*0\r\n",
            "$8\r\n\r\n-OOM\r\n\r\n",
            "*2\r\n-ERR inner\r\n%1\r\n$1\r\na\r\n~1\r\n,1.5\r\n",
        ] {
            let replies = format!("{reply}-LOST writes\r\n");
            assert_eq!(error_code(replies.as_bytes()), None);
            let rest = after_first(replies.as_bytes());
            assert_eq!(error_code(rest), Some(&b"LOST"[..]), "{reply:?}");
            for end in 0..reply.len() {
                assert_eq!(after_first(&reply.as_bytes()[..end]), b"", "{reply:?}");
            }
        }
    }
}
