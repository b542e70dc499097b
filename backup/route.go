package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// route chooses the snapshot for a located target, and checks that the backup has everything from there on. With force, what is
// missing becomes a warning. Errors: NotFound, which names what can be restored; Corrupt (each snapshot has damage, or is followed by it).
func (q *planner) route(ctx context.Context, p *plan, force bool) error {
	m := p.manifest
	x, err := m.index(ctx, q.Store)
	if err != nil {
		return errs.New(errs.KindOf(err), "backup %s: %w", m.ID, err)
	}
	topics, err := m.topicsWithGaps(ctx, q.Store, p.blocks)
	if err != nil {
		return err
	}
	until := p.moment
	if q.Target.Latest {
		until = m.latest()
	}
	if err := q.chooseBase(ctx, p, x, until, force); err != nil {
		return err
	}
	ranges := func() string { return describePeriods(q.periods(ctx, m, p.blocks, topics)) }
	if p.base == nil && m.trimmed() {
		return errs.New(errs.NotFound, "cannot restore append %v of %s: the snapshots before it were pruned or lost. %s", p.at, instant(p.time), ranges())
	}
	lacks := p.lacks(topics, &x.History, until)
	if len(lacks) > 0 && !force && p.detoured != nil {
		return p.detoured
	}
	if len(lacks) > 0 && !force {
		return errs.New(errs.NotFound, "cannot restore append %v of %s: %s. %s", p.at, instant(p.time), strings.Join(lacks, "; "), ranges()).
			WithHint("Choose a target in that range, or restore what is left with --allow-incomplete.")
	}
	p.incomplete, p.warnings, p.history = len(lacks) > 0, append(p.warnings, lacks...), x.History.Until(until)
	firstLater := q.addErasures(p)
	if err := q.leaveOutErasures(p, firstLater); err != nil {
		return err
	}
	if x.History.Unrecorded.Later(until) {
		p.warnings = append(p.warnings, "roles, passwords and ACLs are newer than the target: the release that wrote the log kept no history of them")
	}
	return q.keepProtection(p)
}

// snapshots returns the backups with a snapshot that may lie in the history of m, the newest snapshot first.
func (q *planner) snapshots(m *Manifest) []*Manifest {
	all := slices.DeleteFunc(slices.Clone(q.all), func(b *Manifest) bool {
		return b.Snapshot == nil || b != m && (b.To.Sequence > m.To.Sequence || b.Snapshot.At.Sequence+1 < m.From.Sequence || b.Created.After(m.Created) || !m.shares(b))
	})
	slices.SortStableFunc(all, func(a, b *Manifest) int { return cmp.Compare(b.Snapshot.At.Sequence, a.Snapshot.At.Sequence) })
	return all
}

// chooseBase sets the newest snapshot that has nothing from after the target and no known damage on its route, and its files. Without
// such a snapshot the base is nil. x is the index of the plan's backup.
func (q *planner) chooseBase(ctx context.Context, p *plan, x *Index, until log.Stamp, force bool) error {
	var damage error
	for _, b := range append(q.snapshots(p.manifest), nil) {
		if b == nil && p.manifest.trimmed() && damage != nil {
			break
		}
		p.base, p.files, p.covered = b, nil, nil
		precedes, err := q.basePrecedes(ctx, p, &x.History, until)
		if err == nil && !precedes {
			continue
		}
		if err == nil {
			err = q.damage.among(p.replay())
		}
		if err == nil {
			err = q.chooseFiles(ctx, p, x, force)
		}
		p.detoured = damage
		if !errs.Is(err, errs.Corrupt) {
			return err
		}
		q.damage.note(err)
		damage = cmp.Or(damage, err)
	}
	return damage
}

// basePrecedes reports whether the plan's snapshot lies in the history before its target.
func (q *planner) basePrecedes(ctx context.Context, p *plan, h *log.History, until log.Stamp) (bool, error) {
	b := p.base
	if b == nil {
		return true, nil
	}
	s := b.Snapshot
	taken := log.Stamp{After: s.At.Sequence, Time: s.Time}
	if s.At.Sequence > p.at.Sequence || s.Log && slices.ContainsFunc(h.Moves, func(m log.StartMove) bool { return m.Later(until) && !m.Later(taken) }) {
		return false, nil
	}
	if b == p.manifest {
		return true, nil
	}
	// A data directory that was copied by hand has the same timeline and other appends.
	e, ok, err := p.appendAt(ctx, q.Store, b.To.Sequence)
	return ok && e.Position == b.To.Position && e.Time.Equal(b.ToTime), err
}

// replayedFrom is the sequence after which a restore from the snapshot needs every record of the blocks.
func (b *Manifest) replayedFrom() uint64 {
	switch {
	case b == nil:
		return 0
	case b.Snapshot.Log || b.format < manifestFormat:
		return b.Snapshot.At.Sequence
	}
	return b.Snapshot.From.Sequence
}

// lacks reports what the backup does not have between the base and the target.
func (p *plan) lacks(topics []Topic, h *log.History, until log.Stamp) (lacks []string) {
	const mostNames = 10
	from := p.base.replayedFrom()
	var names []string
	for _, t := range topics {
		// Whether a table that was dropped before the target decided rows of others is for RestoreOptions.Check.
		if !t.replayed(p.manifest.ownLog()) || p.base == nil && t.Dropped != nil && !p.at.Less(t.Dropped.Position) {
			continue
		}
		if slices.ContainsFunc(t.Gaps, func(g Gap) bool { return g.To > from && g.From <= p.at.Sequence && from < p.at.Sequence }) {
			names = append(names, t.Name)
		}
	}
	if len(names) > mostNames {
		names = append(names[:mostNames], fmt.Sprintf("%d more topics", len(names)-mostNames))
	}
	if len(names) > 0 {
		lacks = append(lacks, fmt.Sprintf("records of %s had expired, or were deleted, compacted or erased, before a backup read them", strings.Join(names, ", ")))
	}
	if h.ChangesCut.Later(until) {
		lacks = append(lacks, "the history of roles begins at "+instant(h.ChangesCut.Time))
	}
	if cut := h.MovesCut; cut.After > p.installed() && p.installed() < p.at.Sequence {
		lacks = append(lacks, "the history of partition starts begins at "+instant(cut.Time))
	}
	return lacks
}

// chooseFiles lists the base's files, with the standalone ones that the later index x has of the target's time. With force it leaves
// out a damaged standalone file. Errors: Corrupt (another file is known to be damaged).
func (q *planner) chooseFiles(ctx context.Context, p *plan, x *Index, force bool) (err error) {
	own := &Index{}
	if p.base == p.manifest {
		own = x
	} else if p.base != nil {
		if own, err = p.base.index(ctx, q.Store); err != nil {
			return errs.New(errs.KindOf(err), "backup %s: %w", p.base.ID, err)
		}
	}
	p.files, p.covered = slices.Clone(own.Files), own.Covered
	for _, f := range x.Files {
		if !f.Standalone {
			continue
		}
		switch i := slices.IndexFunc(p.files, func(own File) bool { return own.Name == f.Name }); {
		case i < 0:
			p.files = append(p.files, f)
		case !f.Modified.After(p.moment.Time):
			p.files[i] = f
		}
	}
	if force {
		p.files = slices.DeleteFunc(p.files, func(f File) bool { return f.Standalone && q.damage.among(f.Blocks) != nil })
	}
	return q.damage.among(q.neededBlocks(p))
}
