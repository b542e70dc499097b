package catalog

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// BodyUses are the objects that a RETURN or BEGIN ATOMIC body depends on, besides the routines that it calls. Only their schemas
// can be renamed while the routine exists, so their names identify them, also across a rewrite of a table.
type BodyUses struct {
	Relations []RelationUse      `json:"relations,omitempty"`
	Types     []delta.RelationID `json:"types,omitempty"`
	// BareNames are the columns and parameters that the body names without a qualifier. A new column with such a name could change what the
	// name resolves to.
	BareNames []string `json:"bare_names,omitempty"`
}

// RelationUse is a relation with the columns that a body reads or writes.
type RelationUse struct {
	Schema  string   `json:"schema"`
	Name    string   `json:"name"`
	Columns []string `json:"columns,omitempty"`
	// Key is set if a GROUP BY relies on the primary key.
	Key bool `json:"key,omitempty"`
}

// Of returns the use of a relation, or nil.
func (u *BodyUses) Of(r *Relation) *RelationUse {
	for i := range u.Relations {
		if use := &u.Relations[i]; use.Schema == r.Schema && use.Name == r.Name {
			return use
		}
	}
	return nil
}

// RelationsUsedBy lists the relations that a routine's standard body and the defaults of its parameters name.
func (s *Snapshot) RelationsUsedBy(r *Routine) (list []*Relation) {
	add := func(rel *Relation, exists bool) {
		if exists && !slices.Contains(list, rel) {
			list = append(list, rel)
		}
	}
	for _, use := range r.Uses.Relations {
		add(s.Lookup(use.Schema, use.Name))
	}
	for _, p := range r.Params {
		for _, id := range (&Column{Default: p.Default}).Uses() {
			add(s.ByOID(id))
		}
	}
	return list
}
