package catalog

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// This file dates privileges, because a grant opens no rows that were gone before it. The dates are not stored: each start computes them
// from the catalog's records, so they are the Positions of the commits, and cover the grants of every release.

// Dates are the Positions of the changes to a relation that may have shown a role more rows or columns than before.
type Dates struct {
	// FilteredSince is the last change of its row security, or of a plain view's query, options or owner.
	FilteredSince log.Position
	// OwnedSince is the last change of its owner.
	OwnedSince log.Position
	// NarrowedAt is the first Position at which it has had fewer columns than its records, or zero.
	NarrowedAt log.Position
	// RestatedAt is the Position of a stream's last Restatement. DroppedNames are the names that its dropped columns have had.
	RestatedAt   log.Position
	DroppedNames []string
	// Moves are its latest changes of schema, oldest first.
	Moves []Move
}

// Move says when a relation has left a schema. From is 0 if that is not remembered.
type Move struct {
	From delta.RelationID
	At   log.Position
}

// EndedGrant is a span of the log in which a role has had a privilege.
type EndedGrant struct {
	To           uint32
	Since, Until log.Position
}

// maxRemembered bounds the ended grants and the moves of an object. Forgetting one only shortens a role's past.
const maxRemembered = 64

// Refiltered returns the Position of the last change that may alter what a routine returns for the same rows. A routine may name any other
// routine or view, so this is one Position for all of them.
func (s *Snapshot) Refiltered() log.Position { return s.refiltered }

// dateAccess sets the dates in the definition that the record r has added to the snapshot old, which has made it s. The caller holds mu.
func (c *Catalog) dateAccess(old, s *Snapshot, r *Record, at log.Position) {
	committed := c.current.Load()
	switch {
	case r.Routine != nil:
		r.Routine.Since = at
		if before := old.Routine(r.ID); before != nil && (r.Dropped || !before.SameBehavior(r.Routine) || before.OwnerID() != r.Routine.OwnerID()) {
			s.refiltered = at
		}
	case r.Dropped:
		if before := old.byID.at(r.ID); before != nil && before.Kind == View {
			s.refiltered = at
		}
	case r.Database != nil:
		before := &Access{Owner: r.Database.Owner}
		if d, ok := old.DatabaseByID(r.ID); ok {
			before = &d.Access
		}
		r.Database.date(before, ClassDatabase, Connect, at)
	case r.Namespace != nil && r.Namespace.ACL != nil:
		before := &Access{ACL: ACL{}}
		if n := committed.NamespaceByID(r.ID); n != nil {
			before = &n.Access
		}
		s.namespaces[r.Namespace.key()].date(before, ClassSchema, Usage, at)
	case r.Relation != nil:
		rel := r.Relation
		// The relation that this one replaces may have been dropped earlier in the same append.
		same, replaced, dropped := old.byID.at(r.ID), old.byID.at(rel.Replaces), committed.byID.at(rel.Replaces)
		before := cmp.Or(same, replaced, dropped, &Relation{})
		rel.dateAccess(before, at)
		then := old
		if before == dropped && same == nil {
			then = committed
		}
		// A schema that has only been renamed keeps its id, and its old name is free.
		from, to := then.namespaceIn(before.Database, before.Schema), s.namespaceIn(rel.Database, rel.Schema)
		if from != nil && to != nil && from.ID != to.ID {
			rel.noteMove(from, at)
		}
		if before.ID == 0 && rel.IsTableOrStream() && rel.isNarrowerThan(c.mu.topics[rel.Topic].declared) {
			rel.NarrowedAt = at
		}
		rel.noteFormerSources(committed, before, at)
		if rel.FilteredSince == at || rel.Kind == View && before.ID != 0 && before.key() != rel.key() {
			s.refiltered = at
		}
	}
}

// dateAccess sets the dates of a new definition from those of the definition before it, which is empty for a new relation.
func (r *Relation) dateAccess(before *Relation, at log.Position) {
	r.date(&before.Access, ClassRelation, Select, at)
	r.Columns = slices.Clone(r.Columns)
	for i := range r.Columns {
		var was ACL
		place := i
		if r.Kind == MaterializedView && r.ID != before.ID { // A replacement may have its columns in other places.
			place = before.ColumnIndex(r.Columns[i].Name)
		}
		if place >= 0 && place < len(before.Columns) {
			was = before.Columns[place].ACL
		}
		r.Columns[i].ACL = r.Columns[i].ACL.dated(was, Select, at)
	}

	r.Dates = before.Dates
	if r.Kind == Stream {
		r.DroppedNames = r.AppendDroppedNames(r.DroppedNames, before)
	}
	if before.ID != 0 && !r.filtersAlike(before) {
		r.FilteredSince = at
	}
	if before.ID != 0 && r.OwnerID() != before.OwnerID() {
		r.OwnedSince = at
	}
	isRewrittenStream := r.Kind == Stream && before.ID != 0 && before.ID != r.ID
	if r.NarrowedAt.IsZero() && (isRewrittenStream || slices.ContainsFunc(r.Columns, func(c Column) bool { return c.Dropped })) {
		r.NarrowedAt = at
	}
}

// filtersAlike reports whether r shows no rows that the definition before it hid from a role with SELECT.
func (r *Relation) filtersAlike(before *Relation) bool {
	if r.Kind == View && (r.Query != before.Query || r.OwnerID() != before.OwnerID() || !maps.Equal(r.Options, before.Options)) {
		return false
	}
	return !before.Enabled || reflect.DeepEqual(r.Security, before.Security)
}

// isNarrowerThan reports whether the records that the topic of a new relation has may have fields for which it has no column. earlier is the
// topic's last declaration, or nil. Nothing is known of the records of a topic that has had none.
func (r *Relation) isNarrowerThan(earlier *Relation) bool {
	if earlier == nil {
		return r.OverExternalTopic || r.Starts != nil && !r.CreatedTopic
	}
	return !earlier.NarrowedAt.IsZero() || slices.ContainsFunc(earlier.Columns, func(c Column) bool { return !c.Hidden && r.ColumnIndex(c.Name) < 0 })
}

// noteMove adds a move from a schema.
func (d *Dates) noteMove(from *Namespace, at log.Position) {
	d.Moves = slices.Concat(d.Moves, []Move{{From: from.ID, At: at}})
	if len(d.Moves) > maxRemembered {
		d.Moves = d.Moves[1:]
		d.Moves[0].From = 0
	}
}

// date sets the dates of a privilege in the grants that follow those of before.
func (a *Access) date(before *Access, class Class, right Right, at log.Position) {
	was := before.Grants(class)
	a.ACL, a.Ended = a.ACL.dated(was, right, at), slices.Clip(before.Ended)
	for _, g := range was {
		stays := func(now Grant) bool { return now.To == g.To && now.Rights&right != 0 }
		if g.Rights&right != 0 && !slices.ContainsFunc(a.Grants(class), stays) {
			a.Ended = append(a.Ended, EndedGrant{To: g.To, Since: g.Since, Until: at})
		}
	}
	a.Ended = a.Ended[max(0, len(a.Ended)-maxRemembered):]
}

// dated returns a copy of the ACL whose grants of a privilege have their Since: that of the grantee in the ACL before, or else at.
func (a ACL) dated(before ACL, right Right, at log.Position) ACL {
	out := slices.Clone(a)
	for i := range out {
		g := &out[i]
		g.Since = log.Position{}
		if g.Rights&right == 0 {
			continue
		}
		g.Since = at
		for _, was := range before {
			if was.To == g.To && was.Rights&right != 0 {
				g.Since = was.Since
			}
		}
	}
	return out
}
