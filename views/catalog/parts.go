package catalog

import "iter"

// Naming returns the relations of a schema that have a primary key, an index or a constraint named part, in the order of their ids.
func (s *Snapshot) Naming(schema, part string) iter.Seq[*Relation] {
	return s.byConstraintName.at(nameIn(s.database, schema, part)).all()
}

// editConstraintNames applies edit to the set in byConstraintName of each name that r's primary key, indexes and constraints have.
func (s *Snapshot) editConstraintNames(r *Relation, edit func(*relationSet)) {
	parts := []string{r.KeyName}
	for _, x := range r.Indexes {
		parts = append(parts, x.Name)
	}
	for _, x := range r.Checks {
		parts = append(parts, x.Name)
	}
	for _, x := range r.ForeignKeys {
		parts = append(parts, x.Name)
	}
	for _, part := range parts {
		editSet(&s.byConstraintName, nameIn(r.Database, r.Schema, part), edit)
	}
}
