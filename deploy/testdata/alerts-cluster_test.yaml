rule_files: [../alerts-cluster.yaml]
evaluation_interval: 30s
tests:
  - name: a failover, a short restart and a read replica of --brokers raise nothing
    interval: 1m
    input_series:
      - {series: 'miracledb_leader{job="db",instance="a"}', values: "1 1 0x58"}
      - {series: 'miracledb_leader{job="db",instance="b"}', values: "0 0 1x58"}
      - {series: 'miracledb_leader{job="replica",instance="r"}', values: "0x60"}
      - {series: 'miracledb_cluster_term{job="db",instance="a"}', values: "2 2 3x58"}
      - {series: 'miracledb_cluster_term{job="db",instance="b"}', values: "2 2 3x58"}
      - {series: 'miracledb_cluster_leader{job="db",instance="b"}', values: "1 1 2x58"}
      - {series: 'miracledb_cluster_elections_total{job="db",instance="b"}', values: "1 1 2x58"}
      - {series: 'miracledb_cluster_members{job="db",instance="b",role="leader"}', values: "1x60"}
      - {series: 'miracledb_cluster_members{job="db",instance="b",role="follower"}', values: "2x60"}
      - {series: 'miracledb_cluster_member_up{job="db",instance="b",member="1"}', values: "1 1 0 1x57"}
      - {series: 'miracledb_cluster_member_lag_seconds{job="db",instance="b",member="1"}', values: "0 0 0 30 0.01x56"}
      - {series: 'miracledb_cluster_member_clock_skew_seconds{job="db",instance="b",member="1"}', values: "-0.2x60"}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h, exp_samples: []}

  - name: a lost majority raises one alert
    interval: 1m
    input_series:
      - {series: 'miracledb_leader{job="db",instance="a"}', values: "1 0x10"}
      - {series: 'miracledb_cluster_term{job="db",instance="a"}', values: "2x11"}
      - {series: 'miracledb_cluster_leader{job="db",instance="a"}', values: "1 0x10"}
      - {series: 'miracledb_cluster_member_up{job="db",instance="a",member="2"}', values: "1 0x10"}
    promql_expr_test:
      - expr: 'count by (alertname, job, severity) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{alertname="MiracleDBClusterNoLeader",job="db",severity="critical"}', value: 1}]

  - name: a member that is cut off is down, and its own view of the others does not count
    interval: 1m
    input_series:
      - {series: 'miracledb_cluster_leader{job="db",instance="a"}', values: "1x20"}
      - {series: 'miracledb_cluster_leader{job="db",instance="c"}', values: "0x20"}
      - {series: 'miracledb_cluster_member_up{job="db",instance="a",member="3"}', values: "0x20"}
      - {series: 'miracledb_cluster_member_up{job="db",instance="c",member="1"}', values: "0x20"}
      - {series: 'miracledb_cluster_member_lag_seconds{job="db",instance="a",member="3"}', values: "0+60x20"}
    promql_expr_test:
      - expr: 'count by (alertname, member) (ALERTS{alertstate="firing"})'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="MiracleDBClusterMemberDown",member="3"}', value: 1}]

  - name: a wiped member leads a cluster of its own
    interval: 1m
    input_series:
      - {series: 'miracledb_leader{job="db",instance="a"}', values: "1x5"}
      - {series: 'miracledb_leader{job="db",instance="b"}', values: "1x5"}
      - {series: 'miracledb_cluster_term{job="db",instance="a"}', values: "7x5"}
      - {series: 'miracledb_cluster_term{job="db",instance="b"}', values: "2x5"}
    alert_rule_test:
      - alertname: MiracleDBClusterTwoLeaders
        eval_time: 2m
        exp_alerts:
          - exp_labels: {job: db, severity: critical}
            exp_annotations:
              summary: "2 nodes of db lead, so they are not one cluster."
              description: "Stop the node that has started on an empty directory without --join, or the old members after a reset."

  - name: two voters and a learner, lag, elections and a slow clock
    interval: 1m
    input_series:
      - {series: 'miracledb_cluster_members{job="db",instance="a",role="leader"}', values: "1x40"}
      - {series: 'miracledb_cluster_members{job="db",instance="a",role="follower"}', values: "1x40"}
      - {series: 'miracledb_cluster_members{job="db",instance="a",role="learner"}', values: "1x40"}
      - {series: 'miracledb_cluster_member_up{job="db",instance="a",member="2"}', values: "1x40"}
      - {series: 'miracledb_cluster_member_lag_seconds{job="db",instance="a",member="2"}', values: "90x40"}
      - {series: 'miracledb_cluster_member_clock_skew_seconds{job="db",instance="a",member="2"}', values: "-3x40"}
      - {series: 'miracledb_cluster_elections_total{job="db",instance="a"}', values: "1+1x40"}
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="MiracleDBClusterTooFewVoters"}', value: 1}
          - {labels: '{alertname="MiracleDBClusterMemberLagging"}', value: 1}
          - {labels: '{alertname="MiracleDBClusterFrequentElections"}', value: 1}
          - {labels: '{alertname="MiracleDBClusterClockSkew"}', value: 1}
    alert_rule_test:
      - alertname: MiracleDBClusterMemberLagging
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: db, member: "2", severity: warning}
            exp_annotations:
              summary: "Member 2 of db is 1m 30s behind."
              description: "It refuses queries and cannot take over quickly. Check its disk, processors and network."
