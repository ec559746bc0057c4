//! Checks the nesting depth of a well-formed JSON text.
//!
//! The text is scanned in blocks of 64 bytes. Most blocks have no backslash, and too few brackets
//! to reach the depth limit. The brackets of such a block are only counted, in loops that the
//! compiler vectorizes.

const BLOCK_BYTES: usize = 64;

/// True if the arrays and objects of `json` are nested at most `depth_max` deep.
pub(super) fn is_nested_within(json: &str, depth_max: usize) -> bool {
    let mut scan = Scan::default();
    let (blocks, rest) = json.as_bytes().as_chunks::<BLOCK_BYTES>();
    let mut blocks = blocks.iter();
    blocks.all(|block| scan.count(block, depth_max) || scan.read(block, depth_max))
        && scan.read(rest, depth_max)
}

/// The state of the scan after some prefix of the text.
#[derive(Default)]
struct Scan {
    depth: usize,
    in_string: bool,
    escaped: bool,
}

impl Scan {
    /// Advances over a block by only counting its brackets. Returns false, and changes nothing, if
    /// the block has an escape or may exceed `depth_max`. The caller must then [read](Self::read)
    /// the block byte by byte.
    fn count(&mut self, block: &[u8; BLOCK_BYTES], depth_max: usize) -> bool {
        let mut quotes = [0; BLOCK_BYTES];
        let mut escapes = u8::from(self.escaped);
        for (quote, byte) in quotes.iter_mut().zip(block) {
            *quote = u8::from(*byte == b'"');
            escapes |= u8::from(*byte == b'\\');
        }
        if escapes != 0 {
            return false;
        }
        // The multiplication computes the prefix sums of eight quote flags at once. A byte with an
        // odd sum lies within a JSON string.
        let mut sum = u8::from(self.in_string);
        for word in quotes.as_chunks_mut::<8>().0 {
            let flags = u64::from_le_bytes(*word) + u64::from(sum);
            *word = flags.wrapping_mul(0x0101_0101_0101_0101).to_le_bytes();
            sum = word[7];
        }
        let mut opening = 0_u8;
        let mut closing = 0_u8;
        for (quotes, byte) in quotes.iter().zip(block) {
            // Setting bit 0x20 turns a square bracket into a brace, so one comparison matches both.
            opening = opening.wrapping_add(u8::from(byte | 0x20 == b'{') & !quotes);
            closing = closing.wrapping_add(u8::from(byte | 0x20 == b'}') & !quotes);
        }
        let deepest = self.depth + usize::from(opening);
        if deepest > depth_max {
            return false;
        }
        self.depth = deepest.saturating_sub(closing.into());
        self.in_string = sum % 2 == 1;
        true
    }

    /// Advances over `bytes` one by one. Returns false if they nest deeper than `depth_max`.
    fn read(&mut self, bytes: &[u8], depth_max: usize) -> bool {
        for &byte in bytes {
            if self.in_string {
                self.in_string = self.escaped || byte != b'"';
                self.escaped = !self.escaped && byte == b'\\';
                continue;
            }
            match byte {
                b'"' => self.in_string = true,
                b'[' | b'{' if self.depth == depth_max => return false,
                b'[' | b'{' => self.depth += 1,
                b']' | b'}' => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nesting(json: &str) -> usize {
        (0..100)
            .find(|depth| is_nested_within(json, *depth))
            .unwrap()
    }

    #[test]
    fn nesting_counts_brackets_outside_of_strings_only() {
        assert_eq!(nesting("7"), 0);
        assert_eq!(nesting(r#"{"a":[1,{"b":"]]}}\"[["}]}"#), 3);
        assert_eq!(nesting(r#"["\\",[["x"]]]"#), 3);
    }

    #[test]
    fn the_depth_does_not_depend_on_the_borders_of_the_blocks() {
        let deep = "[".repeat(40) + &"]".repeat(40);
        for text in ["]}", "[{", r#"\"]"#, r"\\"] {
            for shift in 0..BLOCK_BYTES {
                for gap in [0, 70] {
                    let [shift, gap] = [shift, gap].map(|it| " ".repeat(it));
                    let json =
                        format!(r#"[{shift}{{"{gap}{text}{gap}":["{text}",[],{gap}{deep}]}}]"#);
                    assert_eq!(nesting(&json), 43, "{json}");
                }
            }
        }
    }
}
