package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/views/catalog"
)

// A definition can outdate the records that a publication has sent, although no row changes: the relation gets another name, its columns
// or labels do, or it is computed again. This file finds such changes by comparing two catalogs, whichever statements have made them. The
// member, which is one relation of a publication, is then replaced by one that corrects the topic (republish.go). If its format cannot take
// records back, the statement is refused.

// followPublications ends a statement that may have changed what a publication sends. It refuses the change if the publication could no longer
// send its rows, gives a replaced view a member for each stream that it reads now, and gives a renamed relation the topic of its name.
// before is the catalog at the statement's start, and earlier are the transaction's records then.
func (s *Changer) followPublications(ctx context.Context, before *catalog.Snapshot, earlier []*catalog.Record) (err error) {
	if s.overlay == nil || s.overlay == before || len(s.overlay.Publications()) == 0 {
		return nil
	}
	if before.Position() != s.overlay.Position() { // What others have committed meanwhile is no part of the statement.
		if before, err = s.refreshedBase(); err != nil {
			return err
		}
		before = before.In(s.session.Database())
		for _, r := range earlier {
			if before, err = before.With(r); err != nil {
				return err
			}
		}
	}
	s.migrates = true
	d := &definer{s: s, ctx: ctx}
	for _, p := range s.snapshot().Publications() {
		for _, m := range s.snapshot().MembersOf(p) {
			if err := d.keepsRecords(m, before); err != nil {
				return err
			}
		}
		for _, m := range s.snapshot().PublishedBy(p) {
			if !Redefined(before, s.snapshot(), m.Published()) {
				continue
			}
			r, _ := s.snapshot().ByID(m.Published())
			if p.Exports() {
				if err := keepsExportedNames(before, m, r); err != nil {
					return err
				}
			}
			if m.View != 0 || p.Selections[m.Relation] != nil || p.NamesColumns() { // Otherwise it sends the relation as it is.
				// A member that was failing already does not block the change.
				if err := d.followMembers(ctx, p, m, before); err != nil && worked(before, m) {
					return cannotSend(p, r, err)
				}
			}
			if was, existed := before.ByID(r.ID); existed && (was.Schema != r.Schema || was.Name != r.Name) {
				if err := d.followName(p, was, r); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// refreshedBase returns the committed catalog, after making it the one on which the transaction's catalog is built. They then differ only by
// the transaction's own definitions.
func (s *Changer) refreshedBase() (*catalog.Snapshot, error) {
	for {
		committed := s.db.o.Catalog.Current()
		if err := s.Refresh(); err != nil || s.overlay == nil || s.overlay.Position() == committed.Position() {
			return committed, err
		}
	}
}

func cannotSend(p *catalog.Publication, r *catalog.Relation, why error) error {
	return errs.SQL(codes.DependentObjectsStillExist, "cannot make this change because publication %q sends %s %q", p.Name, r.Kind.Word(), r.Name).
		WithDetail("%v", why).WithHint("Change the publication first.")
}

const adviceToRepublish = "Drop it from the publication first. Add it again afterwards, with a new topic or with copy_data = false."

func cannotCorrect(snap *catalog.Snapshot, m *catalog.Member, rel *catalog.Relation) *errs.Error {
	advice := adviceToRepublish
	if m.Table != "" {
		advice = "Drop it from the publication first. Export it to another namespace afterwards, or correct its Iceberg table with another engine and add it again."
	}
	return errs.SQL(codes.DependentObjectsStillExist, "publication %q cannot take back the events of %q that it has sent", snap.PublicationByID(m.Publication).Name, rel.Name).
		WithHint("%s", advice)
}

// followName gives the members of a renamed relation the topic and the tag of its new name. Events keep their tag, because they replace nothing.
func (d *definer) followName(p *catalog.Publication, was, r *catalog.Relation) error {
	members := slices.DeleteFunc(d.s.snapshot().MembersOf(p), func(m *catalog.Member) bool { return m.Published() != r.ID })
	first := members[0]
	plan, err := planUnchecked(d.s.snapshot(), p, first)
	if err != nil || topicOfRelation(p, was) == topicOfRelation(p, r) && (first.Tag == "" || !d.takesBack(plan)) {
		return nil
	}
	if err := d.dropMembers(owed, members...); err != nil {
		return err
	}
	aimed := *first
	if err := d.aim(p, &aimed, r, first.Tag != ""); err != nil {
		return err
	}
	for _, m := range members {
		next := successorOf(m)
		next.Topic, next.Tag = aimed.Topic, aimed.Tag
		if next.Continues != 0 {
			next.Copy = p.Is("copy_data") || plan.Retracts() && d.inspectTopic(next.Topic).hasRecords
		}
		source, _ := d.s.snapshot().ByID(m.Relation)
		if err := d.addMember(p, next, source); err != nil {
			return err
		}
	}
	return nil
}

// takesBack reports whether a member's format can delete a row that it has sent. The topic of a stream, or of a view whose rows expire, may
// have rows that exist nowhere else. A stream that reads the topic takes no delete, and JSON does not tell the events of two relations apart.
func (d *definer) takesBack(r *Records) bool {
	p, m := r.Publication, r.Member
	if r.Query != nil || r.Source.OnlyAdds() && (r.Source.Kind == catalog.Stream || r.Source.Expires()) || !p.Publishes("delete") {
		return false
	}
	if r.Source.OnlyAdds() && !p.Exports() && !p.Is("copy_data") { // The difference would include the events from before the publication.
		return false
	}
	if reader := d.topicRelation(m.Topic); r.Source.OnlyAdds() && reader != nil && reader.Kind == catalog.Stream {
		return false
	}
	if r.Source.OnlyAdds() && p.Endpoint != "" && r.Bare >= 0 { // A delete has no request, so the webhook would get the events twice.
		return false
	}
	if p.Exports() || p.Option("format") == "debezium" {
		return true
	}
	return len(r.Key) > 0 && (!r.Source.OnlyAdds() || len(d.s.snapshot().Members(func(other *catalog.Member) bool { return other.Topic == m.Topic })) <= 1)
}

// findIrrevocable returns a member that has sent rows of a materialized view and can neither delete nor update them, or nil.
func (d *definer) findIrrevocable(view *catalog.Relation) *catalog.Member {
	snap := d.s.snapshot()
	for _, m := range findMembers(snap, view) {
		if !isSending(m) && m.Continues == 0 || view.ID == d.gaining {
			continue
		}
		if plan, err := planUnchecked(snap, snap.PublicationByID(m.Publication), m); err != nil || !plan.Retracts() && !d.takesBack(plan) {
			return m
		}
	}
	return nil
}

// isComputedAgain reports whether the rows of an append-only view are replaced between two catalogs. Its feed has no deletes for them.
func isComputedAgain(before, after *catalog.Snapshot, view *catalog.Relation) bool {
	was, existed := before.ByID(view.ID)
	if !existed || !view.AppendOnly {
		return false
	}
	return !view.SameRows(was) && !view.KeepsRows || slices.ContainsFunc(view.DependsOn, func(id delta.RelationID) bool {
		in, ok := after.ByID(id)
		return ok && isComputedAgain(before, after, in)
	})
}

// planIfChanged returns the plans of a member under an earlier catalog and under the transaction's, if its records or exported rows may differ.
// Otherwise, or if the member cannot send, both are nil.
func (d *definer) planIfChanged(m *catalog.Member, before *catalog.Snapshot) (was, is *Records) {
	snap, former := d.s.snapshot(), before.MemberByID(m.ID)
	if m.Topic+m.Table == "" || former == nil || former.Topic != m.Topic || d.s.db.o.Catalog.Current().MemberByID(m.ID) == nil {
		return nil, nil
	}
	source, _ := snap.ByID(m.Relation)
	if before.Version(m.ID) == snap.Version(m.ID) && !Redefined(before, snap, m.Published()) && !isComputedAgain(before, snap, source) {
		return nil, nil
	}
	was, err := planUnchecked(before, before.PublicationByID(m.Publication), former)
	if err != nil {
		return nil, nil
	}
	if is, err = planUnchecked(snap, snap.PublicationByID(m.Publication), m); err != nil {
		return nil, nil
	}
	return was, is
}

// keepsRecords refuses a statement that gives events other values, if a member has sent them and cannot take them back.
func (d *definer) keepsRecords(m *catalog.Member, before *catalog.Snapshot) error {
	was, is := d.planIfChanged(m, before)
	if is == nil || !is.Source.OnlyAdds() || d.takesBack(is) || !is.renamesLabels(was) && !isComputedAgain(before, d.s.snapshot(), is.Source) {
		return nil
	}
	if m.Topic != "" && slices.Contains(d.s.repaired, is.Source.ID) && !is.renamesLabels(was) {
		return nil
	}
	if is.Source.AppendOnly {
		return d.keepsSent(is.Source)
	}
	if err := d.freeze(is.Source.ID); err != nil {
		return err
	}
	if empty, err := d.empty(d.ctx, is.Source); err != nil || empty && !is.Source.Expires() && !d.s.snapshot().Sharded(is.Source) {
		return err
	}
	return cannotCorrect(d.s.snapshot(), m, is.Relation)
}

// replaceOutdated replaces the members whose records the transaction has outdated.
func (d *definer) replaceOutdated() error {
	committed, err := d.s.refreshedBase()
	if err != nil || !d.s.migrates {
		return err
	}
	snap := d.s.snapshot()
	isOutdated := func(m *catalog.Member) bool {
		was, is := d.planIfChanged(m, committed)
		switch {
		case is == nil || m.Table != "": // An exporter finds by itself that it must write its table again.
			return false
		case is.Retracts():
			return is.renamesLabels(was) || is.changesFields(was)
		}
		isCorrected := d.takesBack(is) || slices.Contains(d.s.repaired, is.Source.ID)
		return is.Source.AppendOnly && isCorrected && (is.renamesLabels(was) || isComputedAgain(committed, snap, is.Source))
	}
	for _, m := range snap.Members(isOutdated) {
		source, _ := snap.ByID(m.Relation)
		if err := d.succeedMember(snap.PublicationByID(m.Publication), committed.MemberByID(m.ID), source); err != nil {
			return err
		}
	}
	return nil
}

// listSent returns the columns whose values are in the records.
func (r *Records) listSent() []int {
	if r.Bare >= 0 {
		return append(slices.Clip(r.Key), r.Bare)
	}
	return slices.Concat(r.Key, r.Value)
}

// renamesLabels reports whether the records of an earlier plan for the same relation have labels of enums that are now spelled otherwise.
func (r *Records) renamesLabels(was *Records) bool {
	return slices.ContainsFunc(was.listSent(), func(i int) bool {
		return i < len(r.Relation.Columns) && hasOtherLabels(r.Relation.Columns[i].Type, was.Relation.Columns[i].Type)
	})
}

// changesFields reports whether the records of an earlier plan for the same relation have other keys, name a field otherwise, or lack a value.
// A new column with NULL and an unused name outdates no record. A dropped one does so only where consumers find a row by all its fields.
func (r *Records) changesFields(was *Records) bool {
	losesField := len(r.Key) == 0 && slices.ContainsFunc(was.Value, func(i int) bool { return !slices.Contains(r.Value, i) })
	return losesField || !slices.Equal(r.Key, was.Key) || slices.ContainsFunc(r.listSent(), func(i int) bool {
		now := &r.Relation.Columns[i]
		if i >= len(was.Relation.Columns) {
			return now.Before != nil || hasDropped(r.Relation, now.Name)
		}
		then := &was.Relation.Columns[i]
		isNamed := r.Bare < 0 || len(r.Key) > 1 && slices.Contains(r.Key, i)
		return isNamed && now.Name != then.Name || !hasSameFieldNames(now.Type, then.Type)
	})
}

// hasDropped reports whether a table has dropped a column of some name. Records may still have its values.
func hasDropped(table *catalog.Relation, name string) bool {
	return slices.ContainsFunc(table.Columns, func(c catalog.Column) bool { return c.Options[ddl.DroppedAs] == name })
}
