package schemachange

import (
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// A member is one relation of a publication. It ends with the commit that drops it, and a new member that does not copy the existing rows
// begins there. The statement that drops a member waits for it to send its changes. Other sessions and producers write until the commit, so
// that wait does not cover all changes, and the commit deals with the rest (endMembers).

// debt says what the commit must do about the unsent changes of a member that the transaction has dropped.
type debt int

const (
	// forgiven changes need not be sent: the user has removed a member that could not send them, or its successor makes up for them.
	forgiven debt = iota
	// wanted changes are sent if the publication can, as when the user removes a relation from it.
	wanted
	// owed changes are sent, or the transaction fails.
	owed
)

func isSending(m *catalog.Member) bool { return m.Topic+m.Table != "" && !m.Since.IsZero() }

// dropMembers drops members, after they have sent what their debt demands.
func (d *definer) dropMembers(due debt, members ...*catalog.Member) error {
	if d.s.debts == nil {
		d.s.debts = map[delta.RelationID]debt{}
	}
	for _, m := range members {
		if due == wanted {
			_ = d.drainSlots(m)
		}
		if due != forgiven {
			if err := d.drain(m); err != nil && due == owed {
				return err
			} else if err != nil {
				due = forgiven
			}
		}
		d.s.debts[m.ID] = due
		if err := d.add(&catalog.Record{ID: m.ID, Member: m, Dropped: true}); err != nil {
			return err
		}
	}
	return d.ctx.Err()
}

// drain waits until a member has sent all that is committed, and fails with 55000 if it cannot.
func (d *definer) drain(m *catalog.Member) error {
	if !isSending(m) || d.readsSources(m) && d.s.db.o.Publisher.Drain(d.ctx, m) {
		return nil
	}
	if err := d.ctx.Err(); err != nil {
		return err
	}
	committed := d.s.db.o.Catalog.Current()
	p := committed.PublicationByID(m.Publication)
	if committed.MemberByID(m.ID) == nil { // Another transaction has ended it, and has dealt with its changes.
		return nil
	}
	rel, _ := committed.ByID(m.Published())
	source, _ := committed.ByID(m.Relation)
	if source.Kind == catalog.MaterializedView && source.AppendOnly && !d.hasEmitted(source) {
		return nil
	}
	discard := "drop the relation from the publication"
	if p.AllTables {
		discard = "drop the publication"
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "publication %q has yet to send changes of %q", p.Name, rel.Name).
		WithDetail("It is disabled, failing or far behind: see miracledb_publications.").
		WithHint("Let it catch up first. To discard those changes, %s.", discard)
}

// drainSlots waits until the subscribers of replication slots were sent a member's committed changes, and fails with 55000 if one was not.
// A view is left out: its subscriber has no state that the view never had, and gets a new view of that name whole.
func (d *definer) drainSlots(m *catalog.Member) error {
	rel, ok := d.s.db.o.Catalog.Current().ByID(m.Relation)
	if !ok || m.Since.IsZero() || rel.Kind == catalog.MaterializedView && !rel.AppendOnly {
		return nil
	}
	if slot := d.s.db.o.DrainSlots(d.ctx, m); slot != "" {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "replication slot %q has yet to send changes of %q", slot, rel.Name).
			WithHint("Let its subscriber catch up first. To discard those changes, drop the relation from the publication, or drop the slot.")
	}
	return nil
}

// sourcesWithin is how long drain waits for the records that an external Kafka cluster has acknowledged.
const sourcesWithin = 30 * time.Second

// readsSources reports whether the log has got all acknowledged records of a committed member's sources.
func (d *definer) readsSources(m *catalog.Member) bool {
	committed := d.s.db.o.Catalog.Current()
	var sources []delta.RelationID
	if rel, ok := committed.ByID(m.Relation); ok {
		for _, source := range committed.WithSources(rel) {
			sources = append(sources, source.ID)
		}
	}
	ctx, cancel := context.WithTimeout(d.ctx, sourcesWithin)
	defer cancel()
	return d.s.session.CatchUp(ctx, sources...) == nil
}

// freezeSources keeps the relation of a committed member from changing until the commit.
func (d *definer) freezeSources(m *catalog.Member) error {
	committed := d.s.db.o.Catalog.Current()
	rel, _ := committed.ByID(m.Relation)
	for _, source := range committed.WithSources(rel) {
		if !hasRecords(source) {
			continue
		}
		if err := d.freeze(source.ID); err != nil {
			return err
		}
	}
	return nil
}

// drainForGood is drain, after which the member gets no more changes.
func (d *definer) drainForGood(m *catalog.Member) error {
	if err := d.freezeSources(m); err != nil {
		return err
	}
	return d.drain(m)
}

// listEnded returns the members that were sending, and that the transaction has dropped.
func (s *Changer) listEnded() []*catalog.Member {
	return s.db.o.Catalog.Current().Members(func(m *catalog.Member) bool {
		_, isDropped := s.debts[m.ID]
		return isDropped && isSending(m) && s.snapshot().MemberByID(m.ID) == nil
	})
}

// listBegun returns the members that the transaction has added, and that write to topics.
func (s *Changer) listBegun() []*catalog.Member {
	committed := s.db.o.Catalog.Current()
	return s.snapshot().Members(func(m *catalog.Member) bool {
		return m.Topic != "" && m.Since.IsZero() && committed.MemberByID(m.ID) == nil
	})
}

// passPlaces gives the id of a dropped member, and with that its progress and its unsent changes, to a new one that can read on from there.
func (d *definer) passPlaces() error {
	for _, old := range d.s.listEnded() {
		if next := d.s.findHeir(old); next != nil {
			if err := d.passPlace(old, next); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *definer) passPlace(old, next *catalog.Member) error {
	heir := *next
	heir.ID, heir.Copy = old.ID, false
	return d.add(&catalog.Record{ID: next.ID, Member: next, Dropped: true}, &catalog.Record{ID: heir.ID, Member: &heir})
}

// findHeir returns the new member that can read on from the stored place of a dropped one, or nil. That place may lie before rows that
// an export has written, and before operations that the publication has left out.
func (s *Changer) findHeir(old *catalog.Member) *catalog.Member {
	was, is := s.db.o.Catalog.Current().PublicationByID(old.Publication), s.snapshot().PublicationByID(old.Publication)
	if old.Topic == "" || is == nil || is.Option("publish") != was.Option("publish") || !s.db.o.Publisher.HasPlace(old) {
		return nil
	}
	for _, m := range s.listBegun() {
		hasItsNameBack := m.Continues == old.ID && m.Topic == old.Topic && m.Tag == old.Tag
		if m.Publication == old.Publication && m.Relation == old.Relation && m.View == old.View && (!m.Copy || hasItsNameBack) {
			return m
		}
	}
	return nil
}

// endMembers accounts for the changes that others have committed since the transaction has dropped some members.
func (d *definer) endMembers() error {
	begun := d.s.listBegun()
	for _, old := range d.s.listEnded() {
		due := d.s.debts[old.ID]
		for _, next := range begun {
			if next.Copy || !d.sharesSources(old, next) {
				continue
			}
			if next.Publication == old.Publication && next.Published() == old.Published() {
				due = owed
			}
			if due == forgiven {
				continue
			}
			// Neither member would send a change between the last drain and the commit.
			if err := d.freezeSources(old); err != nil {
				return err
			}
		}
		if due == forgiven {
			continue
		}
		if err := d.drain(old); err != nil && due == owed {
			return err
		}
	}
	return d.ctx.Err()
}

// sharesSources reports whether a dropped member and a new one get changes from the same table or stream.
func (d *definer) sharesSources(old, next *catalog.Member) bool {
	committed, snap := d.s.db.o.Catalog.Current(), d.s.snapshot()
	ended, _ := committed.ByID(old.Relation)
	begun, _ := snap.ByID(next.Relation)
	sources := committed.WithSources(ended)
	return slices.ContainsFunc(snap.WithSources(begun), func(source *catalog.Relation) bool {
		return hasRecords(source) && slices.ContainsFunc(sources, func(r *catalog.Relation) bool { return r.ID == source.ID })
	})
}
