package schemachange

import (
	"cmp"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// rewrite replaces old by next, and copies all rows. next gets a new id, so that rows of one definition are never decoded by the other, and
// the views and foreign keys that refer to old then refer to next. The rows are written to the same topic, so its consumers see them in
// their new shape.
func (d *definer) rewrite(ctx context.Context, st *plan.Alter, old, next *catalog.Relation) error {
	s, before := d.s, d.s.snapshot()
	if err := d.freeze(old.ID); err != nil {
		return err
	}
	if err := d.freezeChecked(st, old, next); err != nil {
		return err
	}
	deferring := s.session.Writes().Deferring(old.ID) // the changes to old do not outlast the rewrite
	compute, err := s.computed(st, old, next)
	if err != nil {
		return err
	}
	d.renumber(old, next)
	next.Replaces = s.committedID(old)
	s.noteTruncation(old.ID)
	if slices.ContainsFunc(st.Compute, func(c plan.SetColumn) bool {
		return slices.Contains(next.Key, c.Column) && !keepsIdentity(c.Expr, c.Column)
	}) {
		next.KeyEra++ // A key may mean another row from here on, so earlier erasures must not match it.
	}
	rekeyed := !slices.Equal(old.Key, next.Key)
	hasRetiredKeys, err := d.retireKeys(st, old, next)
	if err != nil {
		return err
	}
	if rekeyed || hasRetiredKeys {
		next.Rekeyed = s.stableOffsets(old)
	}
	if err := d.add(&catalog.Record{ID: next.ID, Relation: next, Topic: s.topicOf(old)}); err != nil {
		return err
	}
	if err := s.session.Tx().Rewrite(old.ID, next.ID, func() error { return s.moveRows(ctx, old, next, compute) }); err != nil {
		return err
	}
	if err := d.leavePublications(ctx, old, next); err != nil {
		return err
	}
	if err := d.succeed(old, next); err != nil {
		return err
	}
	if rekeyed {
		if err := d.rekeyReaders(ctx, next, before); err != nil {
			return err
		}
	}
	all := *st
	all.CheckUnique = nil // All unique indexes are checked, because the check also notes their entries for the transaction's later writes.
	for i := range next.Indexes {
		if next.Indexes[i].Unique {
			all.CheckUnique = append(all.CheckUnique, i)
		}
	}
	if err := s.checkAltered(ctx, &all, next); err != nil {
		return err
	}
	if err := d.checkReferring(ctx, st, next, deferring); err != nil {
		return err
	}
	return d.dropUnowned(ctx, st)
}

// renumber gives the successor of a relation, and its indexes and foreign keys, ids of their own. It keeps the relation's OID.
func (d *definer) renumber(old, next *catalog.Relation) {
	next.ID, next.InheritedOID, next.KeyID = d.id(), d.oidToInherit(old), 0
	for i := range next.Indexes {
		next.Indexes[i].ID = 0
	}
	for i := range next.ForeignKeys {
		k := &next.ForeignKeys[i]
		k.ID = 0
		if k.Table == old.ID {
			k.Table, k.Index = next.ID, 0
		}
	}
	d.number(next)
}

// oidToInherit returns the InheritedOID of a relation's successor. Members of an earlier release would not show it, so until the cluster is
// upgraded the successor gets a new OID, as it does on them. A routine of the row type needs the old one, which checkLevel then refuses.
func (d *definer) oidToInherit(old *catalog.Relation) delta.RelationID {
	if log.LevelOf(d.s.db.o.Log) < log.LevelExact && !old.Temporary() && len(routinesOfRows(d.s.snapshot(), old.OID())) == 0 {
		return 0
	}
	return old.OID()
}

// computed returns a function that converts a row of old into a row of next.
func (s *Changer) computed(st *plan.Alter, old, next *catalog.Relation) (func(row.Row) (row.Row, error), error) {
	list := make([]expr.Evaluator, len(st.Compute))
	for i, c := range st.Compute {
		e := c.Expr
		if e == nil {
			e = bind.NextValue(&next.Columns[c.Column])
		}
		var err error
		if list[i], err = expr.Compile(e); err != nil {
			return nil, err
		}
	}
	next.Columns = slices.Clone(next.Columns)
	missing := make(row.Row, len(next.Columns))
	for i := range next.Columns {
		var err error
		if i >= len(old.Columns) {
			if missing[i], err = next.Columns[i].Missing(); err != nil {
				return nil, err
			}
		}
		next.Columns[i].Before = nil // every row has the column now
	}
	rules, err := write.Rules(next)
	if err != nil {
		return nil, err
	}
	ectx := s.session.Expression()
	return func(r row.Row) (row.Row, error) {
		n := slices.Clone(missing)
		copy(n, r)
		for i, c := range st.Compute {
			var err error
			if n[c.Column], err = list[i](ectx, r); err != nil {
				return nil, err
			}
		}
		for i := range next.Columns {
			if next.Columns[i].Dropped {
				n[i] = row.Null
			}
		}
		return n, rules.Generate(n)
	}, nil
}

// succeed points the views and foreign keys that refer to old at next, and drops old. The topic stays.
func (d *definer) succeed(old, next *catalog.Relation) error {
	snap := d.s.snapshot()
	if err := d.moveRejected(old, next); err != nil {
		return err
	}
	for _, v := range snap.Dependents(old.ID) {
		if v.Kind == catalog.Rejected {
			continue
		}
		reader := clone(v)
		reader.DependsOn = slices.Clone(v.DependsOn)
		reader.DependsOn[slices.Index(reader.DependsOn, old.ID)] = next.ID
		if err := d.add(&catalog.Record{ID: v.ID, Relation: reader}); err != nil {
			return err
		}
	}
	for _, child := range snap.Referring(old.ID) {
		if child.ID == old.ID {
			continue
		}
		referring := clone(child)
		for i := range referring.ForeignKeys {
			if k := &referring.ForeignKeys[i]; k.Table == old.ID {
				k.Table = next.ID
				k.Index, _, _ = next.UniqueKey(k.Referred) // its indexes are new
			}
		}
		if err := d.add(&catalog.Record{ID: child.ID, Relation: referring, Topic: d.s.topicOf(child)}); err != nil {
			return err
		}
	}
	return d.add(&catalog.Record{ID: old.ID, Dropped: true})
}

// moveBytes is how many bytes of rows a rewrite passes to the transaction at once.
const moveBytes = 512 << 10

// RefuseRewritten fails if a function that ALTER TABLE has called uses the table whose rows it computes. That table has only the rows that
// are copied so far.
func (s *Changer) RefuseRewritten(rel *catalog.Relation) error {
	if rel.ID != s.rewriting {
		return nil
	}
	return errs.SQL(codes.ObjectInUse, "cannot use %q while ALTER TABLE is rewriting it", rel.Name).
		WithHint("Add a column, fill it with UPDATE, and then drop the old column.")
}

// moveRows writes what compute makes of each row of old into its successor.
func (s *Changer) moveRows(ctx context.Context, old, next *catalog.Relation, compute func(row.Row) (row.Row, error)) error {
	outer := s.rewriting
	s.rewriting = next.ID
	defer func() { s.rewriting = outer }()
	var moved []row.Row
	var size int64
	flush := func() error {
		// Load takes all rows or none. Rows that it refuses are written one by one, which finds the duplicate key if there is one.
		loaded, err := s.session.Tx().Load(next, nil, moved)
		for i := 0; i < len(moved) && !loaded && err == nil; i++ {
			err = s.place(next, moved[i])
		}
		moved, size = moved[:0], 0
		if err != nil {
			return err
		}
		return s.fits()
	}
	err := s.eachRow(ctx, old, func(r row.Row) error {
		r, err := compute(r)
		if err != nil {
			return err
		}
		for _, k := range next.Key {
			if r[k].IsNull() {
				return cmp.Or(flush(), error(errs.SQL(codes.NotNullViolation, "column %q of relation %q contains null values", next.Columns[k].Name, next.Name)))
			}
		}
		moved = append(moved, r)
		size += r.Bytes()
		if size < moveBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// place writes a row of a relation that nobody else knows yet: it needs no lock.
func (s *Changer) place(rel *catalog.Relation, r row.Row) error {
	key := rows.Key(nil, rel, r)
	if _, taken := s.session.Tx().Own(rel.ID, key); taken {
		return duplicates(rel, rel.KeyName, rel.Key, r)
	}
	if err := s.session.Tx().Write(txn.Change{Relation: rel, Key: key, New: r}); err != nil {
		return err
	}
	return s.fits()
}

// fits fails when the transaction holds more than it may.
func (s *Changer) fits() error {
	if limit := s.db.o.MaxTransaction; s.session.Tx().Size() > int64(limit) {
		return errs.SQL(codes.OutOfMemory, "the transaction has changed more than %v of rows", limit)
	}
	return nil
}

// duplicates returns the error 23505 for a duplicate key that is found while a unique index is built.
func duplicates(rel *catalog.Relation, name string, columns []int, r row.Row) error {
	return &errs.Error{Kind: errs.Constraint, State: codes.UniqueViolation, Schema: rel.Schema, Table: rel.Name, Constraint: name,
		Message: "could not create unique index \"" + name + "\"", Detail: write.KeyText(rel, columns, r) + " is duplicated."}
}
