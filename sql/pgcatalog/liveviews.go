package pgcatalog

import (
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// liveViewsColumns defines miracledb_views as columns.txt defines PostgreSQL's relations.
const liveViewsColumns = `9001 pg_catalog.miracledb_views v
 schema name
 name name
 state text
 progress double precision
 backfill_rows bigint
 backfill_total bigint
 lag interval
 class text
 reason text
 rows bigint
 rows_per_second double precision
 state_entries bigint
 state_bytes bigint
 watermark timestamp with time zone
 late_rows bigint
 warning text
 error text
 faults bigint
 state_disk_bytes bigint
 own_lag interval
 cpu_time interval
 cpu_load double precision
 waits_for text
 watermark_warning text
`

// LiveViews is a Session that knows what materialized views are doing, and how far they are behind the log.
type LiveViews interface {
	LiveViews() []version.Status
	// ViewFaults returns the first faults of a view, with all their details. It fails if a shard does not answer.
	ViewFaults(view *catalog.Relation, most int) ([]version.Fault, error)
}

// miracledbViews has a row for each materialized view of the database that the role may read, and for each that is being filled.
func miracledbViews(c *scan) {
	s, ok := c.session.(LiveViews)
	if !ok {
		return
	}
	list := s.LiveViews()
	var all []fields
	byName := map[[2]string]fields{}
	for _, v := range list {
		rel := v.Relation
		if !c.showsView(rel) {
			continue
		}
		name := [2]string{rel.Schema, rel.Name}
		// A view that is being replaced is listed twice. The second entry, its replacement, adds its progress to the row of the first.
		f, serving := byName[name]
		if !serving {
			rows, _ := c.session.Stats(rel.ID)
			f = fields{"schema": text(rel.Schema), "name": text(rel.Name), "state": text("live"), "class": some(v.Class), "reason": some(v.Reason),
				"lag": row.NewInterval(0, 0, v.Lag.Microseconds()), "rows": num(rows), "rows_per_second": row.NewFloat(v.Rate),
				"faults": num(v.Faults), "state_entries": num(v.Entries), "state_bytes": num(v.Memory), "state_disk_bytes": num(v.Disk),
				"own_lag": row.NewInterval(0, 0, v.OwnLag.Microseconds()), "cpu_time": row.NewInterval(0, 0, v.CPU.Microseconds()), "cpu_load": row.NewFloat(v.Load),
				"warning": some(strings.Join(v.Unbounded, "\n"))}
			all, byName[name] = append(all, f), f
		}
		if v.WaitsFor != nil && c.showsView(v.WaitsFor) {
			f["waits_for"] = text(v.WaitsFor.Name)
		}
		f["backfill_rows"], f["backfill_total"], f["progress"] = num(v.Read), num(v.Total), row.NewFloat(1)
		if v.Closing {
			f["watermark"], f["late_rows"] = row.NewTimestamp(v.Watermark), num(v.Late)
		}
		var findings []string
		for _, w := range v.Lateness {
			findings = append(findings, w.Text+". "+w.Hint)
		}
		if len(findings) > 0 {
			f["watermark_warning"] = text(strings.Join(findings, "\n"))
		}
		if v.Backfilling {
			f["progress"] = row.NewFloat(min(1, float64(v.Read)/float64(max(1, v.Total))))
		}
		if v.Unavailable != nil { // The counts would lack the other shards.
			f["faults"], f["late_rows"] = row.Null, row.Null
		}
		switch {
		case v.Broken != nil:
			f["state"], f["error"], f["lag"] = text("stopped"), text(v.Broken.Error()), row.Null
		case v.Failure != nil:
			f["state"], f["error"] = text("failing"), text(v.Failure.Cause(c.readsAll()))
		case v.Unavailable != nil:
			f["state"], f["error"], f["lag"] = text("unavailable"), text(v.Unavailable.Error()), row.Null
		case serving:
			f["state"] = text("replacing")
		case v.Backfilling:
			f["state"], f["lag"] = text("backfilling"), row.Null
		}
	}
	for _, f := range all {
		c.add(f)
	}
}
