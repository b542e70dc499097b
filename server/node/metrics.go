package node

import (
	"context"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/connectors/fault"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// sqlMeter implements session.Meter. It belongs to the node, so its counts continue when the node's role changes.
type sqlMeter struct {
	statements, commits prometheus.Histogram
	errors              *prometheus.CounterVec
}

func newSQLMeter(r *prometheus.Registry) *sqlMeter {
	buckets := []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60}
	m := &sqlMeter{
		statements: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "miracledb_sql_statement_duration_seconds", Buckets: buckets,
			Help: "Time from the start of a statement until its last row was fetched."}),
		commits: prometheus.NewHistogram(prometheus.HistogramOpts{Name: "miracledb_sql_autocommit_duration_seconds", Buckets: buckets,
			Help: "Time of the commit that follows statements outside a transaction block."}),
		errors: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "miracledb_sql_errors_total",
			Help: "Errors of SQL statements, by the first two characters of their SQLSTATE."}, []string{"class"})}
	for _, class := range []string{"53", "58", "XX"} { // Alerts on resource, system and internal errors need a series before the first.
		m.errors.WithLabelValues(class)
	}
	r.MustRegister(m.statements, m.commits, m.errors)
	return m
}

func (m *sqlMeter) Ran(d time.Duration)       { m.statements.Observe(d.Seconds()) }
func (m *sqlMeter) Committed(d time.Duration) { m.commits.Observe(d.Seconds()) }
func (m *sqlMeter) Failed(err error)          { m.errors.WithLabelValues((fault.Of(err).Code + "XX")[:2]).Inc() }

// resourceCollector is the prometheus.Collector of disk, memory, backups, certificates and the views' lag.
type resourceCollector struct{ n *Node }

var (
	diskSizeMetric     = prometheus.NewDesc("miracledb_disk_size_bytes", "Size of the data directory's volume.", nil, nil)
	diskFreeMetric     = prometheus.NewDesc("miracledb_disk_free_bytes", "Free space on the data directory's volume.", nil, nil)
	diskFullMetric     = prometheus.NewDesc("miracledb_disk_full", "1 while writes are refused for lack of space.", nil, nil)
	damagedMetric      = prometheus.NewDesc("miracledb_damaged", "Stores and partitions in which damage was found.", nil, nil)
	budgetMetric       = prometheus.NewDesc("miracledb_memory_budget_bytes", "The value of --memory.", nil, nil)
	engineMemoryMetric = prometheus.NewDesc("miracledb_engine_resident_memory_bytes", "Resident memory of the analytical engine's process.", nil, nil)
	poolUsedMetric     = prometheus.NewDesc("miracledb_memory_pool_used_bytes", "Memory that views, or queries and transactions, hold.", []string{"pool"}, nil)
	poolLimitMetric    = prometheus.NewDesc("miracledb_memory_pool_limit_bytes", "Memory limit of the pool; for views, the limit of their state.", []string{"pool"}, nil)
	lagMetric          = prometheus.NewDesc("miracledb_views_lag_seconds", "Age of the oldest append that the views have not followed.", nil, nil)
	backupMetric       = prometheus.NewDesc("miracledb_backup_last_success_timestamp_seconds", "When this node last made a backup; 0: never.", nil, nil)
	certificateMetric  = prometheus.NewDesc("miracledb_certificate_expiry_timestamp_seconds", "When a certificate in use expires.", []string{"certificate"}, nil)
	maxSessionsMetric  = prometheus.NewDesc("miracledb_sessions_limit", "How many SQL sessions may be open.", nil, nil)
)

// Describe sends no descriptors, so Prometheus treats the collector as unchecked, and accepts whichever metrics Collect sends.
func (resourceCollector) Describe(chan<- *prometheus.Desc) {}

func (r resourceCollector) Collect(to chan<- prometheus.Metric) {
	n := r.n
	gauge := func(d *prometheus.Desc, value int64, labels ...string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}
	var h httpapi.Health
	n.healthOfDisk(&h)
	if h.Disk.Total > 0 {
		gauge(diskSizeMetric, h.Disk.Total)
		gauge(diskFreeMetric, h.Disk.Free)
	}
	var full, backedUp int64
	if n.disk.isFull() {
		full = 1
	}
	gauge(diskFullMetric, full)
	gauge(damagedMetric, int64(len(n.disk.listDamage())+len(n.parts.Files.Damages())))
	gauge(budgetMetric, int64(n.budget.Total))
	if n.Engine != nil {
		gauge(engineMemoryMetric, residentMemory(n.Engine.PID()))
	}
	gauge(poolUsedMetric, int64(n.budget.Views.Used()), "views")
	gauge(poolLimitMetric, int64(n.budget.Views.MaxState()), "views")
	gauge(poolUsedMetric, int64(n.budget.Statements.Used()), "statements")
	gauge(poolLimitMetric, int64(n.budget.Statements.Size), "statements")
	gauge(maxSessionsMetric, int64(maxSessions()))
	if st, err := n.dir.FS.Stat(n.dir.Join(datadir.LastBackupName)); err == nil {
		backedUp = st.ModTime().Unix() // the backup's own time is that of the last append, which is old on an idle server
	}
	gauge(backupMetric, backedUp)
	n.collectArchive(to)
	for _, c := range n.certificates {
		gauge(certificateMetric, c.files.Expires().Unix(), c.flag)
	}
	to <- prometheus.MustNewConstMetric(lagMetric, prometheus.GaugeValue, n.viewsLag().Seconds())
}

func (n *Node) viewsLag() time.Duration {
	at := n.Runner.Complete()
	if !at.Less(n.Log.End()) {
		return 0
	}
	if at == (log.Position{}) { // the views are recovering
		return time.Since(n.started)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return max(0, time.Since(httpapi.FreshnessOf(ctx, n.Log, at).FreshAt))
}

// residentMemory returns the resident memory of a process on Linux, or 0 if it is not known.
func residentMemory(pid int) int64 {
	b, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm")
	fields := strings.Fields(string(b))
	if len(fields) < 2 {
		return 0
	}
	pages, _ := strconv.ParseInt(fields[1], 10, 64)
	return pages * int64(os.Getpagesize())
}

// relationLabel is SCHEMA.NAME. A schema with a dot or a quote is quoted, so that no two relations have one label.
func relationLabel(rel *catalog.Relation) string {
	if strings.ContainsAny(rel.Schema, `."`) {
		return sql.Quote(rel.Schema) + "." + rel.Name
	}
	return rel.Schema + "." + rel.Name
}
