//! Compares the names of JSON fields as people mistype them.

/// True if `a` and `b` are equal apart from case, `-` and `_`.
pub(crate) fn is_same_word(a: &str, b: &str) -> bool {
    letters(a).eq(letters(b))
}

fn letters(name: &str) -> impl Iterator<Item = u8> {
    let letters = name.bytes().filter(|it| !matches!(it, b'-' | b'_'));
    letters.map(|it| it.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_case_hyphens_and_underscores_are_ignored() {
        for name in ["ifUnchanged", "IF_UNCHANGED", "ifunchanged"] {
            assert!(is_same_word(name, "if-unchanged"), "{name}");
        }
        for name in ["if-unchange", "if unchanged", ""] {
            assert!(!is_same_word(name, "if-unchanged"), "{name}");
        }
    }
}
