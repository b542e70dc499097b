package pgcatalog

import (
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// statisticsColumns defines the views of the extension pg_stat_statements in the form of columns.txt.
const statisticsColumns = `9080 pg_catalog.pg_stat_statements v
 userid oid
 dbid oid
 toplevel boolean
 queryid bigint
 query text
 plans bigint
 total_plan_time double precision
 min_plan_time double precision
 max_plan_time double precision
 mean_plan_time double precision
 stddev_plan_time double precision
 calls bigint
 total_exec_time double precision
 min_exec_time double precision
 max_exec_time double precision
 mean_exec_time double precision
 stddev_exec_time double precision
 rows bigint
 shared_blks_hit bigint
 shared_blks_read bigint
 shared_blks_dirtied bigint
 shared_blks_written bigint
 local_blks_hit bigint
 local_blks_read bigint
 local_blks_dirtied bigint
 local_blks_written bigint
 temp_blks_read bigint
 temp_blks_written bigint
 blk_read_time double precision
 blk_write_time double precision
 temp_blk_read_time double precision
 temp_blk_write_time double precision
 wal_records bigint
 wal_fpi bigint
 wal_bytes bigint
9090 pg_catalog.pg_stat_statements_info v
 dealloc bigint
 stats_reset timestamp with time zone
`

// Monitor is a Session that knows the statements and locks of the whole server.
type Monitor interface {
	Statistics() Statistics
	Locks() []Lock
}

// Statistics are those of all statements since Reset. Evictions counts how often rare ones were removed.
type Statistics struct {
	Statements []StatementStatistics
	Evictions  int64
	Reset      time.Time
}

// StatementKey identifies a row of pg_stat_statements.
type StatementKey struct {
	Role     uint32
	Database delta.RelationID
	QueryID  int64
}

// StatementStatistics is a row of pg_stat_statements. Times are in milliseconds.
type StatementStatistics struct {
	StatementKey
	Query                      string
	Calls, Rows                int64
	Total, Min, Max, Deviation float64
}

// Lock is a row of pg_locks.
type Lock struct {
	PID        int32
	Type, Mode string
	// Database and Relation are 0 where the type has none, and so is Transaction.
	Database, Relation delta.RelationID
	Transaction        uint64
	// Key is that of an advisory lock. KeyForm is 1 for a bigint, 2 for two integers, and 0 for other types.
	Key     int64
	KeyForm int
	// WaitStart is zero if the lock is granted.
	WaitStart time.Time
}

// zeroCounters sets the columns that count what does not exist here to 0, so that monitoring queries can add them up.
func (c *scan) zeroCounters(f fields) fields {
	for _, col := range c.rel.Columns {
		if _, given := f[col.Name]; !given && (col.Type.OID == row.Int8 || col.Type.OID == row.Float8) {
			f[col.Name] = zeroOf(col.Type)
		}
	}
	return f
}

func pgStatStatements(c *scan) {
	m, ok := c.session.(Monitor)
	if !ok {
		return
	}
	for _, s := range m.Statistics().Statements {
		f := fields{"userid": num(s.Role), "dbid": num(s.Database), "toplevel": boolean(true), "queryid": num(s.QueryID), "query": text(s.Query),
			"calls": num(s.Calls), "rows": num(s.Rows), "total_exec_time": row.NewFloat(s.Total), "min_exec_time": row.NewFloat(s.Min),
			"max_exec_time": row.NewFloat(s.Max), "mean_exec_time": row.NewFloat(s.Total / float64(s.Calls)), "stddev_exec_time": row.NewFloat(s.Deviation)}
		if !c.who().SeesStatistics(c.roles().ByOID(s.Role)) {
			f["queryid"], f["query"] = row.Null, text("<insufficient privilege>")
		}
		c.add(c.zeroCounters(f))
	}
}

func pgStatStatementsInfo(c *scan) {
	if m, ok := c.session.(Monitor); ok {
		s := m.Statistics()
		c.add(fields{"dealloc": num(s.Evictions), "stats_reset": instant(s.Reset)})
	}
}

func pgLocks(c *scan) {
	m, ok := c.session.(Monitor)
	if !ok {
		return
	}
	for _, l := range m.Locks() {
		f := fields{"locktype": text(l.Type), "mode": text(l.Mode), "granted": boolean(l.WaitStart.IsZero()), "fastpath": boolean(false), "waitstart": instant(l.WaitStart)}
		for name, n := range map[string]int64{"pid": int64(l.PID), "database": int64(l.Database), "relation": int64(c.oidOf(l.Relation)), "transactionid": int64(uint32(l.Transaction))} {
			if n != 0 {
				f[name] = num(n)
			}
		}
		if l.KeyForm != 0 {
			f["classid"], f["objid"], f["objsubid"] = num(uint32(l.Key>>32)), num(uint32(l.Key)), num(l.KeyForm)
		}
		c.add(f)
	}
}
