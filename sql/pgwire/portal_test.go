package pgwire_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func (c *client) query(text string) []string {
	c.send(&pgproto3.Query{String: text})
	return c.until()
}

// suspend opens a portal of the numbers from 1 to 9, and reads the first.
func (c *client) suspend(portal string) {
	c.send(&pgproto3.Parse{Query: "SELECT generate_series(1, 9)"}, &pgproto3.Bind{DestinationPortal: portal})
	c.fetch(portal, "ParseComplete", "BindComplete", "Row 1", "PortalSuspended", "Ready T")
}

func (c *client) fetch(portal string, want ...string) {
	c.t.Helper()
	c.send(&pgproto3.Execute{Portal: portal, MaxRows: 1}, &pgproto3.Sync{})
	c.want(want...)
}

func TestPortalLastsAsLongAsItsTransaction(t *testing.T) {
	c := start(t, nodetest.Start(t))
	c.query("BEGIN")
	c.suspend("outer")
	c.query("SAVEPOINT a")
	c.suspend("released")
	c.query("RELEASE a; SAVEPOINT b")
	c.suspend("inner")
	c.fetch("outer", "Row 2", "PortalSuspended", "Ready T")
	c.query("SELECT 1 / 0")
	c.fetch("outer", "Error 25P02 0", "Ready E")
	c.query("ROLLBACK TO b")
	c.fetch("outer", "Row 3", "PortalSuspended", "Ready T")
	c.fetch("released", "Row 2", "PortalSuspended", "Ready T")
	c.fetch("inner", "Error 34000 0", "Ready E")
	c.query("ROLLBACK TO b; COMMIT AND CHAIN")
	c.fetch("outer", "Error 34000 0", "Ready E")
}

func TestErrorOfTheProtocolFailsTheTransaction(t *testing.T) {
	s := nodetest.Start(t)
	c, other := start(t, s), s.Connect(t)
	nodetest.Exec(t, other, "CREATE TABLE t (id int)")
	c.send(&pgproto3.Parse{Name: "insert", Query: "INSERT INTO t VALUES ($1)"}, &pgproto3.Sync{})
	c.until()
	insert := func(value string) *pgproto3.Bind {
		return &pgproto3.Bind{PreparedStatement: "insert", Parameters: [][]byte{[]byte(value)}}
	}
	for _, wrong := range []pgproto3.FrontendMessage{insert("x"), &pgproto3.Bind{PreparedStatement: "missing"}, &pgproto3.Execute{Portal: "missing"},
		&pgproto3.Parse{Query: "SELECT 1; SELECT 2"}, &pgproto3.Parse{Name: "insert", Query: "SELECT 1"}} {
		for begin, status := range map[string]string{"": "Ready I", "BEGIN": "Ready E"} {
			c.query(begin)
			c.send(insert("1"), &pgproto3.Execute{}, wrong, &pgproto3.Sync{})
			if got := c.until(); got[len(got)-1] != status {
				t.Errorf("%+v: %q, want %s", wrong, got, status)
			}
			c.query("COMMIT")
		}
	}
	c.query("INSERT INTO t VALUES (1); SELECT $1::int")
	nodetest.Expect(t, other, "SELECT count(*) FROM t", "0")
}

// pipeline sends statements with one Sync, and returns the rows and errors.
func (c *client) pipeline(statements ...string) string {
	for _, text := range statements {
		c.send(&pgproto3.Parse{Query: text}, &pgproto3.Bind{}, &pgproto3.Execute{})
	}
	c.send(&pgproto3.Sync{})
	isOther := func(line string) bool { return !strings.HasPrefix(line, "Row") && !strings.HasPrefix(line, "Error") }
	return strings.Join(slices.DeleteFunc(c.until(), isOther), ", ")
}

func TestSettingsBelongToTheImplicitTransaction(t *testing.T) {
	c := start(t, nodetest.Start(t))
	c.query("CREATE TABLE t (id int); CREATE ROLE reader")
	const insert, tenant = "INSERT INTO t VALUES (1)", "SELECT current_setting('app.tenant', true)"
	for _, each := range []struct {
		statements []string
		want       string
	}{
		{[]string{"SET TRANSACTION READ ONLY", insert}, "Error 25006 0"},
		{[]string{"SET transaction_read_only = on", insert}, "Error 25006 0"},
		{[]string{"SET LOCAL ROLE reader", insert}, "Error 42501 0"},
		{[]string{"SELECT set_config('role', 'reader', true)", insert}, "Row reader, Error 42501 0"},
		{[]string{"SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", "SHOW transaction_isolation"}, "Row serializable"},
		{[]string{"SHOW transaction_isolation"}, "Row read committed"},
		{[]string{"SELECT set_config('app.tenant', 'a', true), current_setting('app.tenant')", tenant}, "Row a|a, Row a"},
		{[]string{tenant}, "Row "},
		{[]string{"SET TRANSACTION READ ONLY"}, ""},
		{[]string{insert, "SELECT count(*) FROM t"}, "Row 1"},
		{[]string{"SELECT 1", "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"}, "Row 1, Error 25001 0"},
		{[]string{insert, "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"}, "Error 25001 0"},
		{[]string{"SELECT 1", "COMMIT", "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"}, "Row 1"},
		{[]string{"SET ROLE reader", "SELECT 1 / 0"}, "Error 22012 0"},
		{[]string{"SELECT current_user"}, "Row miracledb"},
		{[]string{"SET ROLE reader", "SELECT 1"}, "Row 1"},
		{[]string{"SELECT current_user"}, "Row reader"},
	} {
		if got := c.pipeline(each.statements...); got != each.want {
			t.Errorf("%q: %s, want %s", each.statements, got, each.want)
		}
	}
}

// A second tag would claim a write that has not happened.
func TestFinishedWriteCannotBeRunAgain(t *testing.T) {
	c := start(t, nodetest.Start(t))
	c.query("CREATE TABLE t (id int)")
	c.send(&pgproto3.Parse{Query: "INSERT INTO t VALUES (1)"}, &pgproto3.Bind{}, &pgproto3.Execute{}, &pgproto3.Execute{}, &pgproto3.Sync{})
	c.want("ParseComplete", "BindComplete", "Complete INSERT 0 1", "Error 55000 0", "Ready I")
}
