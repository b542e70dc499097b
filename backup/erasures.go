package backup

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// successors returns the backups that may know what happened after a plan's target: those of its own timeline, and of the main timeline if
// that descends from it. What was rehearsed on another copy does not count.
func (q *planner) successors(p *plan) []*Manifest {
	newestFirst := slices.SortedFunc(slices.Values(q.all), func(a, b *Manifest) int { return b.Created.Compare(a.Created) })
	if len(newestFirst) == 0 {
		return nil
	}
	main, _ := preferred(newestFirst)
	return slices.DeleteFunc(newestFirst, func(m *Manifest) bool {
		return m.timeline() != p.manifest.timeline() && (m.rehearses(p.manifest) || m.timeline() != main.timeline() || !m.descends(p.manifest))
	})
}

// knownProperties returns the properties at the end of a backup or an archive.
func (m *Manifest) knownProperties() map[string][]byte {
	if m.chain != nil {
		return m.chain.History.Properties
	}
	return m.Properties
}

// addErasures gives a restore the erasures after its target. It returns their least Time.
func (q *planner) addErasures(p *plan) (firstLater int64) {
	firstLater = log.FirstUncommittedErasure(p.history.Properties, p.time)
	for _, m := range q.successors(p) {
		known := m.knownProperties()
		maps.Copy(p.history.Properties, log.ListErasures(p.history.Properties, log.Erasures(known)))
		firstLater = min(firstLater, log.FirstUncommittedErasure(known, p.time))
	}
	return firstLater
}

// leaveOutErasures takes the erasures that the options name off the restored list, and warns of those that the first start repeats.
func (q *planner) leaveOutErasures(p *plan, firstLater int64) error {
	all := log.Erasures(p.history.Properties)
	isLater := func(e log.Erased) bool { return e.Time >= firstLater }
	for _, at := range slices.CompactFunc(slices.SortedFunc(slices.Values(q.WithoutErasures), time.Time.Compare), time.Time.Equal) {
		before := len(all)
		all = slices.DeleteFunc(all, func(e log.Erased) bool { return isLater(e) && time.Unix(0, e.Time).UnixMicro() == at.UnixMicro() })
		if len(all) == before {
			return errs.New(errs.NotFound, "no key was erased at %s, after the target", at.Format(time.RFC3339Nano)).
				WithHint("Give the time that erasure_status() or --dry-run shows, and a target before it.")
		}
		p.warnings = append(p.warnings, "the erasure of "+at.Format(time.RFC3339Nano)+" is left out: its key comes back")
	}
	if len(q.WithoutErasures) > 0 {
		maps.DeleteFunc(p.history.Properties, func(name string, value []byte) bool { return log.Erasures(map[string][]byte{name: value}) != nil })
		maps.Copy(p.history.Properties, log.ListErasures(nil, all))
	}
	var times []string
	for _, e := range slices.SortedFunc(slices.Values(all), func(a, b log.Erased) int { return cmp.Compare(a.Time, b.Time) }) {
		if isLater(e) {
			times = append(times, time.Unix(0, e.Time).UTC().Format(time.RFC3339Nano))
		}
	}
	if times = slices.Compact(times); len(times) > mostListed {
		times = append(times[:mostListed], "later")
	}
	if len(times) > 0 {
		p.warnings = append(p.warnings, "keys were erased after the target: the first start erases them again, with the rows that cascade from them. "+
			"It fails if their table got its declaration or its primary key after the target. "+
			"--without-erasure leaves out one that was a mistake; their times are "+strings.Join(times, ", "))
	}
	return nil
}

// mostListed bounds the times or names in a warning.
const mostListed = 10
