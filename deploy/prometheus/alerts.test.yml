# Run with `promtool test rules alerts.test.yml`.
#
# Each case has one sample a minute from two clusters. "causet-ill" has the fault, and "causet-well"
# is healthy, or has only a passing fault. After 30 minutes, only the one alert may be firing.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  # CausetNodeDown fires too, so this case looks only at critical alerts.
  - interval: 1m
    input_series:
      - {series: 'up{job="causet-well",instance="a"}', values: 1x30}
      - {series: 'up{job="causet-ill",instance="a"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetClusterDown",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_shards{job="causet-well",instance="a"}', values: 2x30}
      - {series: 'causet_shard{job="causet-well",instance="a",shard="s0"}', values: 1x30}
      - {series: 'causet_shard{job="causet-well",instance="b",shard="s1"}', values: 1x30}
      - {series: 'causet_shards{job="causet-ill",instance="a"}', values: 2x30}
      - {series: 'causet_shard{job="causet-ill",instance="a",shard="s0"}', values: 1x30}
      - {series: 'causet_shard{job="causet-ill",instance="b",shard="s1"}', values: 1x10 stale}
    promql_expr_test:
      - expr: &firing count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetShardDown",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'up{job="causet-well",instance="a"}', values: 1x29 0}
      - {series: 'up{job="causet-well",instance="b"}', values: 1x30}
      - {series: 'up{job="causet-ill",instance="a"}', values: 0x30}
      - {series: 'up{job="causet-ill",instance="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetNodeDown",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_member_missed_timestamp_seconds{job="causet-well",instance="a",member="b"}', values: 1200x30}
      - {series: 'causet_member_missed_timestamp_seconds{job="causet-ill",instance="a",member="b"}', values: 600x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetMemberMissing",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_http_requests_total{job="causet-well",instance="a",route="/kvs",status="404"}', values: 0+100x30}
      - {series: 'causet_http_requests_total{job="causet-well",instance="a",route="/kvs",status="503"}', values: 0+4x30}
      - {series: 'causet_http_requests_total{job="causet-ill",instance="a",route="/kvs",status="404"}', values: 0+100x30}
      - {series: 'causet_http_requests_total{job="causet-ill",instance="a",route="/kvs",status="503"}', values: 0+10x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetRequestsFail",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_requests_refused_total{job="causet-well",instance="a",reason="overloaded"}', values: 3x30}
      - {series: 'causet_requests_refused_total{job="causet-well",instance="a",reason="unmet"}', values: 0+1x30}
      - {series: 'causet_connections_refused_total{job="causet-well",instance="a"}', values: 3x30}
      - {series: 'causet_requests_refused_total{job="causet-ill",instance="a",reason="overloaded"}', values: 0x24 1x5}
      - {series: 'causet_connections_refused_total{job="causet-ill",instance="a"}', values: 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetClientsRefused",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_answers_with_lost_writes_total{job="causet-well",instance="a"}', values: 3x30}
      - {series: 'causet_answers_with_lost_writes_total{job="causet-ill",instance="a"}', values: 0x24 1x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetWritesLost",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_link_state{job="causet-well",instance="a",peer="b"}', values: 2x29 1}
      - {series: 'causet_link_state{job="causet-ill",instance="a",peer="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetLinkNotSteady",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_link_breaks_total{job="causet-well",instance="a",peer="b"}', values: 0x24 1x5}
      - {series: 'causet_link_breaks_total{job="causet-ill",instance="a",peer="b"}', values: 0+1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetLinkFlaps",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_link_round_trip_seconds{job="causet-well",instance="a",peer="b"}', values: 0.2x30}
      - {series: 'causet_link_state{job="causet-well",instance="a",peer="b"}', values: 2x30}
      - {series: 'causet_link_round_trip_seconds{job="causet-well",instance="a",peer="c"}', values: 0.001x20 0.2x9}
      - {series: 'causet_link_state{job="causet-well",instance="a",peer="c"}', values: 2x29 0}
      - {series: 'causet_link_round_trip_seconds{job="causet-ill",instance="a",peer="b"}', values: 0.001x20 0.2x9}
      - {series: 'causet_link_state{job="causet-ill",instance="a",peer="b"}', values: 2x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetLinkSlow",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_replication_lag_seconds{job="causet-well",instance="a",peer="b"}', values: 0.3x30}
      - {series: 'causet_replication_lag_seconds{job="causet-ill",instance="a",peer="b"}', values: 11x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetReplicationLags",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_members_up{job="causet-well",instance="a"}', values: 3x29 2}
      - {series: 'causet_members_up{job="causet-well",instance="b"}', values: 3x30}
      - {series: 'causet_members_up{job="causet-ill",instance="a"}', values: 2x30}
      - {series: 'causet_members_up{job="causet-ill",instance="b"}', values: 3x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetViewsDiffer",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_outbox_overflows_total{job="causet-well",instance="a",peer="b"}', values: 3x30}
      - {series: 'causet_writes_dropped_total{job="causet-well",instance="a"}', values: 3x30}
      - {series: 'causet_outbox_overflows_total{job="causet-ill",instance="a",peer="b"}', values: 0x30}
      - {series: 'causet_writes_dropped_total{job="causet-ill",instance="a"}', values: 0x24 1x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetWritesDropped",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_causal_buffer_writes{job="causet-well",instance="a"}', values: 0x27 4x2}
      - {series: 'causet_causal_buffer_writes{job="causet-ill",instance="a"}', values: 4x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetWritesWait",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_digest_mismatches_total{job="causet-well",instance="a"}', values: 3x30}
      - {series: 'causet_digest_mismatches_total{job="causet-ill",instance="a"}', values: 0x24 1x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetReplicasDiffered",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_merge_pending{job="causet-well",instance="a"}', values: 0x28 1x1}
      - {series: 'causet_merge_pending{job="causet-ill",instance="a"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetMergeStuck",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_clock_overruled_seconds{job="causet-well",instance="a"}', values: 0x30}
      - {series: 'causet_clock_overruled_seconds{job="causet-ill",instance="a"}', values: -90+0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetClockWrong",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_peer_incompatible{job="causet-well",instance="a",peer="b"}', values: 1x10 stale}
      - {series: 'causet_peer_incompatible{job="causet-ill",instance="a",peer="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetPeerIncompatible",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_peer_refused{job="causet-well",instance="a",peer="b"}', values: 1x10 stale}
      - {series: 'causet_peer_refused{job="causet-ill",instance="a",peer="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetPeerRefused",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_peer_secret_mismatch{job="causet-well",instance="a",peer="b"}', values: 1x10 stale}
      - {series: 'causet_peer_secret_mismatch{job="causet-ill",instance="a",peer="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetPeerHasOtherSecret",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_credentials_outdated{job="causet-well",instance="a",kind="tokens"}', values: 0x29 1}
      - {series: 'causet_credentials_outdated{job="causet-ill",instance="a",kind="tokens"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetCredentialsOutdated",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_certificate_expiry_timestamp_seconds{job="causet-well",instance="a"}', values: 1296000x30}
      - {series: 'causet_certificate_expiry_timestamp_seconds{job="causet-ill",instance="a"}', values: 1123200x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetCertificateExpires",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_peer_messages_malformed_total{job="causet-well",instance="a",kind="link"}', values: 3x30}
      - {series: 'causet_peer_messages_malformed_total{job="causet-ill",instance="a",kind="link"}', values: 0x24 1x5}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetMalformedMessages",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_store_bytes{job="causet-well",instance="a"}', values: 79x30}
      - {series: 'causet_limit{job="causet-well",instance="a",name="store-max-bytes"}', values: 100x30}
      - {series: 'causet_store_bytes{job="causet-ill",instance="a"}', values: 81x30}
      - {series: 'causet_limit{job="causet-ill",instance="a",name="store-max-bytes"}', values: 100x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetStoreNearlyFull",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_directory_free_bytes{job="causet-well",instance="a",pod="p"}', values: 111x30}
      - {series: 'causet_directory_bytes{job="causet-well",instance="a",pod="p"}', values: 100x30}
      - {series: 'causet_limit{job="causet-well",instance="a",name="disk-free-min-bytes",pod="p"}', values: 10x30}
      - {series: 'causet_directory_free_bytes{job="causet-ill",instance="a",pod="p"}', values: 109x30}
      - {series: 'causet_directory_bytes{job="causet-ill",instance="a",pod="p"}', values: 100x30}
      - {series: 'causet_limit{job="causet-ill",instance="a",name="disk-free-min-bytes",pod="p"}', values: 10x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetDiskNearlyFull",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_disk_full{job="causet-well",instance="a"}', values: 0x30}
      - {series: 'causet_disk_full{job="causet-ill",instance="a"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetDiskFull",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="causet-well",instance="a"}', values: 89x30}
      - {series: 'causet_limit{job="causet-well",instance="a",name="memory-max-bytes"}', values: 100x30}
      - {series: 'process_resident_memory_bytes{job="causet-ill",instance="a"}', values: 91x30}
      - {series: 'causet_limit{job="causet-ill",instance="a",name="memory-max-bytes"}', values: 100x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetMemoryNearlyFull",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_connections{job="causet-well",instance="a",kind="client"}', values: 79x30}
      - {series: 'causet_connections{job="causet-well",instance="a",kind="peer"}', values: 90x30}
      - {series: 'causet_limit{job="causet-well",instance="a",name="connections-max"}', values: 100x30}
      - {series: 'causet_connections{job="causet-ill",instance="a",kind="client"}', values: 81x30}
      - {series: 'causet_limit{job="causet-ill",instance="a",name="connections-max"}', values: 100x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetConnectionsNearlyFull",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_tombstones_crowded{job="causet-well",instance="a"}', values: 0x30}
      - {series: 'causet_tombstones_crowded{job="causet-ill",instance="a"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetTombstonesCrowded",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_deletes_dropped{job="causet-well",instance="a"}', values: 0x30}
      - {series: 'causet_deletes_dropped{job="causet-ill",instance="a"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetDeletesDropped",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_member_away{job="causet-well",instance="a",member="b"}', values: 1x10 stale}
      - {series: 'causet_member_away{job="causet-ill",instance="a",member="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetMemberAway",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_disk_hung{job="causet-well",instance="a"}', values: 0x30}
      - {series: 'causet_disk_hung{job="causet-ill",instance="a"}', values: 0x29 1}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetDiskHung",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_slots_uncopied{job="causet-well",instance="a"}', values: 0x20 900-90x9}
      - {series: 'causet_slots_uncopied{job="causet-ill",instance="a"}', values: 900x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetCopyUnfinished",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_store_full{job="causet-well",instance="a"}', values: 0x30}
      - {series: 'causet_store_full{job="causet-ill",instance="a"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetStoreFull",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_store_bytes{job="causet-well",instance="a"}', values: 150x30}
      - {series: 'causet_store_bytes{job="causet-ill",instance="a"}', values: 150x30}
      - {series: 'causet_store_owned_bytes{job="causet-well",instance="a"}', values: 79x30}
      - {series: 'causet_store_owned_bytes{job="causet-ill",instance="a"}', values: 81x30}
      - {series: 'causet_store_owned_bytes{job="causet-well",instance="cache"}', values: 90x30}
      - {series: 'causet_store_evictable_bytes{job="causet-well",instance="cache"}', values: 11x30}
      - {series: 'causet_limit{job="causet-well",instance="cache",name="store-max-bytes"}', values: 100x30}
      - {series: 'causet_limit{job="causet-well",instance="a",name="store-max-bytes"}', values: 100x30}
      - {series: 'causet_limit{job="causet-ill",instance="a",name="store-max-bytes"}', values: 100x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetStoreNearlyFull",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_actor_step_seconds_count{job="causet-well",instance="a",actor="store"}', values: 0+1000x30}
      - {series: 'causet_actor_step_seconds_bucket{job="causet-well",instance="a",actor="store",le="0.1"}', values: 0+1000x25 25997+1000x4}
      - {series: 'causet_actor_step_seconds_count{job="causet-ill",instance="a",actor="store"}', values: 0+1000x30}
      - {series: 'causet_actor_step_seconds_bucket{job="causet-ill",instance="a",actor="store",le="0.1"}', values: 0+998x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetSlowSteps",job="causet-ill"}', value: 1}]

  # In the healthy cluster, one node is cut off from its home, and west has a short election.
  - interval: 1m
    input_series:
      - {series: 'causet_redis_site{job="causet-well",instance="a",site="east"}', values: 1x30}
      - {series: 'causet_redis_has_home{job="causet-well",instance="a"}', values: 1x30}
      - {series: 'causet_redis_site{job="causet-well",instance="b",site="east"}', values: 1x30}
      - {series: 'causet_redis_has_home{job="causet-well",instance="b"}', values: 0x30}
      - {series: 'causet_redis_site{job="causet-well",instance="c",site="west"}', values: 1x30}
      - {series: 'causet_redis_has_home{job="causet-well",instance="c"}', values: 1x29 0}
      - {series: 'causet_redis_site{job="causet-ill",instance="a",site="east"}', values: 1x30}
      - {series: 'causet_redis_has_home{job="causet-ill",instance="a"}', values: 1x10 0x19}
      - {series: 'causet_redis_site{job="causet-ill",instance="c",site="west"}', values: 1x30}
      - {series: 'causet_redis_has_home{job="causet-ill",instance="c"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetRedisSiteWithoutHome",job="causet-ill"}', value: 1}]

  # In the healthy cluster, east restarts a node, and west was never protected. In the other, the
  # home moves as the protection ends.
  - interval: 1m
    input_series:
      - {series: 'causet_redis_site{job="causet-well",instance="a",site="east"}', values: 1x30}
      - {series: 'causet_redis_protected{job="causet-well",instance="a"}', values: 1x27 0x2}
      - {series: 'causet_redis_site{job="causet-well",instance="c",site="west"}', values: 1x30}
      - {series: 'causet_redis_protected{job="causet-well",instance="c"}', values: 0x30}
      - {series: 'causet_redis_site{job="causet-ill",instance="a",site="east"}', values: 1x30}
      - {series: 'causet_redis_protected{job="causet-ill",instance="a"}', values: 1x10 stale}
      - {series: 'causet_redis_site{job="causet-ill",instance="b",site="east"}', values: 1x30}
      - {series: 'causet_redis_protected{job="causet-ill",instance="b"}', values: _x11 0x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetRedisSiteUnprotected",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_redis_site{job="causet-well",instance="a",site="east"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-well",instance="a",scope="site",home="a"}', values: 1x30}
      - {series: 'causet_redis_site{job="causet-well",instance="b",site="east"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-well",instance="b",scope="site",home="a"}', values: 1x30}
      - {series: 'causet_redis_site{job="causet-well",instance="c",site="west"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-well",instance="c",scope="site",home="c"}', values: 1x30}
      - {series: 'causet_redis_site{job="causet-ill",instance="a",site="east"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-ill",instance="a",scope="site",home="a"}', values: 1x30}
      - {series: 'causet_redis_site{job="causet-ill",instance="b",site="east"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-ill",instance="b",scope="site",home="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetRedisSiteSplit",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_redis_home{job="causet-well",instance="a",scope="global",home="a"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-well",instance="b",scope="global",home="a"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-ill",instance="a",scope="global",home="a"}', values: 1x30}
      - {series: 'causet_redis_home{job="causet-ill",instance="b",scope="global",home="b"}', values: 1x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetRedisGlobalKeysSplit",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_redis_command_seconds_count{job="causet-well",instance="a",command="GET"}', values: 0+100x30}
      - {series: 'causet_redis_errors_total{job="causet-well",instance="a",code="TRYAGAIN"}', values: 0+4x30}
      - {series: 'causet_redis_errors_total{job="causet-well",instance="a",code="WRONGTYPE"}', values: 0+50x30}
      - {series: 'causet_redis_command_seconds_count{job="causet-ill",instance="a",command="GET"}', values: 0+100x30}
      - {series: 'causet_redis_errors_total{job="causet-ill",instance="a",code="TRYAGAIN"}', values: 0+10x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetRedisCommandsFail",job="causet-ill"}', value: 1}]

  - interval: 1m
    input_series:
      - {series: 'causet_redis_command_seconds_bucket{job="causet-well",instance="a",command="GET",le="0.1"}', values: 0+995x30}
      - {series: 'causet_redis_command_seconds_bucket{job="causet-well",instance="a",command="GET",le="1.6"}', values: 0+1000x30}
      - {series: 'causet_redis_command_seconds_bucket{job="causet-well",instance="a",command="GET",le="+Inf"}', values: 0+1000x30}
      - {series: 'causet_redis_command_seconds_bucket{job="causet-ill",instance="a",command="GET",le="0.1"}', values: 0+900x30}
      - {series: 'causet_redis_command_seconds_bucket{job="causet-ill",instance="a",command="GET",le="1.6"}', values: 0+1000x30}
      - {series: 'causet_redis_command_seconds_bucket{job="causet-ill",instance="a",command="GET",le="+Inf"}', values: 0+1000x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples: [{labels: '{alertname="CausetRedisCommandsSlow",job="causet-ill"}', value: 1}]
