# Alerts on what Mainstay adds to etcd's metrics. Keep etcd's own rules beside them. docs/operations.md says what to do.
groups:
- name: mainstay
  rules:
  - alert: MainstayStoreFaulty
    expr: mainstay_store_faulty == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: The member refuses clients while its store is being replaced.
  - alert: MainstayLogIncomplete
    expr: mainstay_log_incomplete == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: The member does not vote, because its log lacks entries that it acknowledged.
  - alert: MainstayMemberOfAnotherHistory
    expr: mainstay_history_refused_peers > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A peer is refused because it belongs to another history. See docs/histories.md.
  - alert: MainstayStatesDiffer
    expr: increase(mainstay_state_hash_differences_total[1h]) > 0
    labels: {severity: critical}
    annotations:
      summary: Members held different states at the same index.
  - alert: MainstayStoreReplaced
    expr: increase(mainstay_store_replaced_total[1h]) > 0
    labels: {severity: warning}
    annotations:
      summary: A faulty store was replaced by another member's. Check the disk.
  - alert: MainstayMemoryBudgetNearlyUsed
    expr: mainstay_network_memory_bytes / mainstay_network_memory_limit_bytes > 0.8
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Requests and unsent answers hold more than 80 % of their memory budget.
  - alert: MainstayRequestsRefusedForMemory
    expr: increase(mainstay_network_memory_refusals_total[10m]) > 0
    labels: {severity: warning}
    annotations:
      summary: The memory budget refused requests. See --max-client-memory-bytes.
  - alert: MainstayConnectionsRefused
    expr: increase(mainstay_network_connections_refused_total[10m]) > 0
    labels: {severity: warning}
    annotations:
      summary: Connections were refused at the limit on open files.
  - alert: MainstayWatchersNotReading
    expr: increase(mainstay_watch_streams_ended_unread_total[10m]) > 0
    labels: {severity: warning}
    annotations:
      summary: Watch streams were ended because their clients did not read.
  - alert: MainstayTlsReloadFailed
    expr: mainstay_tls_reload_failed == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A TLS file is unusable, and the member could not restart. Its log names the file.
  - alert: MainstayCertificateInvalid
    expr: mainstay_tls_certificate_invalid == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: The member's certificate is expired, revoked or no longer trusted. Renew it.
  - alert: MainstayCertificateExpiresSoon
    expr: mainstay_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The member's certificate or one of its issuers expires within 14 days. Renew it.
  - alert: MainstayBuildsDiffer
    expr: count by (job) (count by (job, version, commit) (mainstay_build_info)) > 1
    for: 1h
    labels: {severity: info}
    annotations:
      summary: The members have run different builds for an hour.
  # Only the member on duty has fresh ages, so these two look at the whole cluster. docs/backups.md says what to do.
  - alert: MainstayBackupTooOld
    expr: min by (job) (mainstay_backup_age_seconds) > 2 * max by (job) (mainstay_backup_interval_seconds > 0)
    for: 30m
    labels: {severity: critical}
    annotations:
      summary: The cluster has no verified backup of the last two intervals.
  - alert: MainstayBackupLogBehind
    expr: min by (job) (mainstay_backup_log_age_seconds) > 60 + 2 * max by (job) (mainstay_backup_log_interval_seconds > 0)
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Recent writes are not on the backup target.
  - alert: MainstayBackupFailing
    expr: increase(mainstay_backup_failures_total[3h]) > 2
    labels: {severity: warning}
    annotations:
      summary: A step of the backups fails repeatedly. The member's log says what to do.
