//! Tests that the byte limits are lowered to fit the available memory.

use super::*;

const MEBIBYTE: u64 = 1 << 20;

/// Returns the raw settings of a node with this number of peers.
fn with_peers(peers: usize) -> Vec<RawSetting> {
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
fn with_enough_memory_no_default_is_lowered() {
    for peers in [0, 2, 11] {
        let settings = Settings::validated(&with_peers(peers)).unwrap();
        let mut fitted = settings.clone();
        assert_eq!(
            fitted.fit_to_memory(16_384 * MEBIBYTE, &[]),
            [("store-max-bytes", 8 << 30)]
        );
        assert_eq!(fitted.memory_warning(16_384 * MEBIBYTE, &[]), None);
    }
}

#[test]
fn with_little_memory_the_lowered_limits_fit_and_stay_consistent() {
    for (memory, peers) in [
        (64, 2),
        (128, 11),
        (256, 0),
        (256, 2),
        (1_024, 11),
        (8_192, 2),
    ] {
        let memory = memory * MEBIBYTE;
        let given = with_peers(peers);
        let mut settings = Settings::validated(&given).unwrap();
        let lowered = settings.fit_to_memory(memory, &given);
        assert!(lowered.iter().any(|(flag, _)| *flag == "store-max-bytes"));
        assert_eq!(settings.memory_warning(memory, &given), None);
        // The lowered limits pass validation when they are given explicitly.
        let lowered = lowered
            .iter()
            .map(|(flag, value)| (format!("--{flag}"), value.to_string()));
        let lowered: Vec<_> = lowered.collect();
        let lowered: Vec<_> = lowered
            .iter()
            .map(|(flag, text)| (&**flag, &**text))
            .collect();
        let explicit = Settings::validated(&[given, super::given(&lowered)].concat());
        assert_eq!(explicit.unwrap(), settings);
    }
}

#[test]
fn an_explicit_limit_is_kept_and_named_in_the_warning_if_it_is_too_large() {
    let memory = 256 * MEBIBYTE;
    let given = given(&[ADDRESS, ("CAUSET_STORE_MAX_BYTES", "1073741824")]);
    let mut settings = Settings::validated(&given).unwrap();
    settings.fit_to_memory(memory, &given);
    assert_eq!(settings.limits.store_max_bytes, 1 << 30);
    let warning = settings.memory_warning(memory, &given).unwrap();
    assert!(
        warning.starts_with("CAUSET_STORE_MAX_BYTES = 1073741824: all limits together may take 14"),
        "{warning}"
    );
    assert!(warning.contains("256 MiB of memory"), "{warning}");
}

#[test]
fn the_store_gets_half_of_the_memory_unless_that_is_small() {
    let store_mib = |memory_mib| {
        let mut settings = Settings::validated(&with_peers(2)).unwrap();
        settings.fit_to_memory(memory_mib * MEBIBYTE, &[]);
        settings.limits.store_max_bytes / MEBIBYTE
    };
    assert_eq!([256, 1_024, 32_768].map(store_mib), [102, 512, 16_384]);
}

#[test]
fn every_byte_limit_takes_a_unit_as_a_flag_and_as_a_variable() {
    let defaults = validated(&[ADDRESS]).unwrap();
    for setting in SETTINGS {
        let SettingKind::Number(number) = &setting.kind else {
            continue;
        };
        assert_eq!(setting.flag.ends_with("-bytes"), number.unit == Unit::Bytes);
        if number.unit == Unit::Bytes {
            let mebibytes = 2 * number.get(&defaults) / MEBIBYTE;
            for name in [format!("--{}", setting.flag).as_str(), setting.variable] {
                let settings = validated(&[ADDRESS, (name, &format!("{mebibytes}mb"))]).unwrap();
                assert_eq!(number.get(&settings), mebibytes * MEBIBYTE, "{name}");
            }
        }
    }
    let error = refusal(&[("--store-max-bytes", "2 gigs")]);
    assert!(error.contains("not a size") && error.contains("512MiB"));
    assert!(refusal(&[("--body-max-bytes", "2gb")]).contains("out of bounds"));
}
