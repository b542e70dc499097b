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
// missing becomes a warning. Errors: NotFound, which names what can be restored.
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
	if p.base, err = q.base(ctx, p, &x.History, until); err != nil {
		return err
	}
	if p.base == nil && m.trimmed() {
		return errs.New(errs.NotFound, "cannot restore append %v of %s: the snapshots before it were pruned. %s", p.at, instant(p.time), q.ranges(m, topics))
	}
	lacks := p.lacks(topics, &x.History, until)
	if len(lacks) > 0 && !force {
		return errs.New(errs.NotFound, "cannot restore append %v of %s: %s. %s", p.at, instant(p.time), strings.Join(lacks, "; "), q.ranges(m, topics)).
			WithHint("Choose a target in that range, or restore what is left with --allow-incomplete.")
	}
	p.incomplete, p.warnings, p.history = len(lacks) > 0, append(p.warnings, lacks...), x.History.Until(until)
	if x.History.Unrecorded.Later(until) {
		p.warnings = append(p.warnings, "roles, passwords and ACLs are newer than the target: the release that wrote the log kept no history of them")
	}
	return q.chooseFiles(ctx, p, x)
}

// snapshots returns the backups with a snapshot that may lie in the history of m, the newest snapshot first.
func (q *planner) snapshots(m *Manifest) []*Manifest {
	all := slices.DeleteFunc(slices.Clone(q.all), func(b *Manifest) bool {
		return b.Snapshot == nil || b != m && (b.To.Sequence > m.To.Sequence || b.Snapshot.At.Sequence+1 < m.From.Sequence || b.Created.After(m.Created) || !m.shares(b))
	})
	slices.SortStableFunc(all, func(a, b *Manifest) int { return cmp.Compare(b.Snapshot.At.Sequence, a.Snapshot.At.Sequence) })
	return all
}

// base finds the newest snapshot that has nothing from after the target; nil: there is none.
func (q *planner) base(ctx context.Context, p *plan, h *log.History, until log.Stamp) (*Manifest, error) {
	for _, b := range q.snapshots(p.manifest) {
		s := b.Snapshot
		taken := log.Stamp{After: s.At.Sequence, Time: s.Time}
		if s.At.Sequence > p.at.Sequence || s.Log && slices.ContainsFunc(h.Moves, func(m log.StartMove) bool { return m.Later(until) && !m.Later(taken) }) {
			continue
		}
		if b == p.manifest {
			return b, nil
		}
		// A data directory that was copied by hand has the same timeline and other appends.
		e, ok, err := p.appendAt(ctx, q.Store, b.To.Sequence)
		if err != nil || ok && e.Position == b.To.Position && e.Time.Equal(b.ToTime) {
			return b, err
		}
	}
	return nil, nil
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
		if t.internal() || p.base == nil && t.Dropped != nil && !p.at.Less(t.Dropped.Position) {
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
		lacks = append(lacks, fmt.Sprintf("records of %s had expired, or were deleted or compacted, before a backup read them", strings.Join(names, ", ")))
	}
	if h.ChangesCut.Later(until) {
		lacks = append(lacks, "the history of roles begins at "+instant(h.ChangesCut.Time))
	}
	if cut := h.MovesCut; cut.After > p.installed() && p.installed() < p.at.Sequence {
		lacks = append(lacks, "the history of partition starts begins at "+instant(cut.Time))
	}
	return lacks
}

// ranges reports which times of m's history can be restored: from the beginning and from each snapshot, up to the next gap.
func (q *planner) ranges(m *Manifest, topics []Topic) string {
	bases := q.snapshots(m)
	if !m.trimmed() {
		bases = append(bases, nil)
	}
	var texts []string
	reached := uint64(0)
	for _, b := range slices.Backward(bases) {
		begin, since := uint64(1), m.FromTime
		if b != nil {
			begin, since = b.To.Sequence, b.Covered
		}
		if begin <= reached {
			continue
		}
		until := m.Covered
		reached = m.To.Sequence
		for _, t := range topics {
			for _, g := range t.Gaps {
				if !t.internal() && g.To > b.replayedFrom() && g.From <= reached {
					reached, until = max(g.From-1, begin), g.Time.Add(-1)
				}
			}
		}
		if until.After(since) {
			texts = append(texts, instant(since)+" to "+instant(until))
		} else if b != nil {
			texts = append(texts, instant(since))
		}
	}
	if len(texts) == 0 {
		return "The repository has no snapshot of this log"
	}
	return "The repository can restore " + strings.Join(texts, ", and ")
}

// chooseFiles lists the base's files, with the standalone ones that the later index x has of the target's time.
func (q *planner) chooseFiles(ctx context.Context, p *plan, x *Index) error {
	if p.base == p.manifest {
		p.files, p.covered = x.Files, x.Covered
		return nil
	}
	if p.base != nil {
		own, err := p.base.index(ctx, q.Store)
		if err != nil {
			return errs.New(errs.KindOf(err), "backup %s: %w", p.base.ID, err)
		}
		p.files, p.covered = own.Files, own.Covered
	}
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
	return nil
}
