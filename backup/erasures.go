package backup

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/log"
)

// addErasures gives a restore the erasures after its target: those of its own timeline, and of the main timeline if that descends from it.
// An erasure that was rehearsed on another copy does not count.
func (q *planner) addErasures(p *plan) {
	newestFirst := slices.SortedFunc(slices.Values(q.all), func(a, b *Manifest) int { return b.Created.Compare(a.Created) })
	if len(newestFirst) == 0 {
		return
	}
	main, _ := preferred(newestFirst)
	for _, m := range newestFirst {
		if m.timeline() != p.manifest.timeline() && (m.rehearses(p.manifest) || m.timeline() != main.timeline() || !m.descends(p.manifest)) {
			continue
		}
		known := m.Properties
		if m.chain != nil {
			known = m.chain.History.Properties
		}
		maps.Copy(p.history.Properties, log.ListErasures(p.history.Properties, log.Erasures(known)))
	}
	if slices.ContainsFunc(log.Erasures(p.history.Properties), func(e log.Erased) bool { return e.Time > p.time.UnixNano() }) {
		p.warnings = append(p.warnings, "keys were erased after the target: the first start erases them again, with the rows that cascade from them, "+
			"except from a table that got its declaration or its primary key after the target")
	}
}
