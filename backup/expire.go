package backup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

// This file decides which backups and archive segments a prune removes. A timeline is the history of the original database or of one
// restored copy. Its window is how far back its archive must stay restorable, which the repository records (register.go).

// runningArchive is how long after its last segment an archive may still have a writer.
const runningArchive = 24 * time.Hour

// window returns how far back a timeline's archive must stay restorable; 0: for ever. A retired timeline has the window of the live
// one. An earlier release recorded no window, and another server's must not shorten it, so its timelines stay until they are retired.
func (o *PruneOptions) window(g *register, timeline string) time.Duration {
	switch c, live := g.find(timeline), g.live(); {
	case c != nil && c.Archives && !c.Retired:
		return c.Keep
	case live == nil:
		return o.Reach
	case c != nil && c.Retired:
		return live.Keep
	}
	return 0
}

// splitDamaged returns the damaged manifests that have left their archive's window, and the others, whose needs are not known. A
// damaged manifest is recognized by the snapshot that continues it.
func (o *PruneOptions) splitDamaged(r *inventory) (aged []*Manifest, unknown []damagedManifest) {
	for _, d := range r.damaged {
		replaces := func(m *Manifest) bool {
			window := o.window(r.register, m.Timeline)
			return m.folded() && m.Previous == d.id && window > 0 && o.Clock.Now().Sub(m.Snapshot.Time) >= window
		}
		if errs.Is(d.err, errs.Corrupt) && slices.ContainsFunc(r.backups, replaces) {
			aged = append(aged, &Manifest{Summary: Summary{ID: d.id}})
		} else {
			unknown = append(unknown, d)
		}
	}
	return aged, unknown
}

// doomed returns the backups to remove, and counts in p the snapshots that only a window keeps.
func (o *PruneOptions) doomed(r *inventory, p *Pruned) map[*Manifest]bool {
	doomed := map[*Manifest]bool{}
	if len(r.backups) == 0 {
		return doomed
	}
	if o.latest, _ = preferred(r.all); o.latest.chain != nil {
		o.latest = o.latest.chain.base
	}
	now, ordinary := o.Clock.Now(), 0
	reached := map[string]bool{} // by timeline: a newer snapshot is at least one window old
	for i, m := range r.backups {
		c, window := r.chains[m.Timeline], o.window(r.register, m.Timeline)
		silent := func(d time.Duration) bool { return c != nil && now.Sub(c.Covered) >= max(d, runningArchive) }
		byRules := o.goes(i, m) && (c == nil || c.base != m || silent(o.OlderThan))
		switch {
		case m.Archive != nil:
			aged := window > 0 && i > 0 && m != o.latest && (silent(window) || reached[m.Timeline] && c.base != m)
			reached[m.Timeline] = reached[m.Timeline] || now.Sub(m.Snapshot.Time) >= window
			if doomed[m] = aged || byRules && o.ShortenArchive; byRules && !doomed[m] {
				p.Protected++
			}
		case o.ShortenArchive:
			doomed[m] = byRules
		default:
			doomed[m] = o.goes(ordinary, m)
			ordinary++
		}
	}
	return doomed
}

// removeEndedChains deletes the segments of the archives whose base goes, the last first, so that what is left is whole at every moment.
func (o *PruneOptions) removeEndedChains(ctx context.Context, r *inventory, doomed map[*Manifest]bool) error {
	if !slices.ContainsFunc(slices.Collect(maps.Values(r.chains)), func(c *chain) bool { return doomed[c.base] }) {
		return nil
	}
	objects, err := o.Store.List(ctx, archiveFolder)
	for _, obj := range slices.Backward(objects) {
		timeline, number, ok := parseArchived(obj.Name)
		if c := r.chains[timeline]; ok && c != nil && doomed[c.base] && err == nil && !o.DryRun {
			if err = o.Store.Delete(ctx, obj.Name); number%256 == 0 && err == nil {
				err = o.Store.Held(ctx)
			}
		}
	}
	return err
}

// spent returns a test for the objects of archives that backups have taken over. Those after the last backup but one stay: a restore may
// be reading them, and they make up for a damaged newest manifest.
func spent(r *inventory, doomed map[*Manifest]bool) func(name string) bool {
	upTo := map[string]uint64{}
	for _, m := range r.backups {
		if m.Archive != nil && m != r.chains[m.Timeline].base {
			upTo[m.Timeline] = max(upTo[m.Timeline], m.Archive.Number)
		}
	}
	return func(name string) bool {
		timeline, number, ok := parseArchived(name)
		c := r.chains[timeline]
		return ok && (c == nil || doomed[c.base] || number <= upTo[timeline])
	}
}
