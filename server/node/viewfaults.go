package node

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// faultAlarms returns an error for a view that cannot be read because its query fails on some rows (faults), and a warning for a view that
// has skipped failing rows.
func faultAlarms(at *version.Version, rel *catalog.Relation, v httpapi.Viewer) []httpapi.Alarm {
	if reason := v.Failure(at, rel); reason != "" {
		return []httpapi.Alarm{{Severity: "error", Message: fmt.Sprintf("view %q has an error: %s", rel.Name, reason),
			Hint: "Correct the rows that miracledb_view_faults lists; the view then resumes by itself."}}
	}
	if n, _ := at.View(rel.ID).Rows().Count(version.FaultsOf(rel.ID)); n > 0 {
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

func (c viewFaults) Collect(to chan<- prometheus.Metric) {
	snap := c.n.Catalog.Current()
	for _, rel := range snap.Relations() {
		if database, ok := snap.DatabaseByID(auth.DatabaseOf(rel)); ok && rel.Kind == catalog.MaterializedView {
			version.Inspect(c.n.Versions, rel, func(v *version.Version) { collectFaults(to, v, rel, database.Name) })
		}
	}
}

func collectFaults(to chan<- prometheus.Metric, v *version.Version, rel *catalog.Relation, database string) {
	view := v.View(rel.ID)
	count, _ := view.Rows().Count(version.FaultsOf(rel.ID))
	failing, stopped := 0.0, 0.0
	if view.Broken != nil {
		stopped = 1
	}
	if stopped == 1 || v.Failure(rel) != nil {
		failing = 1
	}
	to <- prometheus.MustNewConstMetric(stoppedMetric, prometheus.GaugeValue, stopped, database, relationLabel(rel))
	to <- prometheus.MustNewConstMetric(faultsMetric, prometheus.GaugeValue, float64(count), database, relationLabel(rel))
	to <- prometheus.MustNewConstMetric(failingMetric, prometheus.GaugeValue, failing, database, relationLabel(rel))
}
