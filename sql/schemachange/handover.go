package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// A member is one relation of a publication. It ends with the commit that drops it, and a new member that does not copy the existing rows
// begins there. The statement that drops a member waits for it to send its changes (drain). Other sessions and producers write until the
// commit, so that wait does not cover all changes, and the commit deals with the rest (endMembers).

// drain waits until members of one publication, which are about to be dropped, have sent what is committed. It reports whether they have.
func (d *definer) drain(ctx context.Context, p *catalog.Publication, members ...*catalog.Member) bool {
	sending := slices.DeleteFunc(slices.Clone(members), func(m *catalog.Member) bool { return m.Topic+m.Table == "" || m.Since.IsZero() })
	if len(sending) == 0 {
		return false
	}
	if !d.s.db.o.Publisher.Drain(ctx, sending[0]) { // The members of a publication advance together.
		if slices.ContainsFunc(sending, d.mayHaveChanges) {
			d.s.warnOfUnsent(p)
		}
		return false
	}
	if d.s.drained == nil {
		d.s.drained = map[delta.RelationID]bool{}
	}
	for _, m := range sending {
		d.s.drained[m.ID] = true
	}
	return true
}

// mayHaveChanges is false for a member whose relation is an append-only view that has never had a row.
func (d *definer) mayHaveChanges(m *catalog.Member) bool {
	rel, ok := d.s.db.o.Catalog.Current().ByID(m.Relation)
	return !ok || rel.Kind != catalog.MaterializedView || !rel.AppendOnly || d.hasEmitted(rel)
}

func (s *Changer) warnOfUnsent(p *catalog.Publication) {
	s.warn(codes.Warning, "publication %q is behind: the changes that it has not sent are lost for the relations that this statement affects", p.Name)
}

// endMembers accounts for the changes that others have committed since the transaction drained the members that it drops. A successor that
// can read on from a member's place takes over its id, and with that its progress. Any other member is drained once more.
func (s *Changer) endMembers(ctx context.Context) error {
	d, committed := &definer{s: s, ctx: ctx}, s.db.o.Catalog.Current()
	var ending []*catalog.Member // one of each publication
	for _, old := range committed.Members(func(m *catalog.Member) bool { return s.drained[m.ID] && s.snapshot().MemberByID(m.ID) == nil }) {
		if next := s.findSuccessor(committed, old); next != nil {
			heir := *next
			heir.ID = old.ID
			if err := d.add(&catalog.Record{ID: next.ID, Member: next, Dropped: true}, &catalog.Record{ID: heir.ID, Member: &heir}); err != nil {
				return err
			}
			continue
		}
		if err := d.freezeHandedOver(committed, old); err != nil {
			return err
		}
		if !slices.ContainsFunc(ending, func(m *catalog.Member) bool { return m.Publication == old.Publication }) {
			ending = append(ending, old)
		}
	}
	for _, m := range ending {
		if !s.db.o.Publisher.Drain(ctx, m) {
			s.warnOfUnsent(committed.PublicationByID(m.Publication))
		}
	}
	return ctx.Err()
}

// findUncopied returns the members that the transaction adds, and that would send only the changes after its commit.
func (s *Changer) findUncopied(committed *catalog.Snapshot) []*catalog.Member {
	return s.snapshot().Members(func(m *catalog.Member) bool {
		return m.Topic != "" && !m.Copy && m.Continues == 0 && committed.MemberByID(m.ID) == nil
	})
}

// findSuccessor returns the new member that can read on from the stored place of a dropped one, or nil. That place may lie before rows that
// an export has written, and before operations that the publication has left out.
func (s *Changer) findSuccessor(committed *catalog.Snapshot, old *catalog.Member) *catalog.Member {
	was, is := committed.PublicationByID(old.Publication), s.snapshot().PublicationByID(old.Publication)
	if old.Topic == "" || is == nil || is.Option("publish") != was.Option("publish") {
		return nil
	}
	for _, m := range s.findUncopied(committed) {
		if m.Publication == old.Publication && m.Relation == old.Relation && m.View == old.View {
			return m
		}
	}
	return nil
}

// freezeHandedOver holds back the writers of the tables and streams that both a dropped member and a new one without a copy read. Neither
// would send a change between the last drain and the commit.
func (d *definer) freezeHandedOver(committed *catalog.Snapshot, old *catalog.Member) error {
	ended, _ := committed.ByID(old.Relation)
	sources, snap := committed.WithSources(ended), d.s.snapshot()
	for _, m := range d.s.findUncopied(committed) {
		begun, _ := snap.ByID(m.Relation)
		for _, source := range snap.WithSources(begun) {
			if !hasRecords(source) || !slices.ContainsFunc(sources, func(r *catalog.Relation) bool { return r.ID == source.ID }) {
				continue
			}
			if err := d.freeze(source.ID); err != nil {
				return err
			}
		}
	}
	return nil
}
