package node

import (
	"context"
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// faultAlarms returns an error for a view that cannot be read because of faults, and a warning for one that has set rows aside.
func faultAlarms(at *version.Version, rel *catalog.Relation, v httpapi.Viewer) []httpapi.Alarm {
	if reason := v.Failure(at, rel); reason != "" {
		return []httpapi.Alarm{{Severity: "error", Message: fmt.Sprintf("view %q has an error: %s", rel.Name, reason),
			Hint: "Correct the rows that miracledb_view_faults lists; the view then resumes by itself."}}
	}
	if n, _ := at.Views.Count(version.FaultsOf(rel.ID)); n > 0 {
		return []httpapi.Alarm{{Severity: "warning", Message: fmt.Sprintf("view %q has set failing rows aside", rel.Name), Hint: "miracledb_view_faults lists them."}}
	}
	return nil
}

// viewFaults is the prometheus.Collector of the views' faults.
type viewFaults struct{ n *Node }

var (
	faultsMetric = prometheus.NewDesc("miracledb_view_faults", "Rows on which a materialized view's query or indexes fail.",
		[]string{"database", "relation"}, nil)
	failingMetric = prometheus.NewDesc("miracledb_view_failing", "1 while a materialized view cannot be read, because of faults or because it has stopped.",
		[]string{"database", "relation"}, nil)
	stoppedMetric = prometheus.NewDesc("miracledb_view_stopped", "1 once a materialized view has stopped, until it is replaced.", []string{"database", "relation"}, nil)
)

func (viewFaults) Describe(to chan<- *prometheus.Desc) {
	to <- faultsMetric
	to <- failingMetric
	to <- stoppedMetric
}

// metricsPatience is how long a scrape waits for the first version during recovery.
const metricsPatience = 10 * time.Millisecond

func (c viewFaults) Collect(to chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), metricsPatience)
	defer cancel()
	held, err := c.n.Versions.Acquire(ctx, log.Position{})
	if err != nil {
		return
	}
	defer func() { _ = held.Release() }()
	v := held.Value
	for _, rel := range v.Catalog.Relations() {
		database, ok := v.Catalog.DatabaseByID(auth.DatabaseOf(rel))
		if !ok || rel.Kind != catalog.MaterializedView {
			continue
		}
		count, _ := v.Views.Count(version.FaultsOf(rel.ID))
		failing, stopped := 0.0, 0.0
		if v.Broken[rel.ID] != nil {
			stopped = 1
		}
		to <- prometheus.MustNewConstMetric(stoppedMetric, prometheus.GaugeValue, stopped, database.Name, relationLabel(rel))
		if stopped == 1 || v.Failure(rel) != nil {
			failing = 1
		}
		to <- prometheus.MustNewConstMetric(faultsMetric, prometheus.GaugeValue, float64(count), database.Name, relationLabel(rel))
		to <- prometheus.MustNewConstMetric(failingMetric, prometheus.GaugeValue, failing, database.Name, relationLabel(rel))
	}
}
