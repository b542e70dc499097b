package pgcatalog

import (
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// historyHoldsColumns defines miracledb_history_holds in the form of columns.txt.
const historyHoldsColumns = `9070 pg_catalog.miracledb_history_holds v
 holder text
 name text
 keeps text
 schema name
 relation text
 position text
 since timestamp with time zone
`

// HistoryHold is a row of miracledb_history_holds: a holder that keeps the server from removing the history after a Position.
type HistoryHold struct {
	Holder, Name, Keeps, Position string
	// Relation is nil for all relations. Since is the commit time of the oldest append that is held, or zero.
	Relation *catalog.Relation
	Since    time.Time
}

// HistoryHolds is a Session that knows who still needs history.
type HistoryHolds interface {
	// HistoryHolds returns nothing unless the role may see the status of the whole server.
	HistoryHolds() []HistoryHold
}

func miracledbHistoryHolds(c *scan) {
	s, ok := c.session.(HistoryHolds)
	if !ok {
		return
	}
	for _, h := range s.HistoryHolds() {
		f := fields{"holder": text(h.Holder), "name": some(h.Name), "keeps": text(h.Keeps), "position": text(h.Position),
			"schema": row.Null, "relation": row.Null, "since": row.Null}
		if h.Relation != nil {
			f["schema"], f["relation"] = text(h.Relation.Schema), text(h.Relation.Name)
		}
		if !h.Since.IsZero() {
			f["since"] = row.NewTimestamp(h.Since.UnixMicro())
		}
		c.add(f)
	}
}
