package apply

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file carries out the actions of foreign keys (CASCADE, SET NULL, SET DEFAULT) when a record from a Kafka producer, as opposed to
// SQL, deletes a referenced row or changes a referenced unique value. All effects are computed and checked in memory first, so the record
// is either applied with all of them or not at all. The effects have no records of their own: like the rows, they follow from the log's
// prefix.

// effect is one change. old is the row that it replaces, and now is the row to which references to old should point afterwards, or nil.
type effect struct {
	ingest.RecordChange
	old, now row.Row
}

// effects are the changes that a producer's change of one row causes through foreign keys, beginning with that change itself.
type effects struct {
	a    *Applier
	list []effect
	at   map[string]int // the index in list of the last effect on each row, by relation and key
	// kept are the references through NO ACTION or RESTRICT foreign keys. They are checked when all effects are known.
	kept []kept
	// vacated are the unique values that no row has after all effects, by index and value. removes fills it.
	vacated map[string]bool
}

type kept struct {
	child *catalog.Relation
	fk    *catalog.ForeignKey
	key   []byte
	by    int // the index of the effect that removed the key
}

// consequences returns the changes that a producer's change of a row causes in referencing rows, or the violation of a constraint that
// forbids it.
func (a *Applier) consequences(c *ingest.RecordChange) ([]ingest.RecordChange, *obstacle, error) {
	referred := false
	for _, fk := range rows.Referring(a.o.Catalog.Current(), c.Relation) {
		referred = referred || c.Row == nil || fk.Index != 0
	}
	if !referred {
		return nil, nil, nil
	}
	encoded, found, err := a.batch.Get(c.Relation.ID, c.Key)
	if err != nil || !found {
		return nil, nil, err
	}
	old, err := rows.Decode(c.Relation, encoded)
	if err != nil {
		return nil, nil, err
	}
	e := &effects{a: a, at: map[string]int{}}
	e.add(effect{*c, old, c.Row})
	for i := 0; i < len(e.list); i++ {
		if o, err := e.spread(i); o != nil || err != nil {
			return nil, o, err
		}
	}
	if o, err := e.checkAll(); o != nil || err != nil {
		return nil, o, err
	}
	var out []ingest.RecordChange
	for i := 1; i < len(e.list); i++ {
		if c := &e.list[i].RecordChange; e.at[place(c.Relation.ID, c.Key)] == i {
			out = append(out, *c)
		}
	}
	return out, nil, nil
}

func (e *effects) add(f effect) {
	e.at[place(f.Relation.ID, f.Key)] = len(e.list)
	e.list = append(e.list, f)
}

// spread finds the rows that reference a key which effect i removes, and applies the ON DELETE or ON UPDATE actions of their foreign keys.
func (e *effects) spread(i int) (*obstacle, error) {
	f := e.list[i]
	if f.old == nil {
		return nil, nil
	}
	for child, fk := range rows.Referring(e.a.o.Catalog.Current(), f.Relation) {
		key, ok := rows.Named(f.Relation, fk, f.old)
		if !ok || len(fk.Key) == 0 { // a foreign key has no index if an early release created it
			continue
		}
		if f.now != nil {
			if is, ok := rows.Named(f.Relation, fk, f.now); ok && string(is) == string(key) {
				continue
			}
		}
		action := fk.OnDelete
		if f.now != nil {
			action = fk.OnUpdate
		}
		if action == catalog.NoAction || action == catalog.Restrict {
			e.kept = append(e.kept, kept{child, fk, key, i})
			continue
		}
		some, err := e.a.isReferenced(child, fk, key, &f.RecordChange, f.old)
		if err != nil {
			return nil, err
		}
		if !some {
			continue
		}
		err = e.children(child, fk, key, func(at []byte, r row.Row) (*obstacle, error) { return e.follow(child, f.Relation, fk, at, r, f.now) })
		if o, ok := err.(stopped); ok {
			return o.obstacle, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// stopped is the error with which children returns the violation of a constraint that its callback has found.
type stopped struct{ *obstacle }

func (s stopped) Error() string { return s.reason }

// children calls fn with each row that references key, as the effects so far have left that row.
func (e *effects) children(child *catalog.Relation, fk *catalog.ForeignKey, key []byte, fn func(at []byte, r row.Row) (*obstacle, error)) error {
	var found [][]byte
	it := e.a.batch.IndexScan(fk.ID, key, row.After(key), false)
	for it.Next() {
		found = append(found, slices.Clone(it.Value()))
	}
	if err := it.Close(); err != nil {
		return err
	}
	for _, at := range found {
		var r row.Row
		if i, ok := e.at[place(child.ID, at)]; ok {
			r = e.list[i].Row
		} else {
			encoded, found, err := e.a.batch.Get(child.ID, at)
			if err != nil {
				return err
			}
			if !found {
				return errs.New(errs.Corrupt, "the index of %q refers to a missing row", fk.Name)
			}
			if r, err = rows.Decode(child, encoded); err != nil {
				return err
			}
		}
		if r == nil {
			continue
		}
		if to, ok := rows.Refers(e.a.o.Catalog.Current(), child, fk, r); !ok || string(to.Key) != string(key) {
			continue
		}
		o, err := fn(at, r)
		if err != nil {
			return err
		}
		if o != nil {
			return stopped{o}
		}
	}
	return nil
}

// follow applies the ON DELETE or ON UPDATE action of fk to the child row r, whose key is at. now is the new parent row, or nil if the
// parent was deleted.
func (e *effects) follow(child, parent *catalog.Relation, fk *catalog.ForeignKey, at []byte, r, now row.Row) (*obstacle, error) {
	next, err := write.Consequence(child, parent, fk, r, now, func(column int) (row.Value, error) {
		c := &child.Columns[column]
		if c.Default != "" && c.Const == nil {
			return row.Null, errs.New(errs.Invalid, "the default of column %q is no constant", c.Name)
		}
		if c.Const == nil {
			return row.Null, nil
		}
		return row.ParseStored(c.Type, *c.Const)
	})
	if err != nil {
		return &obstacle{place(fk.ID, at), err.Error()}, nil
	}
	if next == nil {
		e.add(effect{ingest.RecordChange{Relation: child, Key: at}, r, nil})
		return nil, nil
	}
	codec, err := e.a.codec(child)
	if err == nil {
		err = codec.Generate(next)
	}
	if err != nil { // such as a division by zero in a generated column
		return &obstacle{place(fk.ID, at), fmt.Sprintf("%v in table %q", err, child.Name)}, nil
	}
	key := rows.Key(nil, child, next)
	if string(key) == string(at) {
		e.add(effect{ingest.RecordChange{Relation: child, Key: key, Row: next, Encoded: rows.Encode(next)}, r, next})
		return nil, nil
	}
	if _, taken, err := e.a.batch.Get(child.ID, key); err != nil || taken {
		return &obstacle{place(child.ID, key), fmt.Sprintf("duplicate key value violates unique constraint %q", child.KeyName)}, err
	}
	e.add(effect{ingest.RecordChange{Relation: child, Key: at}, r, next})
	e.add(effect{ingest.RecordChange{Relation: child, Key: key, Row: next, Encoded: rows.Encode(next)}, nil, next})
	return nil, nil
}

// checkAll checks the rows that all cascading changes leave behind, and returns the first violation of a constraint.
func (e *effects) checkAll() (*obstacle, error) {
	for _, k := range e.kept {
		by := &e.list[k.by]
		refused := &obstacle{place(k.fk.ID, k.key), fmt.Sprintf("deletion violates foreign key constraint %q on table %q", k.fk.Name, k.child.Name)}
		some, err := e.a.isReferenced(k.child, k.fk, k.key, &by.RecordChange, by.old)
		if err != nil {
			return nil, err
		}
		if some && len(e.list) > 1 { // other effects may have removed the referencing rows
			err = e.children(k.child, k.fk, k.key, func([]byte, row.Row) (*obstacle, error) { return refused, nil })
			_, some = err.(stopped)
			if err != nil && !some {
				return nil, err
			}
		}
		if some {
			return refused, nil
		}
	}
	for i := 1; i < len(e.list); i++ {
		f := &e.list[i]
		if f.Row == nil || e.at[place(f.Relation.ID, f.Key)] != i {
			continue
		}
		if o, err := e.checkRow(f); o != nil || err != nil {
			return o, err
		}
	}
	return nil, nil
}

// checkRow checks a row that an ON DELETE or ON UPDATE action has written against the constraints of its table, and returns the first
// violation.
func (e *effects) checkRow(f *effect) (*obstacle, error) {
	codec, err := e.a.codec(f.Relation)
	if err != nil {
		return &obstacle{place(f.Relation.ID, f.Key), fmt.Sprintf("%v in table %q", err, f.Relation.Name)}, nil
	}
	if reason := codec.Invalid(f.Row); reason != "" {
		return &obstacle{place(f.Relation.ID, f.Key), fmt.Sprintf("%s in table %q", reason, f.Relation.Name)}, nil
	}
	for fk, to := range rows.References(e.a.o.Catalog.Current(), f.Relation, f.Row) {
		if to.Parent != nil && e.removes(to) {
			return &obstacle{placeOf(fk, to), fmt.Sprintf("violates foreign key constraint %q", fk.Name)}, nil
		}
	}
	return e.a.conflict(&f.RecordChange, func(to rows.Reference) bool {
		if to.Index != 0 { // the value may be in a row that the effects have changed
			return slices.ContainsFunc(e.list, func(f effect) bool {
				return f.Relation.ID == to.Parent.ID && f.Row != nil && hasEntry(to, f.Row)
			})
		}
		i, ok := e.at[place(to.Parent.ID, to.Key)]
		return ok && e.list[i].Row != nil
	})
}

// removes reports whether the effects remove a referenced row or unique value, which the batch still has.
func (e *effects) removes(to rows.Reference) bool {
	if to.Index == 0 {
		i, ok := e.at[place(to.Parent.ID, to.Key)]
		return ok && e.list[i].Row == nil
	}
	if e.vacated == nil {
		e.vacated = map[string]bool{}
		for _, f := range e.list {
			e.noteUnique(f.Relation, f.old, true)
		}
		for i, f := range e.list {
			if e.at[place(f.Relation.ID, f.Key)] == i {
				e.noteUnique(f.Relation, f.Row, false)
			}
		}
	}
	return e.vacated[place(to.Index, to.Key)] && to.Parent.Mapping > 0 // releases with Mapping 0 lacked this check, and so must their replay
}

func (e *effects) noteUnique(rel *catalog.Relation, r row.Row, vacated bool) {
	if r == nil {
		return
	}
	for x, entry := range rows.Unique(rel, r) {
		e.vacated[place(x.ID, entry)] = vacated
	}
}

// hasEntry reports whether r has the referenced value in the referenced unique index.
func hasEntry(to rows.Reference, r row.Row) bool {
	for x, entry := range rows.Unique(to.Parent, r) {
		if x.ID == to.Index && string(entry) == string(to.Key) {
			return true
		}
	}
	return false
}

// touchReferring adds to the tables that a replayed tick has changed those that its changes may have reached by foreign keys.
func (a *Applier) touchReferring() {
	snap := a.o.Catalog.Current()
	var queue []*catalog.Relation
	for _, rel := range a.touched {
		queue = append(queue, rel)
	}
	for len(queue) > 0 {
		rel := queue[0]
		queue = queue[1:]
		for child, fk := range rows.Referring(snap, rel) {
			if _, known := a.touched[child.ID]; known || fk.OnDelete == catalog.NoAction && fk.OnUpdate == catalog.NoAction {
				continue
			}
			a.touched[child.ID] = child
			queue = append(queue, child)
		}
	}
}
