package session_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestACtidOfTwoRowsIsRefused(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (id bigint PRIMARY KEY, v text)", "INSERT INTO t VALUES (23540740000004, 'a'), (1800000000000000001, 'b')")
	place := nodetest.Text(t, c, "SELECT ctid FROM t WHERE v = 'a'")
	nodetest.Refused(t, c, "SELECT ctid FROM t WHERE v = 'b'", "0A000")
	for _, statement := range []string{
		"DELETE FROM t WHERE ctid = '" + place + "'",
		"DELETE FROM t WHERE ctid NOT IN (SELECT DISTINCT ON (v) ctid FROM t)",
		"SELECT count(DISTINCT ctid) FROM t",
	} {
		nodetest.Refused(t, s.Connect(t), statement, "0A000")
	}
	nodetest.Expect(t, c, "SELECT v FROM t WHERE ctid = '"+place+"'", "a")
}
