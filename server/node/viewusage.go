package node

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/version"
)

var (
	viewCPUMetric = prometheus.NewDesc("miracledb_view_cpu_seconds_total", "CPU time that a materialized view has taken since its circuit was opened.",
		[]string{"database", "relation"}, nil)
	viewLagMetric = prometheus.NewDesc("miracledb_view_own_lag_seconds", "How long a step of a materialized view takes.",
		[]string{"database", "relation"}, nil)
	viewBehindMetric = prometheus.NewDesc("miracledb_view_lag_seconds", "Age of the oldest change that a materialized view has yet to take.",
		[]string{"database", "relation"}, nil)
	operatorCPUMetric = prometheus.NewDesc("miracledb_view_operator_cpu_seconds_total", "CPU time of one operator of a materialized view, by its number in EXPLAIN.",
		[]string{"database", "relation", "operator"}, nil)
	operatorLagMetric = prometheus.NewDesc("miracledb_view_operator_own_lag_seconds", "One operator's part of the own lag of its materialized view.",
		[]string{"database", "relation", "operator"}, nil)
)

// viewUsage is the prometheus.Collector of the time that views and their operators take.
type viewUsage struct{ n *Node }

func (viewUsage) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{viewCPUMetric, viewLagMetric, viewBehindMetric, operatorCPUMetric, operatorLagMetric} {
		to <- d
	}
}

func (c viewUsage) Collect(to chan<- prometheus.Metric) {
	if c.n.Runner.Published() == (log.Position{}) { // the node is recovering
		return
	}
	snap, seen := c.n.Catalog.Current(), map[[2]string]bool{} // a view that is being replaced has two entries
	for _, s := range c.n.Runner.Status() {
		database, ok := snap.DatabaseByID(auth.DatabaseOf(s.Relation))
		if !ok {
			continue
		}
		if labels := [2]string{database.Name, relationLabel(s.Relation)}; !seen[labels] && !s.Backfilling {
			seen[labels] = true
			collectViewUsage(to, &s, labels[0], labels[1])
		}
	}
}

func collectViewUsage(to chan<- prometheus.Metric, s *version.Status, database, relation string) {
	to <- prometheus.MustNewConstMetric(viewCPUMetric, prometheus.CounterValue, s.CPU.Seconds(), database, relation)
	to <- prometheus.MustNewConstMetric(viewLagMetric, prometheus.GaugeValue, s.OwnLag.Seconds(), database, relation)
	to <- prometheus.MustNewConstMetric(viewBehindMetric, prometheus.GaugeValue, s.Lag.Seconds(), database, relation)
	for _, o := range s.Operators {
		to <- prometheus.MustNewConstMetric(operatorCPUMetric, prometheus.CounterValue, o.CPU.Seconds(), database, relation, strconv.Itoa(o.Number))
		to <- prometheus.MustNewConstMetric(operatorLagMetric, prometheus.GaugeValue, o.OwnLag.Seconds(), database, relation, strconv.Itoa(o.Number))
	}
}
