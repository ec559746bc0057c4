//! Limits in bytes and the memory that there is.

use super::*;

const MEBIBYTE: u64 = 1 << 20;

/// A replica among so many others, as it is told.
fn among(peers: usize) -> Vec<RawSetting> {
    let peers = (0..peers).map(|peer| format!("10.10.1.{}:8090", peer + 1));
    given(&[
        ADDRESS,
        (
            "VIEW",
            &format!("{} {}", ADDRESS.1, peers.collect::<Vec<_>>().join(" ")),
        ),
    ])
}

#[test]
fn where_there_is_memory_for_all_limits_every_default_stays() {
    for peers in [0, 2, 11] {
        let settings = Settings::validated(&among(peers)).unwrap();
        let mut fitted = settings.clone();
        assert_eq!(fitted.fit_to_memory(16_384 * MEBIBYTE, &[]), []);
        assert_eq!(fitted, settings);
        assert_eq!(settings.memory_warning(16_384 * MEBIBYTE, &[]), None);
    }
}

#[test]
fn in_little_memory_the_default_limits_fit_together() {
    for (memory, peers) in [
        (64, 2),
        (128, 11),
        (256, 0),
        (256, 2),
        (1_024, 11),
        (8_192, 2),
    ] {
        let memory = memory * MEBIBYTE;
        let given = among(peers);
        let mut settings = Settings::validated(&given).unwrap();
        let lowered = settings.fit_to_memory(memory, &given);
        assert!(lowered.iter().any(|(flag, _)| *flag == "store-max-bytes"));
        assert_eq!(settings.memory_warning(memory, &given), None);
        // What was lowered could as well have been given: it holds together.
        let lowered = lowered
            .iter()
            .map(|(flag, value)| (format!("--{flag}"), value.to_string()));
        let lowered: Vec<_> = lowered.collect();
        let lowered: Vec<_> = lowered
            .iter()
            .map(|(flag, text)| (&**flag, &**text))
            .collect();
        let told = Settings::validated(&[given, super::given(&lowered)].concat());
        assert_eq!(told.unwrap(), settings);
    }
}

#[test]
fn a_limit_that_is_given_stays_and_is_named_where_it_does_not_fit() {
    let memory = 256 * MEBIBYTE;
    let given = given(&[ADDRESS, ("CAUSET_STORE_MAX_BYTES", "1073741824")]);
    let mut settings = Settings::validated(&given).unwrap();
    settings.fit_to_memory(memory, &given);
    assert_eq!(settings.limits.store_max_bytes, 1 << 30);
    let said = settings.memory_warning(memory, &given).unwrap();
    assert!(
        said.starts_with("CAUSET_STORE_MAX_BYTES = 1073741824: all limits together may take 28"),
        "{said}"
    );
    assert!(said.contains("256 MiB of memory"), "{said}");
}
