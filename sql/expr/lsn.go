package expr

import (
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
)

// lsnFuncs holds the operators of pg_lsn, and the functions with which monitors measure the lag of a standby (PostgreSQL 9.27.3 and 9.27.4).
var lsnFuncs = append(bytewiseDefs("pg_lsn"), []def{
	{"-(pg_lsn,pg_lsn) numeric", 0, subtractLSNs},
	{"pg_wal_lsn_diff(pg_lsn,pg_lsn) numeric", 0, subtractLSNs},
	{"pg_current_wal_lsn() pg_lsn", volatile, described("pg_current_wal_lsn")},
	{"pg_current_wal_insert_lsn() pg_lsn", volatile, described("pg_current_wal_lsn")},
	{"pg_current_wal_flush_lsn() pg_lsn", volatile, described("pg_current_wal_lsn")},
	{"pg_last_wal_receive_lsn() pg_lsn", volatile, described("pg_last_wal_receive_lsn")},
	{"pg_last_wal_replay_lsn() pg_lsn", volatile, described("pg_last_wal_replay_lsn")},
	{"pg_last_xact_replay_timestamp() timestamptz", volatile, described("pg_last_xact_replay_timestamp")},
}...)

func subtractLSNs(a, b row.Value) (row.Value, error) {
	if a.LSN() < b.LSN() {
		return row.NumericFromString("-" + strconv.FormatUint(b.LSN()-a.LSN(), 10))
	}
	return row.NumericFromString(strconv.FormatUint(a.LSN()-b.LSN(), 10))
}
