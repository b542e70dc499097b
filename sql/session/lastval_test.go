package session_test

import (
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestLastvalNeedsAPrivilege(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE SEQUENCE q", "CREATE ROLE ann", "SELECT nextval('q')")
	nodetest.Refused(t, c, "SET LOCAL ROLE ann; SELECT lastval()", "42501")
	nodetest.Expect(t, c, "GRANT SELECT ON q TO ann; SET ROLE ann; SELECT lastval()", "1")
}
