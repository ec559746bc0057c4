use super::*;

#[test]
fn evictable_prefixes_are_a_list_and_a_star_means_all_keys() {
    let prefixes = |text| {
        let settings = validated(&[ADDRESS, ("CAUSET_EVICT", text)]);
        settings.unwrap().evict
    };
    for text in ["cache/,page:", "page:, cache/,", "'cache/',\"page:\"\r"] {
        assert_eq!(prefixes(text), KeyPrefixes::new(["cache/", "page:"]));
    }
    assert_eq!(prefixes("*"), KeyPrefixes::new([""]));
    assert!(validated(&[ADDRESS]).unwrap().evict.is_empty());
}

#[test]
fn a_prefix_that_would_match_no_key_or_every_key_by_mistake_is_refused() {
    for (text, problem) in [
        ("", "\"\" names no prefix"),
        (",", "\",\" names no prefix"),
        ("page/,cache/*", "\"cache/*\" has a wildcard"),
        ("page/ cache/", "\"page/ cache/\" has a blank"),
    ] {
        let error = refusal(&[("--evict", text)]);
        assert!(error.starts_with(&format!("--evict: {problem}")), "{error}");
    }
}
