package write

import (
	"bytes"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file enforces unique indexes. A writer locks each index entry that its row gains or loses, and then looks for another row with that
// entry. If there is none, it records a claim in the transaction, through which later statements of the same transaction find the entry.
// For a deferrable constraint it only locks, and the check follows later (judge.go).

// KeyText prints columns of a row as PostgreSQL's error details do.
func KeyText(rel *catalog.Relation, columns []int, r row.Row) string {
	var names, values []byte
	for n, i := range columns {
		if n > 0 {
			names, values = append(names, ", "...), append(values, ", "...)
		}
		names = append(names, catalog.WithoutQualifiers(rel.NameOf(i))...)
		values = row.AppendText(values, rel.TypeOf(i), rel.Value(i, r))
	}
	return "Key (" + string(names) + ")=(" + string(values) + ")"
}

// duplicate returns the error 23505 for a key.
func duplicate(rel *catalog.Relation, name string, columns []int, r row.Row) error {
	return &errs.Error{Kind: errs.Constraint, State: codes.UniqueViolation, Schema: rel.Schema, Table: rel.Name, Constraint: name,
		Message: "duplicate key value violates unique constraint \"" + name + "\"",
		Detail:  KeyText(rel, columns, r) + " already exists."}
}

// duplicate is the error of a row that collides in a unique index, or with x nil in the primary key. A SERIALIZABLE transaction whose
// reads are out of date may have found the key free, so it gets the error that makes an application try again.
func (t *Table) duplicate(x *catalog.Index, r row.Row) error {
	if err := t.tx.CheckReads(); err != nil {
		return err
	}
	if x == nil {
		return duplicate(t.Relation, t.Relation.KeyName, t.Relation.Key, r)
	}
	return duplicate(t.Relation, x.Name, x.Columns, r)
}

// claim is a free entry of a unique index that a row is about to take.
type claim struct {
	index delta.RelationID
	entry []byte
}

// collision says that the row at key has an entry of a unique index. index is nil if there is no collision.
type collision struct {
	index      *catalog.Index
	entry, key []byte
}

// lockEntries locks the unique index entries that r gains, and those that old loses. old is the row at key that r replaces, or nil. It
// appends the free entries to claims. Of several collisions it returns one to which the conflict clause applies, or else the first.
func (t *Table) lockEntries(ctx context.Context, claims []claim, old, r row.Row, key []byte, c *Conflict) (_ []claim, first collision, err error) {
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
					return nil, first, err
				}
			}
		}
		if !ok {
			continue
		}
		if err := t.tx.LockEntry(ctx, x.ID, entry, t.wait); err != nil {
			return nil, first, err
		}
		if x.Deferrable { // checked at the end of the statement or transaction
			continue
		}
		other, found, err := t.holder(ctx, t.Relation, x.ID, entry)
		switch {
		case err != nil:
			return nil, first, err
		case !found || bytes.Equal(other, key):
			claims = append(claims, claim{x.ID, entry})
		case c == nil || c.takesIndex(x):
			return nil, collision{x, entry, other}, nil
		case first.index == nil:
			first = collision{x, entry, other}
		}
	}
	return claims, first, nil
}

// writeClaiming notes a change, and the entries of unique indexes that its row takes.
func (t *Table) writeClaiming(claims []claim, c txn.Change) error {
	for _, free := range claims {
		if err := t.tx.Claim(free.index, free.entry, c.Key); err != nil {
			return err
		}
	}
	return t.write(c)
}

// vacate locks the index entry that the row at key releases, so other writers of that value wait for the outcome. If a foreign key refers to
// the index, it first waits for the transactions whose rows refer to this one.
func (t *Table) vacate(ctx context.Context, x *catalog.Index, entry, key []byte) error {
	for _, fk := range rows.Referring(t.o.Catalog(), t.Relation) {
		if fk.Index != x.ID {
			continue
		}
		if err := t.lockToRemove(ctx, key); err != nil {
			return err
		}
		break
	}
	return t.tx.LockEntry(ctx, x.ID, entry, t.wait)
}

// holder returns the key of the row that has an entry of a unique index, taking the transaction's own changes into account.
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

// holds reports whether the newest version of the row at key, the transaction's own if it has one, has the entry.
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
	return hasEntry(rel, x, r, entry), nil
}

// hasEntry reports whether a row, which may be nil, has an entry in a unique index.
func hasEntry(rel *catalog.Relation, x *catalog.Index, r row.Row, entry []byte) bool {
	if r == nil {
		return false
	}
	have, ok := rows.Entry(rel, x, r)
	return ok && bytes.Equal(have, entry)
}
