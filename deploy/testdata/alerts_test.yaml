# Each alert is silent at first, fires within an hour of its fault, and is clear an hour after it.
rule_files: [../alerts.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="miracledb",instance="db"}', values: '0x59 1x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBDown}
      - eval_time: 55m
        alertname: MiracleDBDown
        exp_alerts:
          - exp_labels: {severity: "critical", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "The server does not answer scrapes.", runbook: "docs/operate/monitoring.md#miracledbdown"}
      - {eval_time: 115m, alertname: MiracleDBDown}
  - interval: 1m
    input_series:
      - {series: 'miracledb_view_stopped{relation="public.v",job="miracledb",instance="db"}', values: '1x59 0x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBViewStopped}
      - eval_time: 55m
        alertname: MiracleDBViewStopped
        exp_alerts:
          - exp_labels: {severity: "critical", job: "miracledb", instance: "db", relation: "public.v"}
            exp_annotations: {summary: "Materialized view public.v has stopped.", runbook: "docs/operate/monitoring.md#miracledbviewstopped"}
      - {eval_time: 115m, alertname: MiracleDBViewStopped}
  - interval: 1m
    input_series:
      - {series: 'miracledb_view_failing{relation="public.v",job="miracledb",instance="db"}', values: '1x59 0x59'}
      - {series: 'miracledb_view_stopped{relation="public.v",job="miracledb",instance="db"}', values: '0x59 0x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBViewFailing}
      - eval_time: 55m
        alertname: MiracleDBViewFailing
        exp_alerts:
          - exp_labels: {severity: "critical", job: "miracledb", instance: "db", relation: "public.v"}
            exp_annotations: {summary: "Materialized view public.v cannot be read because of failing rows.", runbook: "docs/operate/monitoring.md#miracledbviewfailing"}
      - {eval_time: 115m, alertname: MiracleDBViewFailing}
  - interval: 1m
    input_series:
      - {series: 'miracledb_views_lag_seconds{job="miracledb",instance="db"}', values: '90x59 1x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBViewsLagging}
      - eval_time: 55m
        alertname: MiracleDBViewsLagging
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "Views are more than a minute behind the log.", runbook: "docs/operate/monitoring.md#miracledbviewslagging"}
      - {eval_time: 115m, alertname: MiracleDBViewsLagging}
  - interval: 1m
    input_series:
      - {series: 'miracledb_rejected_records_total{relation="public.t",job="miracledb",instance="db"}', values: '0+1x59 59x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBRecordsRejected}
      - eval_time: 55m
        alertname: MiracleDBRecordsRejected
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db", relation: "public.t"}
            exp_annotations: {summary: "Records keep being rejected by public.t.", runbook: "docs/operate/monitoring.md#miracledbrecordsrejected"}
      - {eval_time: 115m, alertname: MiracleDBRecordsRejected}
  - interval: 1m
    input_series:
      - {series: 'miracledb_disk_free_bytes{job="miracledb",instance="db"}', values: '5x59 50x59'}
      - {series: 'miracledb_disk_size_bytes{job="miracledb",instance="db"}', values: '100x59 100x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBDiskLow}
      - eval_time: 55m
        alertname: MiracleDBDiskLow
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "Less than a tenth of the data volume is free.", runbook: "docs/operate/monitoring.md#miracledbdisklow"}
      - {eval_time: 115m, alertname: MiracleDBDiskLow}
  - interval: 1m
    input_series:
      - {series: 'miracledb_disk_full{job="miracledb",instance="db"}', values: '1x59 0x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBDiskFull}
      - eval_time: 55m
        alertname: MiracleDBDiskFull
        exp_alerts:
          - exp_labels: {severity: "critical", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "Writes are refused because the disk is full.", runbook: "docs/operate/monitoring.md#miracledbdiskfull"}
      - {eval_time: 115m, alertname: MiracleDBDiskFull}
  - interval: 1m
    input_series:
      - {series: 'miracledb_damaged{job="miracledb",instance="db"}', values: '1x59 0x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBDamage}
      - eval_time: 55m
        alertname: MiracleDBDamage
        exp_alerts:
          - exp_labels: {severity: "critical", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "A store or the log is damaged.", runbook: "docs/operate/monitoring.md#miracledbdamage"}
      - {eval_time: 115m, alertname: MiracleDBDamage}
  - interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="miracledb",instance="db"}', values: '100x59 60x59'}
      - {series: 'miracledb_engine_resident_memory_bytes{job="miracledb",instance="db"}', values: '25x59 25x59'}
      - {series: 'miracledb_memory_budget_bytes{job="miracledb",instance="db"}', values: '100x59 100x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBMemoryHigh}
      - eval_time: 55m
        alertname: MiracleDBMemoryHigh
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "The server uses a fifth more memory than --memory.", runbook: "docs/operate/monitoring.md#miracledbmemoryhigh"}
      - {eval_time: 115m, alertname: MiracleDBMemoryHigh}
  - interval: 1m
    input_series:
      - {series: 'miracledb_memory_pool_used_bytes{pool="views",job="miracledb",instance="db"}', values: '90x59 10x59'}
      - {series: 'miracledb_memory_pool_limit_bytes{pool="views",job="miracledb",instance="db"}', values: '100x59 100x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBViewMemoryHigh}
      - eval_time: 55m
        alertname: MiracleDBViewMemoryHigh
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db", pool: "views"}
            exp_annotations: {summary: "The state of views is near its limit.", runbook: "docs/operate/monitoring.md#miracledbviewmemoryhigh"}
      - {eval_time: 115m, alertname: MiracleDBViewMemoryHigh}
  - interval: 1m
    input_series:
      - {series: 'miracledb_backup_last_success_timestamp_seconds{job="miracledb",instance="db"}', values: '-172800x59 3600x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBBackupOld}
      - eval_time: 55m
        alertname: MiracleDBBackupOld
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb"}
            exp_annotations: {summary: "No backup was made for more than a day.", runbook: "docs/operate/monitoring.md#miracledbbackupold"}
      - {eval_time: 115m, alertname: MiracleDBBackupOld}
  - interval: 1m
    input_series:
      - {series: 'miracledb_backup_failures_total{job="miracledb",instance="db"}', values: '0x44 1x14 1x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBBackupFailed}
      - eval_time: 55m
        alertname: MiracleDBBackupFailed
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "A backup has failed.", runbook: "docs/operate/monitoring.md#miracledbbackupfailed"}
      - {eval_time: 115m, alertname: MiracleDBBackupFailed}
  - interval: 1m
    input_series:
      - {series: 'miracledb_archive_lag_seconds{job="miracledb",instance="db"}', values: '0x9 120x49 0x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBArchiveBehind}
      - eval_time: 55m
        alertname: MiracleDBArchiveBehind
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "The archive is behind, or fails.", runbook: "docs/operate/monitoring.md#miracledbarchivebehind"}
      - {eval_time: 115m, alertname: MiracleDBArchiveBehind}
  - interval: 1m
    input_series:
      - {series: 'miracledb_certificate_expiry_timestamp_seconds{certificate="tls-cert",job="miracledb",instance="db"}', values: '259200x59 7776000x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBCertificateExpiring}
      - eval_time: 55m
        alertname: MiracleDBCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db", certificate: "tls-cert"}
            exp_annotations: {summary: "The certificate of --tls-cert expires within 14 days, or has expired.", runbook: "docs/operate/monitoring.md#miracledbcertificateexpiring"}
      - {eval_time: 115m, alertname: MiracleDBCertificateExpiring}
  - interval: 1m
    input_series:
      - {series: 'miracledb_sql_errors_total{class="XX",job="miracledb",instance="db"}', values: '0+1x59 59x59'}
      - {series: 'miracledb_sql_errors_total{class="42",job="miracledb",instance="db"}', values: '0+9x59 540+9x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBSQLServerErrors}
      - eval_time: 55m
        alertname: MiracleDBSQLServerErrors
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db", class: "XX"}
            exp_annotations: {summary: "SQL statements keep failing with errors of class XX.", runbook: "docs/operate/monitoring.md#miracledbsqlservererrors"}
      - {eval_time: 115m, alertname: MiracleDBSQLServerErrors}
  - interval: 1m
    input_series:
      - {series: 'miracledb_sql_statement_duration_seconds_bucket{le="5",job="miracledb",instance="db"}', values: '0x59 60+60x59'}
      - {series: 'miracledb_sql_statement_duration_seconds_bucket{le="10",job="miracledb",instance="db"}', values: '0+60x59 3600+60x59'}
      - {series: 'miracledb_sql_statement_duration_seconds_bucket{le="+Inf",job="miracledb",instance="db"}', values: '0+60x59 3600+60x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBSQLSlow}
      - eval_time: 55m
        alertname: MiracleDBSQLSlow
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "A tenth of the SQL statements take over 5 seconds.", runbook: "docs/operate/monitoring.md#miracledbsqlslow"}
      - {eval_time: 115m, alertname: MiracleDBSQLSlow}
  - interval: 1m
    input_series:
      - {series: 'miracledb_sessions{job="miracledb",instance="db"}', values: '1900x59 10x59'}
      - {series: 'miracledb_sessions_limit{job="miracledb",instance="db"}', values: '2000x59 2000x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBSessionsHigh}
      - eval_time: 55m
        alertname: MiracleDBSessionsHigh
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db"}
            exp_annotations: {summary: "Four fifths of the SQL sessions are in use.", runbook: "docs/operate/monitoring.md#miracledbsessionshigh"}
      - {eval_time: 115m, alertname: MiracleDBSessionsHigh}
  - interval: 1m
    input_series:
      - {series: 'miracledb_failed_logins_total{door="http",job="miracledb",instance="db"}', values: '0+5x59 295x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBLoginsFailing}
      - eval_time: 55m
        alertname: MiracleDBLoginsFailing
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db", door: "http"}
            exp_annotations: {summary: "Logins keep failing at the http listener.", runbook: "docs/operate/monitoring.md#miracledbloginsfailing"}
      - {eval_time: 115m, alertname: MiracleDBLoginsFailing}
  - interval: 1m
    input_series:
      - {series: 'miracledb_limited_total{by="user",counted="false",job="miracledb",instance="db"}', values: '0+600x59 35400x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBRateLimited}
      - eval_time: 55m
        alertname: MiracleDBRateLimited
        exp_alerts:
          - exp_labels: {severity: "warning", job: "miracledb", instance: "db", by: "user", counted: "false"}
            exp_annotations: {summary: "Clients keep exceeding a rate limit.", runbook: "docs/operate/monitoring.md#miracledbratelimited"}
      - {eval_time: 115m, alertname: MiracleDBRateLimited}
  - interval: 1m
    input_series:
      - {series: 'miracledb_publication_state{publication="p",state="failing"}', values: '1x59 stale'}
      - {series: 'miracledb_publication_state{publication="p",state="streaming"}', values: '_x60 1x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBPublicationFailing}
      - eval_time: 55m
        alertname: MiracleDBPublicationFailing
        exp_alerts:
          - exp_labels: {severity: "critical", publication: "p", state: "failing"}
            exp_annotations: {summary: "Publication p is failing.", runbook: "docs/operate/monitoring.md#miracledbpublicationfailing"}
      - {eval_time: 115m, alertname: MiracleDBPublicationFailing}
  - interval: 1m
    input_series:
      - {series: 'miracledb_subscription_state{subscription="p",state="error"}', values: '1x59 stale'}
      - {series: 'miracledb_subscription_state{subscription="p",state="streaming"}', values: '_x60 1x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBSubscriptionFailing}
      - eval_time: 55m
        alertname: MiracleDBSubscriptionFailing
        exp_alerts:
          - exp_labels: {severity: "critical", subscription: "p", state: "error"}
            exp_annotations: {summary: "Subscription p has an error.", runbook: "docs/operate/monitoring.md#miracledbsubscriptionfailing"}
      - {eval_time: 115m, alertname: MiracleDBSubscriptionFailing}
  - interval: 1m
    input_series:
      - {series: 'up{job="miracledb",instance="db"}', values: '1x5 stale _x53 1x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBMissing}
      - eval_time: 55m
        alertname: MiracleDBMissing
        exp_alerts:
          - exp_labels: {severity: "critical", job: "miracledb"}
            exp_annotations: {summary: "Prometheus has no server to scrape.", runbook: "docs/operate/monitoring.md#miracledbmissing"}
      - {eval_time: 115m, alertname: MiracleDBMissing}
  - interval: 1m
    input_series:
      - {series: 'miracledb_subscription_differing_tables{subscription="p"}', values: '1x59 0x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBTablesDiffer}
      - eval_time: 55m
        alertname: MiracleDBTablesDiffer
        exp_alerts:
          - exp_labels: {severity: "critical", subscription: "p"}
            exp_annotations: {summary: "Tables of subscription p may differ from their source.", runbook: "docs/operate/monitoring.md#miracledbtablesdiffer"}
      - {eval_time: 115m, alertname: MiracleDBTablesDiffer}
  - interval: 1m
    input_series:
      - {series: 'miracledb_subscription_retained_bytes{subscription="p"}', values: '2000000000x59 1000000x59'}
    alert_rule_test:
      - {eval_time: 0m, alertname: MiracleDBSourceRetainsWAL}
      - eval_time: 55m
        alertname: MiracleDBSourceRetainsWAL
        exp_alerts:
          - exp_labels: {severity: "warning", subscription: "p"}
            exp_annotations: {summary: "Subscription p keeps more than 1 GiB of WAL on its source.", runbook: "docs/operate/monitoring.md#miracledbsourceretainswal"}
      - {eval_time: 115m, alertname: MiracleDBSourceRetainsWAL}
