package bind

import (
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

func TestNeedOfSQL(t *testing.T) {
	functions, types := functionLevels, typeLevels
	defer func() { functionLevels, typeLevels = functions, types }()
	functionLevels, typeLevels = map[string]int{"encrypt": log.Level, "@?": log.Level}, map[row.OID]int{row.LSN: log.Level}
	for stored, want := range map[string]Need{
		"lower(s) || 'encrypt(' || pg_lsn": {},
		"encrypt(s::bytea, 'k', 'aes')":    {log.Level, "encrypt()"},
		"d @? '$.a'":                       {log.Level, "the operator @?"},
		"SELECT '{}'::pg_lsn[] FROM t":     {log.Level, "the type pg_lsn"},
	} {
		if got := NeedOfSQL(stored); got != want {
			t.Errorf("%s needs %v, want %v", stored, got, want)
		}
	}
}
