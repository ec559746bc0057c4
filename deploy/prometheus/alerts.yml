# Alert rules for causet. They expect one scrape job for each cluster, with a name that starts with
# "causet". "critical" means that clients or data are affected now, or are about to be.
groups:
  - name: causet-availability
    rules:
      - alert: CausetClusterDown
        expr: max by (job) (up{job=~"causet.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            No node of {{ $labels.job }} responds to scrapes. Start the nodes, or check the network
            and the scrape token.

      - alert: CausetShardDown
        expr: count by (job) (count by (job, shard) (causet_shard)) < min by (job) (causet_shards)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            A shard of {{ $labels.job }} has no replica up, so its keys are unavailable. Start one
            of its nodes with its data directory.

      - alert: CausetNodeDown
        expr: up{job=~"causet.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} is down, or is still loading its data directory. Read its log,
            and start it again.

      # Also covers a member that is no longer a scrape target.
      - alert: CausetMemberMissing
        expr: time() - min by (job, member) (causet_member_missed_timestamp_seconds) > 15 * 60
        labels: {severity: warning}
        annotations:
          summary: >-
            The cluster has waited for {{ $labels.member }} for 15 minutes, and keeps all tombstones
            meanwhile. Start it, or run `causet forget` if it is gone for good.

      - alert: CausetMemberAway
        expr: max by (job, member) (causet_member_away) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The cluster has stopped waiting for {{ $labels.member }}, and lacks the writes that only
            it has. Start or reconnect it, or run `causet forget` if it is gone for good.

      - alert: CausetDiskHung
        expr: causet_disk_hung == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} does not respond, so the node has left the cluster
            and takes no writes. Check its volume and the kernel log.

      - alert: CausetRequestsFail
        expr: >-
          sum without (route, method, status) (rate(causet_http_requests_total{route=~"/kvs.*",status=~"5.."}[5m]))
          / sum without (route, method, status) (rate(causet_http_requests_total{route=~"/kvs.*"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.instance }} fails more than 5 % of the requests for keys. Run `causet
            status`, and look at the reasons in causet_requests_refused_total.

      - alert: CausetRedisCommandsFail
        expr: >-
          sum by (job) (rate(causet_redis_errors_total{code=~"TRYAGAIN|INDOUBT|OOM"}[5m]))
          / sum by (job) (rate(causet_redis_command_seconds_count[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            {{ $labels.job }} fails more than 5 % of its Redis commands. Run `causet status`, and
            look at the codes in causet_redis_error_replies_total.

      - alert: CausetRedisCommandsSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(causet_redis_command_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            More than 1 % of the Redis commands at {{ $labels.instance }} take over 500 ms. Run
            SLOWLOG GET at that node.

      - alert: CausetClientsRefused
        expr: >-
          increase(causet_requests_refused_total{reason=~"store_full|overloaded"}[10m]) > 0
          or increase(causet_connections_refused_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has refused clients because it is full or overloaded. Raise the
            limit that it has reached, or add nodes.

      - alert: CausetSlowSteps
        expr: >-
          sum without (actor) (increase(causet_actor_step_seconds_count[10m]))
          - sum without (actor, le) (increase(causet_actor_step_seconds_bucket{le="0.1"}[10m])) > 10
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} keeps holding up all requests for over 100 ms. Its log names the
            slow step. Look for very large objects and sets, and split them.

      - alert: CausetWritesLost
        expr: increase(causet_answers_with_lost_writes_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            Clients of {{ $labels.instance }} depend on writes that no member has. To recover them,
            start the node that accepted them with its data directory.

  - name: causet-replication
    rules:
      - alert: CausetLinkNotSteady
        expr: causet_link_state < 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            No data flows from {{ $labels.instance }} to {{ $labels.peer }}. If both are up, check
            that each can connect to the port of the other.

      - alert: CausetLinkFlaps
        expr: increase(causet_link_breaks_total[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: >-
            The link from {{ $labels.instance }} to {{ $labels.peer }} keeps breaking. Check the
            network, and the load of both nodes.

      # A broken link keeps its last round trip, so only steady links count.
      - alert: CausetLinkSlow
        expr: >-
          causet_link_round_trip_seconds > 0.05 + 3 * quantile_over_time(0.5, causet_link_round_trip_seconds[1d])
          and causet_link_state == 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The round trip from {{ $labels.instance }} to {{ $labels.peer }} is far above its usual
            value. Check the bandwidth, and the load of both nodes.

      - alert: CausetReplicationLags
        expr: causet_replication_lag_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.peer }} lacks writes of {{ $labels.instance }}, so it serves old data. Check
            `causet status --links` and the bandwidth.

      # The nodes are scraped at different moments, so their views differ briefly at every restart.
      - alert: CausetViewsDiffer
        expr: max by (job) (causet_members_up) != min by (job) (causet_members_up)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The nodes of {{ $labels.job }} disagree on which nodes are up. Look for a partition, or
            for different VIEW settings.

      - alert: CausetWritesDropped
        expr: >-
          increase(causet_outbox_overflows_total[10m]) > 0 or increase(causet_writes_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            Replication at {{ $labels.instance }} cannot keep up, and repairs fetch the writes
            later. Check the bandwidth, or write less.

      # Under load, single scrapes find waiting writes in a healthy cluster too.
      - alert: CausetWritesWait
        expr: causet_causal_buffer_writes > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Replicated writes at {{ $labels.instance }} wait for dependencies that do not arrive.
            Look for a broken link with `causet status --links`.

      - alert: CausetReplicasDiffered
        expr: increase(causet_digest_mismatches_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} and a peer held different values after the same writes. They
            repair that by themselves; please report it as a bug, with their logs.

      # Raise the time if a shard takes longer to copy.
      - alert: CausetCopyUnfinished
        expr: causet_slots_uncopied > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has not copied all its keys after 15 minutes. Replace no other
            node of its shard; `causet status` shows the progress, and whom it waits for.

      - alert: CausetMergeStuck
        expr: causet_merge_pending == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} cannot finish a merge of returning data. Start or forget the
            member that is down.

      - alert: CausetRedisSiteWithoutHome
        expr: >-
          max by (job, site) (
            causet_redis_has_home * on (job, instance) group_left (site) causet_redis_site
          ) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: >-
            Site {{ $labels.site }} has no Redis home, so its commands fail. Run `causet status`.
            Start the site's other nodes or, if they are lost, run `causet promote`.

      # Only the home reports the protection, and the home can move. A site that was not protected
      # in the last day, such as one with a single node, raises no alert.
      - alert: CausetRedisSiteUnprotected
        expr: >-
          max by (job, site) (
            causet_redis_protected * on (job, instance) group_left (site) causet_redis_site
          ) == 0
          and max_over_time(max by (job, site) (
            causet_redis_protected * on (job, instance) group_left (site) causet_redis_site
          )[1d:5m]) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Site {{ $labels.site }} has lost its protection, so one more failure can stop its Redis
            commands or lose their writes. `causet status` says what would restore it.

      - alert: CausetRedisSiteSplit
        expr: >-
          count by (job, site) (count by (job, site, home) (
            causet_redis_home{scope="site"} * on (job, instance) group_left (site) causet_redis_site
          )) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            The nodes of site {{ $labels.site }} use different Redis homes, so a lock can have
            several holders. Run `causet status --links`.

      - alert: CausetRedisGlobalKeysSplit
        expr: count by (job) (count by (job, home) (causet_redis_home{scope="global"})) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: >-
            The nodes of {{ $labels.job }} use different homes for global Redis keys, so a job can
            run in several regions. Run `causet status --links`.

  - name: causet-configuration
    rules:
      - alert: CausetClockWrong
        expr: causet_clock_overruled_seconds != 0
        labels: {severity: warning}
        annotations:
          summary: >-
            The majority overrules the clock of {{ $labels.instance }}. Correct the time on that
            machine.

      - alert: CausetPeerIncompatible
        expr: causet_peer_incompatible == 1
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.peer }} shares no protocol version with {{ $labels.instance }}, and gets no
            data. Finish the upgrade.

      - alert: CausetPeerRefused
        expr: causet_peer_refused == 1
        labels: {severity: warning}
        annotations:
          summary: >-
            Messages between {{ $labels.instance }} and {{ $labels.peer }} reach another cluster or
            the wrong node. Check DNS, VIEW and the cluster name, or forget the address.

      - alert: CausetPeerHasOtherSecret
        expr: causet_peer_secret_mismatch == 1
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.peer }} does not share the cluster secret of {{ $labels.instance }}, and gets
            no data. Give both the same secret file.

      - alert: CausetCredentialsOutdated
        expr: causet_credentials_outdated == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: >-
            The {{ $labels.kind }} file of {{ $labels.instance }} is invalid, so the node could not
            start again. Correct the line that its log names.

      # Lower the threshold for short-lived certificates.
      - alert: CausetCertificateExpires
        expr: causet_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: >-
            The certificate of {{ $labels.instance }} has less than 14 days left. Replace its file,
            which needs no restart.

      - alert: CausetMalformedMessages
        expr: increase(causet_peer_messages_malformed_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            An incompatible version or another program sends to the port of {{ $labels.instance }}.
            Find the sender in the log.

  - name: causet-limits
    rules:
      # Evictable keys make way for others. Nodes of 0.2 lack their gauge, and those of 0.1 have only the last.
      - alert: CausetStoreNearlyFull
        expr: >-
          (causet_store_owned_bytes - causet_store_evictable_bytes or causet_store_owned_bytes or causet_store_bytes)
          / ignoring (name) causet_limit{name="store-max-bytes"} > 0.8
        labels: {severity: warning}
        annotations:
          summary: >-
            The store of {{ $labels.instance }} is over 80 % full, and PUT gets 507 at the limit.
            Delete keys, raise --store-max-bytes, or add a shard.

      - alert: CausetStoreFull
        expr: causet_store_full == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The store of {{ $labels.instance }} is full, so PUT gets 507. `causet status` says
            whether keys or tombstones fill it.

      - alert: CausetDiskNearlyFull
        expr: >-
          causet_directory_free_bytes < causet_directory_bytes + ignoring (name) causet_limit{name="disk-free-min-bytes"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} has too little room for its data to double, and PUT
            gets 507 at the limit. Enlarge the disk.

      - alert: CausetDiskFull
        expr: causet_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The disk of {{ $labels.instance }} is full, so PUT gets 507. Enlarge the disk, or delete
            keys.

      - alert: CausetMemoryNearlyFull
        expr: >-
          process_resident_memory_bytes / ignoring (name) causet_limit{name="memory-max-bytes"} > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} uses over 90 % of its memory, and is throttled or killed at the
            limit. Add memory, or lower the limits of the node.

      - alert: CausetConnectionsNearlyFull
        expr: >-
          causet_connections{kind="client"} / ignoring (kind, name) causet_limit{name="connections-max"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} uses over 80 % of its connections, and further clients wait at
            the limit. Raise --connections-max, or spread the clients.

      - alert: CausetTombstonesCrowded
        expr: causet_tombstones_crowded == 1
        labels: {severity: critical}
        annotations:
          summary: >-
            The tombstones of {{ $labels.instance }} are over their budget. Half of the members soon
            forget those that are down, but fewer fill up. Start or forget the members that
            `causet status` names.

      - alert: CausetDeletesDropped
        expr: causet_deletes_dropped == 1
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.instance }} has dropped deletes that it kept for a member that is away, so
            deleted keys can return with that member. Run `causet status` before it returns.
