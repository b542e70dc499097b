package write

import (
	"bytes"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// keyText prints columns of a row as PostgreSQL's error details do.
func keyText(rel *catalog.Relation, columns []int, r row.Row) string {
	var names, values []byte
	for n, i := range columns {
		if n > 0 {
			names, values = append(names, ", "...), append(values, ", "...)
		}
		names = append(names, rel.NameOf(i)...)
		values = row.AppendText(values, rel.TypeOf(i), rel.Value(i, r))
	}
	return "Key (" + string(names) + ")=(" + string(values) + ")"
}

// duplicate is the 23505 of a key.
func duplicate(rel *catalog.Relation, name string, columns []int, r row.Row) error {
	return &errs.Error{Kind: errs.Constraint, State: codes.UniqueViolation, Schema: rel.Schema, Table: rel.Name, Constraint: name,
		Message: "duplicate key value violates unique constraint \"" + name + "\"",
		Detail:  keyText(rel, columns, r) + " already exists."}
}

// taken looks whether another row than the one at key has r's entry in one of the unique indexes, locking the entries that r gets and
// those that old, the row in whose place it stands, gives up. It gives the index and the other row's key.
func (t *Table) taken(ctx context.Context, old, r row.Row, key []byte) (*catalog.Index, []byte, error) {
	for i := range t.Relation.Indexes {
		x := &t.Relation.Indexes[i]
		if !x.Unique {
			continue
		}
		entry, ok := rows.Entry(t.Relation, x, r)
		if old != nil {
			before, had := rows.Entry(t.Relation, x, old)
			if had && ok && bytes.Equal(before, entry) {
				continue
			}
			if had {
				if err := t.vacate(ctx, x, before, key); err != nil {
					return nil, nil, err
				}
			}
		}
		if !ok {
			continue
		}
		if err := t.tx.LockEntry(ctx, x.ID, entry, t.wait); err != nil {
			return nil, nil, err
		}
		if x.Deferrable { // judged at the end
			continue
		}
		other, found := t.tx.Claimed(x.ID, entry)
		if !found {
			var err error
			if other, found, err = t.tx.Entry(ctx, x.ID, entry); err != nil {
				return nil, nil, err
			}
		}
		if found && !bytes.Equal(other, key) {
			holds, err := t.holds(ctx, t.Relation, x, other, entry)
			if err != nil {
				return nil, nil, err
			}
			if holds {
				return x, other, nil
			}
		}
		if err := t.tx.Claim(x.ID, entry, key); err != nil {
			return nil, nil, err
		}
	}
	return nil, nil, nil
}

// vacate locks the entry that the row at key gives up: whoever wants it waits whether it does. Rows that refer to it must be gone.
func (t *Table) vacate(ctx context.Context, x *catalog.Index, entry, key []byte) error {
	for _, fk := range rows.Referring(t.o.Catalog(), t.Relation) {
		if fk.Index != x.ID {
			continue
		}
		if _, _, _, err := t.tx.Lock(ctx, t.Relation.ID, key, plan.ForUpdate, t.wait); err != nil {
			return err
		}
		break
	}
	return t.tx.LockEntry(ctx, x.ID, entry, t.wait)
}

// holder finds the row that has an entry of a unique index, as the transaction leaves it.
func (s *Statement) holder(ctx context.Context, rel *catalog.Relation, index delta.RelationID, entry []byte) (key []byte, found bool, err error) {
	i := slices.IndexFunc(rel.Indexes, func(x catalog.Index) bool { return x.ID == index })
	if i < 0 {
		return nil, false, nil
	}
	if key, found = s.tx.Claimed(index, entry); !found {
		if key, found, err = s.tx.Entry(ctx, index, entry); err != nil || !found {
			return nil, false, err
		}
	}
	found, err = s.holds(ctx, rel, &rel.Indexes[i], key, entry)
	return key, found, err
}

// holds reports whether the row at key, as it will be, has the entry.
func (s *Statement) holds(ctx context.Context, rel *catalog.Relation, x *catalog.Index, key, entry []byte) (bool, error) {
	r, changed := s.tx.Own(rel.ID, key)
	if !changed {
		encoded, found, err := s.tx.Newest(ctx, rel.ID, key)
		if err != nil || !found {
			return false, err
		}
		if r, err = rows.Decode(rel, encoded); err != nil {
			return false, err
		}
	}
	if r == nil {
		return false, nil
	}
	have, ok := rows.Entry(rel, x, r)
	return ok && bytes.Equal(have, entry), nil
}
