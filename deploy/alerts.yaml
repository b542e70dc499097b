# Alerts for any server. docs/operate/monitoring.md has a remedy for each.
groups:
  - name: miracledb
    rules:
      - alert: MiracleDBDown
        expr: up{job="miracledb"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The server does not answer scrapes."
          runbook: docs/operate/monitoring.md#miracledbdown
      - alert: MiracleDBMissing
        expr: absent(up{job="miracledb"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no server to scrape."
          runbook: docs/operate/monitoring.md#miracledbmissing
      - alert: MiracleDBViewStopped
        expr: miracledb_view_stopped == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Materialized view {{ $labels.relation }} has stopped."
          runbook: docs/operate/monitoring.md#miracledbviewstopped
      - alert: MiracleDBViewFailing
        expr: miracledb_view_failing == 1 unless miracledb_view_stopped == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Materialized view {{ $labels.relation }} cannot be read because of failing rows."
          runbook: docs/operate/monitoring.md#miracledbviewfailing
      - alert: MiracleDBViewsLagging
        expr: miracledb_views_lag_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Views are more than a minute behind the log."
          runbook: docs/operate/monitoring.md#miracledbviewslagging
      - alert: MiracleDBRecordsRejected
        expr: rate(miracledb_rejected_records_total[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Records keep being rejected by {{ $labels.relation }}."
          runbook: docs/operate/monitoring.md#miracledbrecordsrejected
      - alert: MiracleDBDiskLow
        expr: miracledb_disk_free_bytes / miracledb_disk_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Less than a tenth of the data volume is free."
          runbook: docs/operate/monitoring.md#miracledbdisklow
      - alert: MiracleDBDiskFull
        expr: miracledb_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Writes are refused because the disk is full."
          runbook: docs/operate/monitoring.md#miracledbdiskfull
      - alert: MiracleDBDamage
        expr: miracledb_damaged > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A store or the log is damaged."
          runbook: docs/operate/monitoring.md#miracledbdamage
      - alert: MiracleDBMemoryHigh
        expr: (process_resident_memory_bytes + miracledb_engine_resident_memory_bytes) / miracledb_memory_budget_bytes > 1.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The server uses a fifth more memory than --memory."
          runbook: docs/operate/monitoring.md#miracledbmemoryhigh
      - alert: MiracleDBViewMemoryHigh
        expr: miracledb_memory_pool_used_bytes{pool="views"} / miracledb_memory_pool_limit_bytes > 0.85
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The state of views is near its limit."
          runbook: docs/operate/monitoring.md#miracledbviewmemoryhigh
      - alert: MiracleDBBackupOld
        expr: time() - max by (job) (miracledb_backup_last_success_timestamp_seconds) > 26 * 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "No backup was made for more than a day."
          runbook: docs/operate/monitoring.md#miracledbbackupold
      - alert: MiracleDBBackupFailed
        expr: increase(miracledb_backup_failures_total[30m]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A backup has failed."
          runbook: docs/operate/monitoring.md#miracledbbackupfailed
      - alert: MiracleDBArchiveBehind
        expr: miracledb_archive_lag_seconds > 60 or miracledb_archive_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The archive is behind, or fails."
          runbook: docs/operate/monitoring.md#miracledbarchivebehind
      - alert: MiracleDBCertificateExpiring
        expr: miracledb_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of --{{ $labels.certificate }} expires within 14 days, or has expired."
          runbook: docs/operate/monitoring.md#miracledbcertificateexpiring
      - alert: MiracleDBSQLServerErrors
        expr: rate(miracledb_sql_errors_total{class=~"53|58|XX"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "SQL statements keep failing with errors of class {{ $labels.class }}."
          runbook: docs/operate/monitoring.md#miracledbsqlservererrors
      - alert: MiracleDBSQLSlow
        expr: histogram_quantile(0.9, rate(miracledb_sql_statement_duration_seconds_bucket[5m])) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A tenth of the SQL statements take over 5 seconds."
          runbook: docs/operate/monitoring.md#miracledbsqlslow
      - alert: MiracleDBSessionsHigh
        expr: miracledb_sessions / miracledb_sessions_limit > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Four fifths of the SQL sessions are in use."
          runbook: docs/operate/monitoring.md#miracledbsessionshigh
      - alert: MiracleDBLoginsFailing
        expr: rate(miracledb_failed_logins_total[5m]) > 0.05
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Logins keep failing at the {{ $labels.door }} listener."
          runbook: docs/operate/monitoring.md#miracledbloginsfailing
      - alert: MiracleDBRateLimited
        expr: rate(miracledb_limited_total{counted="false",by!="failed logins"}[5m]) > 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Clients keep exceeding a rate limit."
          runbook: docs/operate/monitoring.md#miracledbratelimited
      - alert: MiracleDBPublicationFailing
        expr: miracledb_publication_state{state="failing"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Publication {{ $labels.publication }} is failing."
          runbook: docs/operate/monitoring.md#miracledbpublicationfailing
      - alert: MiracleDBSubscriptionFailing
        expr: miracledb_subscription_state{state="error"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Subscription {{ $labels.subscription }} has an error."
          runbook: docs/operate/monitoring.md#miracledbsubscriptionfailing
      - alert: MiracleDBTablesDiffer
        expr: miracledb_subscription_differing_tables > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Tables of subscription {{ $labels.subscription }} may differ from their source."
          runbook: docs/operate/monitoring.md#miracledbtablesdiffer
      - alert: MiracleDBSourceRetainsWAL
        expr: miracledb_subscription_retained_bytes > 2^30
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Subscription {{ $labels.subscription }} keeps more than 1 GiB of WAL on its source."
          runbook: docs/operate/monitoring.md#miracledbsourceretainswal
