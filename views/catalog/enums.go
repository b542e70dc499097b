package catalog

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/row"
)

// Enums are the versions of the enums that one snapshot has. Each type in the snapshot's definitions is bound to them, so code that has a
// definition reads and writes the labels of that snapshot. A dropped enum stays until it is pruned, because a dropped column keeps its type.
type Enums struct {
	byOID persistentMap[row.OID, *row.Enum]
	// committed has, by OID, a pointer to each enum's newest committed version. All snapshots of a Catalog share it, those of transactions too.
	committed *sync.Map
	// snapshot resolves the routines and composite types that stored expressions name. It is nil in a definition without such names, so
	// that the definition does not keep the snapshot alive.
	snapshot *Snapshot
}

// Enums returns the snapshot's enums.
func (s *Snapshot) Enums() Enums {
	e := s.enums
	e.snapshot = s
	return e
}

// Snapshot returns the catalog in which stored expressions find their routines and composite types, or nil.
func (e Enums) Snapshot() *Snapshot { return e.snapshot }

// Lookup returns an enum, or nil.
func (e Enums) Lookup(oid row.OID) *row.Enum { return e.byOID.at(oid) }

// Bind returns a type with this version of the enums in it.
func (e Enums) Bind(t row.Type) row.Type { return t.MapEnums(e.bind) }

func (e Enums) bind(t row.Type) row.Type {
	switch enum := e.Lookup(t.EnumOID()); {
	case enum == nil:
		return t
	case enum.OID == t.OID:
		return enum.Type()
	default: // t is the enum's array type.
		return enum.Type().Array()
	}
}

// define adds a version of an enum.
func (e *Enums) define(t *UserType, version uint64) *row.Enum {
	committed, _ := e.committed.LoadOrStore(t.OID(), new(atomic.Pointer[row.Enum]))
	enum := row.NewEnum(row.Enum{OID: t.OID(), Version: version, Name: t.Name, StoredName: cmp.Or(t.StoredName, t.Name), Labels: t.Labels,
		Committed: committed.(*atomic.Pointer[row.Enum])})
	e.byOID.set(enum.OID, enum)
	return enum
}

// BindRelation binds a definition that is not part of a snapshot yet to these enums. It copies slices before changing them, because an
// older definition may share them.
func (e Enums) BindRelation(r *Relation) {
	r.Enums = e
	r.HasAddedFields = slices.ContainsFunc(r.Columns, func(c Column) bool { return c.Type.HasAddedField() })
	if !r.mentions(`"`+routineQualifier) && !r.mentions(userTypeStart) {
		r.Enums.snapshot = nil
	}
	if slices.ContainsFunc(r.Columns, func(c Column) bool { return c.Type != e.Bind(c.Type) }) {
		r.Columns = slices.Clone(r.Columns)
		for i := range r.Columns {
			r.Columns[i].Type = e.Bind(r.Columns[i].Type)
		}
	}
	if slices.ContainsFunc(r.Exprs, func(x Expr) bool { return x.Type != e.Bind(x.Type) }) {
		r.Exprs = slices.Clone(r.Exprs)
		for i := range r.Exprs {
			r.Exprs[i].Type = e.Bind(r.Exprs[i].Type)
		}
	}
}

// Rebound returns a copy of a definition that is bound to these enums, or nil if the definition does not use the enum oid.
func (e Enums) Rebound(r *Relation, oid row.OID) *Relation {
	if !r.usesEnum(oid) && !r.mentions(`"`+routineQualifier) { // the body of a routine may use any enum
		return nil
	}
	next := *r
	e.BindRelation(&next)
	return &next
}

// usesEnum reports whether a column has the enum, or a stored expression names it.
func (r *Relation) usesEnum(oid row.OID) bool {
	return r.mentions(`"`+strconv.FormatUint(uint64(oid), 10)+`"`) || slices.ContainsFunc(r.Columns, func(c Column) bool { return c.Type.UsesEnum(oid) })
}

// mentions reports whether a stored expression contains a text.
func (r *Relation) mentions(name string) bool {
	inCheck := func(k Check) bool { return strings.Contains(k.Expr, name) }
	inExpr := func(x Expr) bool { return strings.Contains(x.Text, name) }
	inTrigger := func(t TriggerDef) bool { return strings.Contains(t.When, name) }
	inColumn := func(c Column) bool {
		return strings.Contains(c.Expression(), name) || c.Domain != nil && slices.ContainsFunc(c.Domain.Checks, inCheck)
	}
	return slices.ContainsFunc(r.Checks, inCheck) || slices.ContainsFunc(r.Exprs, inExpr) ||
		slices.ContainsFunc(r.Triggers, inTrigger) || slices.ContainsFunc(r.Columns, inColumn)
}

// applyEnum binds the snapshot's definitions to a new version of an enum. Their own version numbers do not change.
func (s *Snapshot) applyEnum(t *UserType, version uint64) {
	known := s.enums.Lookup(t.OID()) != nil
	t.enum = s.enums.define(t, version)
	if !known {
		return
	}
	for r := range s.byID.all() {
		if next := s.Enums().Rebound(r, t.OID()); next != nil {
			s.remove(r)
			s.put(next)
		}
	}
	for id, u := range s.types {
		if u.Domain != nil && u.Domain.Base.EnumOID() == t.OID() {
			next := *u
			s.enums.bindDomain(&next)
			s.types[id] = &next
		}
	}
}

func (e Enums) bindDomain(t *UserType) {
	if base := e.Bind(t.Domain.Base); base != t.Domain.Base {
		d := *t.Domain
		d.Base, t.Domain = base, &d
	}
}

// ReboundSince yields the old and the new definition of each relation that differs from the snapshot before. It is called after
// a catalog record that changes a type, which replaces the definitions that use the type without changing their versions.
func (s *Snapshot) ReboundSince(before *Snapshot) iter.Seq2[*Relation, *Relation] {
	return func(yield func(before, after *Relation) bool) {
		if s.byID == before.byID {
			return
		}
		for r := range s.byID.all() {
			if was := before.byID.at(r.ID); was != r && !yield(was, r) {
				return
			}
		}
	}
}
