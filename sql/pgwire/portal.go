package pgwire

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
)

// portal is a prepared statement with its arguments, as Bind creates it. It lasts until its transaction ends, or until the transaction rolls back
// to a savepoint that was set before the portal's first Execute.
type portal struct {
	st      *statement
	args    []row.Value
	formats []int16
	result  sql.Result // nil until Execute
	batch   []row.Row  // rows that were read from result and are not sent yet
	done    bool
	resumed bool // an earlier Execute has stopped at its row limit
	// savepoints counts the open savepoints that were set before the portal.
	savepoints int
}

func (c *conn) closePortals() {
	for name, p := range c.portals {
		c.dropPortal(name, p)
	}
}

func (c *conn) dropPortal(name string, p *portal) {
	if p.result != nil {
		_ = p.result.Close()
	}
	delete(c.portals, name)
}

// dropEndedPortals is called after each statement with its command tag. After COMMIT or ROLLBACK, it drops the portals whose transaction or
// savepoint has ended. After those commands and RELEASE, it lowers the remaining portals' counts of savepoints. The parameter own is the portal
// that ran the statement, which is kept, or nil.
func (c *conn) dropEndedPortals(tag string, own *portal) {
	if tag != "COMMIT" && tag != "ROLLBACK" && tag != "RELEASE" {
		return
	}
	// left is 0 once the transaction has ended, so all portals go. ROLLBACK TO keeps its savepoint, and drops the portals created after it.
	left := c.session.Savepoints()
	for name, p := range c.portals {
		if p != own && tag != "RELEASE" && p.savepoints >= left {
			c.dropPortal(name, p)
		}
		p.savepoints = min(p.savepoints, left)
	}
}
