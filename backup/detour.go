package backup

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
)

// A target can often be reached in several ways: from an earlier snapshot, or over the small blocks that a snapshot has joined. A
// restore notes each damaged block that it meets, and plans again without that block.

// getWhole reads an object that must exist. One that is missing, too large or on a bad sector is Corrupt.
func getWhole(ctx context.Context, s Store, name string, maxBytes int64) ([]byte, error) {
	data, err := s.Get(ctx, name, maxBytes)
	if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Limit) || errors.Is(err, syscall.EIO) {
		return nil, errs.New(errs.Corrupt, "%w", err)
	}
	return data, err
}

// blockError is the failure to read one block. Its kind is Corrupt if the block is damaged.
type blockError struct {
	object string
	error
}

func (e blockError) Unwrap() error { return e.error }

// damageSet is the damage that a restore has met, by the object's name or else by the error's text.
type damageSet map[string]error

// note adds a Corrupt error, and reports whether it names a block that was not known to be damaged.
func (d damageSet) note(err error) (newBlock bool) {
	if !errs.Is(err, errs.Corrupt) {
		return false
	}
	key := err.Error()
	block, isBlock := errors.AsType[blockError](err)
	if isBlock {
		key = block.object
	}
	if d[key] != nil {
		return false
	}
	d[key] = err
	return isBlock
}

// among returns the error of the first of the blocks that is known to be damaged.
func (d damageSet) among(blocks []Block) error {
	for i := 0; i < len(blocks) && len(d) > 0; i++ {
		if err := d[blocks[i].object()]; err != nil {
			return err
		}
	}
	return nil
}

func (d damageSet) texts() (texts []string) {
	for err := range maps.Values(d) {
		texts = append(texts, err.Error())
	}
	slices.Sort(texts)
	return texts
}

// addDetours reads each archive again from the backup before its base, over the segments that a prune keeps for that purpose. A chain
// whose base is damaged no longer counts as broken if its detour reaches the last segment.
func (r *inventory) addDetours(ctx context.Context, s Store) error {
	for _, timeline := range slices.Sorted(maps.Keys(r.chains)) {
		c := r.chains[timeline]
		i := slices.IndexFunc(r.backups, func(m *Manifest) bool { return m.Timeline == timeline && m.Archive != nil && m != c.base })
		if i < 0 {
			continue
		}
		base := r.backups[i]
		detour := &chain{base: base, Link: *base.Archive, highest: c.highest}
		m, err := detour.readAsBackup(ctx, s)
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return err
		}
		if m == nil {
			continue
		}
		m.placeAmong(r.backups)
		r.all = append(r.all, m)
		if c.damage != nil && err == nil {
			r.broken = slices.DeleteFunc(r.broken, func(d damagedManifest) bool { return d.err == c.damage })
			r.bypassed = append(r.bypassed, c.damage)
		}
	}
	slices.SortStableFunc(r.all, func(a, b *Manifest) int { return b.Created.Compare(a.Created) })
	r.noteStandings()
	return nil
}

// period is a range of times that can be restored, both ends included.
type period struct{ since, until time.Time }

// periods returns the times of m's history that can be restored: from the beginning and from each whole snapshot, up to the next gap
// or damaged block.
func (q *planner) periods(ctx context.Context, m *Manifest, blocks []Block, topics []Topic) (all []period) {
	bases := q.snapshots(m)
	if !m.trimmed() {
		bases = append(bases, nil)
	}
	damaged := slices.DeleteFunc(slices.Clone(blocks), func(b Block) bool { return q.damage[b.object()] == nil })
	for _, b := range bases {
		p := period{m.FromTime, m.Covered}
		if b != nil {
			p.since = b.Covered
			if q.damaged && !q.snapshotIsWhole(ctx, b) {
				continue
			}
		}
		for _, t := range topics {
			for _, g := range t.Gaps {
				if t.replayed(m.ownLog()) && g.To > b.replayedFrom() && g.From <= m.To.Sequence && !g.Time.After(p.until) {
					p.until = g.Time.Add(-1)
				}
			}
		}
		if b != nil && p.until.Before(p.since) { // the end of a backup can always be restored
			p.until = p.since
		}
		for _, block := range damaged {
			if block.Last.Sequence > (&plan{base: b}).installed() && !block.FirstTime.After(p.until) {
				p.until = block.FirstTime.Add(-1)
			}
		}
		if !p.until.Before(p.since) {
			all = append(all, p)
		}
	}
	return all
}

// snapshotIsWhole reports whether no damage is known in a backup's index and files.
func (q *planner) snapshotIsWhole(ctx context.Context, b *Manifest) bool {
	whole, known := q.wholeSnapshots[b]
	if !known {
		x, err := b.index(ctx, q.Store)
		whole = err == nil && q.damage.among(q.neededBlocks(&plan{base: b, files: x.Files, covered: x.Covered})) == nil
		q.wholeSnapshots[b] = whole
	}
	return whole
}

// neededBlocks returns the blocks of the files that a restore installs.
func (q *planner) neededBlocks(p *plan) []Block {
	if q.WithoutHistory && p.covered != nil {
		p = &plan{base: p.base, files: slices.DeleteFunc(slices.Clone(p.files), func(f File) bool { return f.Covered })}
	}
	return p.fileBlocks()
}

// periodsOfTimeline returns what can be restored of the history of main's timeline, from its own backups and those of its ancestors.
func (q *planner) periodsOfTimeline(ctx context.Context, main *Manifest) (all []period) {
	for _, m := range q.all {
		end := m.Covered
		if m.timeline() != main.timeline() {
			var inherited bool
			if end, inherited = main.leaves(m.Timeline); !inherited || q.Backup != "" {
				continue
			}
		} else if q.lostSuccessor != nil {
			end = m.takeover()
		}
		blocks, err := q.stitch(ctx, m)
		if err == nil {
			_, err = m.index(ctx, q.Store)
		}
		if err != nil {
			continue
		}
		for _, p := range q.periods(ctx, m, blocks, m.Topics) {
			if p.until.After(end) {
				p.until = end
			}
			if !p.until.Before(p.since) {
				all = append(all, p)
			}
		}
	}
	return all
}

// describePeriods joins the periods that touch, and returns a sentence.
func describePeriods(periods []period) string {
	slices.SortFunc(periods, func(a, b period) int { return cmp.Or(a.since.Compare(b.since), a.until.Compare(b.until)) })
	var texts []string
	for i := 0; i < len(periods); {
		p := periods[i]
		for ; i < len(periods) && !periods[i].since.After(p.until); i++ {
			if periods[i].until.After(p.until) {
				p.until = periods[i].until
			}
		}
		texts = append(texts, instant(p.since))
		if p.until.After(p.since) {
			texts[len(texts)-1] += " to " + instant(p.until)
		}
	}
	if len(texts) == 0 {
		return "The repository has no snapshot of this log"
	}
	return "The repository can restore " + strings.Join(texts, ", and ")
}

// refuseDamaged returns the error for a target that every route to has damage.
func (q *planner) refuseDamaged(ctx context.Context, main *Manifest, cause error) error {
	periods := q.periodsOfTimeline(ctx, main)
	if len(periods) == 0 {
		return errs.New(errs.KindOf(cause), "%w. The repository can restore no time of this log", cause).WithHint("Run `miracledb backup verify`.")
	}
	return errs.New(errs.KindOf(cause), "%w. %s", cause, describePeriods(periods)).
		WithHint("Choose a target in that range, or restore what is left with --allow-incomplete.")
}

// salvage plans the newest state before a time that the damage leaves restorable. It returns nil if there is none.
func (q *planner) salvage(ctx context.Context, main *Manifest, before time.Time) (*plan, error) {
	var best time.Time
	for _, p := range q.periodsOfTimeline(ctx, main) {
		if p.until.Before(before) && p.until.After(best) {
			best = p.until
		}
	}
	if best.IsZero() {
		return nil, nil
	}
	o, earlier := *q.RestoreOptions, *q
	o.Target, o.AllowIncomplete, earlier.RestoreOptions = Target{Time: best}, false, &o
	p, err := earlier.choose(ctx, q.all)
	if err == nil {
		p.incomplete, p.warnings = true, append(p.warnings, "commits after "+instant(best)+" are lost")
	}
	return p, err
}
