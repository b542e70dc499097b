package schemachange_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestStatementsOfOtherDatabasesGetAHint(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	for statement, want := range map[string]string{
		"CREATE STREAM s (id int)":               "append_only",
		"SELECT 'ä'; create or replace source s": "CREATE SUBSCRIPTION",
		"CREATE SINK s FROM t":                   "CREATE PUBLICATION",
		"SHOW TABLES":                            "information_schema.tables",
		"DROP STREAM s":                          "",
	} {
		_, err := c.Exec(t.Context(), statement)
		if e, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.Contains(e.Hint, want) || want == "" && e.Hint != "" {
			t.Errorf("%s: %#v", statement, err)
		}
	}
}
