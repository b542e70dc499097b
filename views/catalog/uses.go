package catalog

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// A Snapshot indexes its relations by what their definitions use, so that a change of the catalog need not visit the unrelated ones.

// use is a key of that index. of is the relation that is used, for the kinds that have one.
type use struct {
	kind useKind
	of   delta.RelationID
}

type useKind uint32

const (
	inQuery      useKind = iota // a view's query reads it
	asRejected                  // a Rejected relation holds its rejected records
	inForeignKey                // a foreign key refers to it
	asOwner                     // a column owns it, a sequence
	inDefault                   // a column's default names it
	asOID                       // it has taken over the OID
	// These two kinds use no relation, so their use.of is 0.
	usesPolicies
	usesTime
)

func (r *Relation) listUses() (uses []use) {
	add := func(kind useKind, ids ...delta.RelationID) {
		for _, id := range ids {
			uses = append(uses, use{kind, id})
		}
	}
	if r.Kind == Stream || r.Retention > 0 || r.Final || r.Temporal {
		add(usesTime, 0)
	}
	if r.PartOf != 0 { // An internal part of a view is not listed as a user, because the view itself is.
		return uses
	}
	add(inQuery, r.DependsOn...)
	if r.InheritedOID != 0 {
		add(asOID, r.InheritedOID)
	}
	if r.Of != 0 {
		add(asRejected, r.Of)
	}
	for i := range r.ForeignKeys {
		add(inForeignKey, r.ForeignKeys[i].Table)
	}
	for i := range r.Columns {
		add(asOwner, r.Columns[i].Owns...)
		add(inDefault, r.Columns[i].Uses()...)
	}
	if len(r.Policies) > 0 {
		add(usesPolicies, 0)
	}
	return uses
}

// editUses applies edit to the set in byUse of everything that r uses.
func (s *Snapshot) editUses(r *Relation, edit func(*relationSet)) {
	for _, u := range r.listUses() {
		editSet(&s.byUse, u, edit)
	}
}

// listUsers returns the relations with a use, in the order of their ids.
func (s *Snapshot) listUsers(kind useKind, of delta.RelationID) []*Relation {
	users := s.byUse.at(use{kind, of})
	if users.len() == 0 { // Writes ask for each row, and most tables have no user.
		return nil
	}
	return slices.Collect(users.all())
}

// ByOID finds a relation by its OID, or else by its id. While a statement rewrites a table, it finds the successor.
func (s *Snapshot) ByOID(oid delta.RelationID) (*Relation, bool) {
	if heirs := s.listUsers(asOID, oid); heirs != nil {
		return heirs[len(heirs)-1], true
	}
	return s.ByID(oid)
}

// Dependents lists the relations whose query reads id, and its Rejected relation.
func (s *Snapshot) Dependents(id delta.RelationID) []*Relation {
	list := append(s.listUsers(inQuery, id), s.listUsers(asRejected, id)...)
	sortByID(list)
	return list
}

// IsReadByView reports whether the query of a view reads id.
func (s *Snapshot) IsReadByView(id delta.RelationID) bool {
	return s.byUse.at(use{inQuery, id}).len() > 0
}

// Referring lists the tables with a foreign key to id, sorted by their ids. The table id itself may be among them.
func (s *Snapshot) Referring(id delta.RelationID) []*Relation { return s.listUsers(inForeignKey, id) }

// IsReferredTo reports whether some table has a foreign key to id.
func (s *Snapshot) IsReferredTo(id delta.RelationID) bool {
	return s.byUse.at(use{inForeignKey, id}).len() > 0
}

// OwnerOf finds the column that owns a sequence, and with which the sequence is dropped.
func (s *Snapshot) OwnerOf(sequence delta.RelationID) (r *Relation, column int, ok bool) {
	owners := s.listUsers(asOwner, sequence)
	if len(owners) == 0 {
		return nil, 0, false
	}
	return owners[0], slices.IndexFunc(owners[0].Columns, func(c Column) bool { return slices.Contains(c.Owns, sequence) }), true
}

// Users lists the tables with a column whose default names the relation of an OID.
func (s *Snapshot) Users(oid delta.RelationID) []*Relation { return s.listUsers(inDefault, oid) }

// WithPolicies is Relations restricted to the relations that have a row security policy.
func (s *Snapshot) WithPolicies() []*Relation {
	return slices.DeleteFunc(s.listUsers(usesPolicies, 0), s.isUnlisted)
}

// Timed lists the relations, internal ones included, for which it matters when rows arrive: streams, relations with a retention, final
// views and temporal joins.
func (s *Snapshot) Timed() []*Relation { return s.listUsers(usesTime, 0) }
