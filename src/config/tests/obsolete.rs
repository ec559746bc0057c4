//! Settings that are accepted, but have no effect.

use super::*;

#[test]
fn obsolete_settings_change_nothing_and_conflict_with_nothing() {
    let obsolete = [
        ("--join-sessions-max", "9"),
        ("CAUSET_JOIN_SESSION_MS", "100"),
        ("--probe-period-ms", "5000"),
        ("CAUSET_PROBE_RTT_MS", "6000"),
    ];
    assert!(given(&obsolete).iter().all(RawSetting::is_obsolete));
    let settings = validated(&[&[ADDRESS], &obsolete[..]].concat());
    assert_eq!(settings.unwrap(), validated(&[ADDRESS]).unwrap());
}

#[test]
fn the_suspicion_time_has_an_effect() {
    let texts = [ADDRESS, ("--suspicion-ms", "100")];
    assert!(!given(&texts).iter().any(RawSetting::is_obsolete));
    assert_eq!(validated(&texts).unwrap().membership.suspicion_ms, 100);
}
