package node

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// registerHolders registers publications, slots and shards in n.holders, the list of everything that still needs old data. It also makes the
// column store keep the expired rows that any holder needs.
func (n *Node) registerHolders() {
	n.Publisher.RegisterHolds(&n.holders)
	n.slots.RegisterHolds(&n.holders)
	n.holders.Register("shards", views.ExpiringRows, n.listUncopiedParts)
	n.Columnar.Hold(func(id delta.RelationID) (log.Position, bool) { return n.holders.Floor(views.ExpiringRows, id) })
}

// listUncopiedParts returns, for each internal view that a shard computes (a part of a user's view), the Position up to which its rows have
// been copied to the table of partial results. Later rows must not expire before they are copied. The id 0 asks for all parts.
func (n *Node) listUncopiedParts(id delta.RelationID) (holds []views.HistoryHold) {
	snap := n.Catalog.Current()
	var candidates []*catalog.Relation
	if id == 0 {
		candidates = snap.WithInternal()
	} else if rel, ok := snap.ByID(id); ok {
		candidates = append(candidates, rel)
	}
	for _, part := range candidates {
		if part.PartOf != 0 {
			p, _ := version.ProgressOf(snap, n.Tables, part) // after an error p is zero, so nothing expires
			holds = append(holds, views.HistoryHold{Relation: part.ID, After: p.Copied})
		}
	}
	return holds
}

// historyHolds lists who keeps old data from being removed, and from which Position. The log itself stores the holds of backups, because
// they outlive the process.
func (n *Node) historyHolds() (list []pgcatalog.HistoryHold) {
	holds := n.holders.Find("", 0) // all kinds of history, of all relations
	if backups, ok := n.Log.(log.Holder); ok {
		for _, h := range backups.Holds() {
			holds = append(holds, views.HistoryHold{Holder: "backups", Name: h.Repo, Keeps: views.LogRecords, After: h.After})
		}
	}
	snap := n.Catalog.Current()
	for _, h := range holds {
		one := pgcatalog.HistoryHold{Holder: h.Holder, Name: h.Name, Keeps: string(h.Keeps), Position: h.After.String()}
		one.Relation, _ = snap.ByID(h.Relation)
		one.Since, _ = log.TimeAfter(n.Log, h.After)
		list = append(list, one)
	}
	return list
}
