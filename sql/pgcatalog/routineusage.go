package pgcatalog

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// The views of information_schema that list what routines depend on. They show the used objects that the role owns.

func specificName(r *catalog.Routine) row.Value { return text(r.Name + "_" + decimal(r.ID)) }

func (c *scan) usageOf(r *catalog.Routine) fields {
	return fields{"specific_catalog": c.here(), "specific_schema": text(r.Schema), "specific_name": specificName(r),
		"routine_catalog": c.here(), "routine_schema": text(r.Schema), "routine_name": text(r.Name)}
}

func isRoutineRoutineUsage(c *scan) {
	for _, r := range c.snapshot.Routines() {
		for _, id := range slices.Compact(slices.Sorted(slices.Values(r.Needs()))) {
			if used := c.snapshot.Routine(id); used != nil && r.Kind != catalog.Aggregate && c.session.Subject().Owns(&used.Access) {
				f := c.usageOf(r)
				f["routine_schema"], f["routine_name"] = text(used.Schema), specificName(used)
				c.add(f)
			}
		}
	}
}

// isRoutineUsage lists the used relations of a kind, which is table or sequence, or else their used columns.
func isRoutineUsage(kind string, columns bool) func(*scan) {
	return func(c *scan) {
		for _, r := range c.snapshot.Routines() {
			for _, rel := range c.snapshot.RelationsUsedBy(r) {
				if (rel.Kind == catalog.Sequence) != (kind == "sequence") || !c.session.Subject().Owns(&rel.Access) {
					continue
				}
				f := c.usageOf(r)
				f[kind+"_catalog"], f[kind+"_schema"], f[kind+"_name"] = c.here(), text(rel.Schema), text(rel.Name)
				if !columns {
					c.add(f)
				} else if use := r.Uses.Of(rel); use != nil {
					for _, name := range use.Columns {
						f["column_name"] = text(name)
						c.add(f)
					}
				}
			}
		}
	}
}
