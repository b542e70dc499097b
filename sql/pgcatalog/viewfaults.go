package pgcatalog

import (
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// viewFaultsColumns defines miracledb_view_faults.
const viewFaultsColumns = `9020 pg_catalog.miracledb_view_faults v
 schema name
 name name
 sqlstate text
 error text
 relation name
 key text
 rows bigint
`

// listedFaults is how many faults of one view miracledb_view_faults has.
const listedFaults = 1000

// miracledbViewFaults has the first faults of each materialized view that the role may read.
func miracledbViewFaults(c *scan) {
	s, ok := c.session.(LiveViews)
	if !ok {
		return
	}
	for _, rel := range c.snapshot.Relations() {
		if rel.Kind != catalog.MaterializedView || !c.showsView(rel) {
			continue
		}
		faults, err := s.ViewFaults(rel, listedFaults)
		if err != nil {
			c.err = err
			return
		}
		for _, fault := range faults {
			fault, _ = fault.Disclosed(c.snapshot, rel, c.readsAll())
			f := fields{"schema": text(rel.Schema), "name": text(rel.Name), "sqlstate": text(fault.State), "error": text(fault.Message),
				"key": some(fault.Row), "rows": num(fault.Count)}
			if of, ok := c.snapshot.ByID(fault.Relation); ok {
				f["relation"] = text(of.Name)
			}
			c.add(f)
		}
	}
}

// showsView reports whether a view, or a relation that it reads, is in the session's database, and the role may read it.
func (c *scan) showsView(rel *catalog.Relation) bool {
	who := c.session.Subject()
	if rel.Database != c.snapshot.Within() || who.Reaches(c.snapshot, rel) != nil {
		return false
	}
	return who.HeldOn(rel, &rel.Access, catalog.Select) != 0
}

func (c *scan) readsAll() version.ReadsAll { return c.session.Subject().ReadsAll(c.snapshot) }
