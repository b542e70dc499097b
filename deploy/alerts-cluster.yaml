# Alert rules for a cluster (docs/operate/cluster.md). Scrape every member, with one job for each cluster.
# Each member reports on all members, so the rules aggregate by job: one fault raises one alert.
groups:
  - name: miracledb-cluster
    rules:
      - alert: MiracleDBClusterNoLeader
        # miracledb_cluster_term leaves out the read replicas of --brokers, which have miracledb_leader too.
        expr: max by (job) (miracledb_leader and miracledb_cluster_term) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.job }} leads, so it accepts no writes."
          description: "Start the members that are down, and check the network between them. `miracledb cluster status` works without a leader."
      - alert: MiracleDBClusterTwoLeaders
        expr: sum by (job) (miracledb_leader and miracledb_cluster_term) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} lead, so they are not one cluster."
          description: "Stop the node that has started on an empty directory without --join, or the old members after a reset."
      - alert: MiracleDBClusterMemberDown
        expr: min by (job, member) (miracledb_cluster_member_up and on (job, instance) miracledb_cluster_leader > 0) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.job }} is not reachable."
          description: "Start it again. If its data is lost, remove it and let it join with an empty directory."
      - alert: MiracleDBClusterTooFewVoters
        expr: max by (job) (sum by (job, instance) (miracledb_cluster_members{role=~"leader|follower"})) < 3
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has fewer than three voters, and stops when one fails."
          description: "Add a node with --join. `miracledb cluster status` says why a learner has no vote."
      - alert: MiracleDBClusterMemberLagging
        expr: max by (job, member) (miracledb_cluster_member_lag_seconds and miracledb_cluster_member_up == 1) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.job }} is {{ $value | humanizeDuration }} behind."
          description: "It refuses queries and cannot take over quickly. Check its disk, processors and network."
      - alert: MiracleDBClusterFrequentElections
        expr: max by (job) (increase(miracledb_cluster_elections_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has had more than five elections in 15 minutes."
          description: "Each disconnects the leader's clients. Look for a slow disk, lost packets or a member that restarts."
      - alert: MiracleDBClusterClockSkew
        expr: max by (job) (abs(miracledb_cluster_member_clock_skew_seconds and miracledb_cluster_member_up == 1)) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.job }} differ by {{ $value | humanizeDuration }}."
          description: "Synchronize them with NTP. `miracledb cluster status` names the member."
