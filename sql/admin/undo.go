package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// maxConflicts is how many changed rows a refused undo names.
	maxConflicts = 20
	// maxTransactions is how many transactions table_transactions lists.
	maxTransactions = 100
)

// undone counts what an undo writes to one table.
type undone struct {
	Table    string `json:"table"`
	Inserted int64  `json:"inserted"`
	Updated  int64  `json:"updated"`
	Deleted  int64  `json:"deleted"`
}

// events returns the kinds of the writes.
func (u undone) events() (events catalog.Event) {
	if u.Inserted > 0 {
		events |= catalog.OnInsert
	}
	if u.Updated > 0 {
		events |= catalog.OnUpdate
	}
	if u.Deleted > 0 {
		events |= catalog.OnDelete
	}
	return events
}

// differences yields the changes of a table that are to be undone. It is called more than once.
type differences func(rel *catalog.Relation, yield func(heap.Difference) error) error

// undoableTable checks that the role may rewrite any row of a table.
func (p *Procedures) undoableTable(rel *catalog.Relation) error {
	if err := p.s.MayReadPast(); err != nil {
		return err
	}
	if err := p.s.Subject().MayAllRows(p.s.Catalog(), rel, catalog.Select|catalog.Insert|catalog.Update|catalog.Delete); err != nil {
		return err
	}
	if rel.Kind != catalog.Table || rel.Temporary() {
		return errs.SQL(codes.WrongObjectType, "changes of %q cannot be undone", rel.Name).WithDetail("Undo applies to tables, not to streams, views or temporary tables.")
	}
	return nil
}

// undoableAt checks that the role may bring back the rows that a table had at a Position, and that they are still known.
func (p *Procedures) undoableAt(ctx context.Context, v *version.Version, rel *catalog.Relation, at log.Position) error {
	if err := auth.CheckPast(p.s.ReadsSince(rel), at); err != nil {
		return err
	}
	return p.reader.Undoable(ctx, v, rel, at)
}

// withDurable calls fn with a version that has every commit.
func (p *Procedures) withDurable(ctx context.Context, fn func(*version.Version) (row.Value, error)) (_ row.Value, err error) {
	held, err := p.reader.Durable(ctx)
	if err != nil {
		return row.Null, err
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	return fn(held.Value)
}

// undoTables is undo_table(regclass, moment) and undo_tables(regclass[], moment). Other writers of the tables wait until the transaction ends.
func (p *Procedures) undoTables(function string, named row.Value, moment string) (row.Value, error) {
	if err := p.s.MayWrite(function + "()"); err != nil {
		return row.Null, err
	}
	ctx, list := p.s.Context(), []row.Value{named}
	if named.Kind() == row.KindList {
		list = named.List()
	}
	tables, err := p.tablesToUndo(list)
	if err != nil {
		return row.Null, err
	}
	at, err := p.reader.Moment(ctx, function, moment)
	// Two calls that lock in the order of the ids cannot deadlock.
	for _, rel := range slices.SortedFunc(slices.Values(tables), func(a, b *catalog.Relation) int { return cmp.Compare(a.ID, b.ID) }) {
		if err == nil {
			err = p.s.Lock(ctx, rel, txn.Exclusive)
		}
	}
	if err != nil {
		return row.Null, err
	}
	return p.withDurable(ctx, func(v *version.Version) (row.Value, error) {
		for _, rel := range tables {
			if err := p.undoableAt(ctx, v, rel, at); err != nil {
				return row.Null, err
			}
		}
		firstUndone := log.Position{Epoch: at.Epoch, Sequence: at.Sequence + 1}
		return p.undoExceptErased(ctx, tables, firstUndone, func(rel *catalog.Relation, yield func(heap.Difference) error) error {
			return v.Tables.Changes(rel.ID, at, v.At, yield)
		})
	})
}

// tablesToUndo resolves a list of regclass values, each table once, and checks that the transaction may bring them back.
func (p *Procedures) tablesToUndo(list []row.Value) (tables []*catalog.Relation, _ error) {
	if len(list) == 0 || slices.ContainsFunc(list, func(v row.Value) bool { return v.IsNull() || v.Kind() == row.KindList }) {
		return nil, errs.SQL(codes.InvalidParameterValue, "undo_tables needs a one-dimensional array of at least one table, without nulls")
	}
	for _, id := range list {
		rel, err := p.s.Relation(delta.RelationID(id.Int()))
		if err == nil {
			err = p.undoableTable(rel)
		}
		if err != nil {
			return nil, err
		}
		if p.s.Begin().Changed(rel.ID) {
			return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "this transaction has changed %q already", rel.Name).WithHint("Roll it back or commit it first.")
		}
		if !slices.ContainsFunc(tables, func(known *catalog.Relation) bool { return known.ID == rel.ID }) {
			tables = append(tables, rel)
		}
	}
	return tables, nil
}

// errFound ends a search.
var errFound = errors.New("found")

// undoTransaction is undo_transaction(position).
func (p *Procedures) undoTransaction(position string) (row.Value, error) {
	if err := p.s.MayWrite("undo_transaction()"); err != nil {
		return row.Null, err
	}
	ctx := p.s.Context()
	if _, err := version.ParseToken(position); err != nil {
		return row.Null, errs.SQL(codes.InvalidParameterValue, "invalid position %q", position).WithHint("Write it like '1/4711'. table_transactions() lists positions.")
	}
	at, err := p.reader.Moment(ctx, "undo_transaction", position)
	if err != nil {
		return row.Null, err
	}
	return p.withDurable(ctx, func(v *version.Version) (row.Value, error) {
		changes := func(rel *catalog.Relation, yield func(heap.Difference) error) error {
			return v.Tables.WritesAt(rel.ID, at, heap.OnlyChanged(yield))
		}
		tables, err := p.writtenAt(ctx, v, at, changes)
		if err != nil {
			return row.Null, err
		}
		return p.undoExceptErased(ctx, tables, at, changes)
	})
}

// writtenAt returns the tables whose rows a transaction changed. It fails if the transaction wrote anything else.
func (p *Procedures) writtenAt(ctx context.Context, v *version.Version, at log.Position, changes differences) ([]*catalog.Relation, error) {
	tables, others, previous, err := p.reader.Transaction(ctx, v, at)
	if err != nil {
		return nil, err
	}
	if len(tables) == 0 {
		return nil, errs.SQL(codes.InvalidParameterValue, "the transaction at position %v changed no table", at)
	}
	// A produced record can change other tables by the actions of their foreign keys. The log has no records of those changes.
	for i := 0; i < len(tables); i++ {
		for child := range rows.Referring(v.Catalog, tables[i]) {
			if !slices.Contains(tables, child) && changes(child, func(heap.Difference) error { return errFound }) != nil {
				tables = append(tables, child)
			}
		}
	}
	for i, rel := range tables {
		if tables[i], err = p.s.Relation(rel.ID); err != nil {
			return nil, errs.SQL(codes.UndefinedTable, "the transaction at position %v wrote to a table that this database does not have", at)
		}
		if err := p.undoableTable(tables[i]); err != nil {
			return nil, err
		}
		if err := p.undoableAt(ctx, v, rel, previous); err != nil {
			return nil, err
		}
	}
	if len(others) > 0 {
		return nil, errs.SQL(codes.FeatureNotSupported, "the transaction at position %v also wrote %s, which cannot be undone", at, strings.Join(others, " and ")).
			WithHint("To bring only its tables back, use undo_tables(ARRAY[...], '%v'), which also undoes their later changes.", previous)
	}
	return tables, nil
}

// undo gives the changed rows their earlier values, as one statement: it deletes, then updates, and then inserts, so that a unique value
// is free before a row gets it back. Foreign keys are checked at the end and cascade to nothing.
func (p *Procedures) undo(ctx context.Context, tables []*catalog.Relation, changes differences) (row.Value, error) {
	st := p.s.Written().Statement(write.Undo)
	counts, writers := make([]undone, len(tables)), make([]*write.Table, len(tables))
	var conflicts []string
	for i, rel := range tables {
		_, err := p.s.Table(rel) // which locks the table and checks its definition
		if err == nil {
			writers[i], err = st.Table(rel)
		}
		counts[i].Table = rel.Schema + "." + rel.Name
		if err == nil {
			err = changes(rel, func(d heap.Difference) error { return takeBack(ctx, writers[i], d, &counts[i], &conflicts) })
		}
		if err == nil && !p.s.Subject().Owns(&rel.Access) { // An owner could disable the triggers anyway.
			err = refuseTrigger("an undo", writers[i].Relation, counts[i].events())
		}
		if err != nil && err != errFound {
			return row.Null, err
		}
	}
	if len(conflicts) > 0 {
		return row.Null, errs.SQL(codes.ObjectNotInPrerequisiteState, "rows have changed since, so nothing was undone").
			WithDetail("%s", strings.Join(conflicts, "\n")).WithHint("Undo the later transactions first, or bring the whole table back to a moment.")
	}
	for _, t := range writers {
		if err := bringBack(ctx, t, changes); err != nil {
			return row.Null, err
		}
	}
	if err := p.endUndo(ctx, st); err != nil {
		return row.Null, err
	}
	return jsonList(counts)
}

// bringBack updates the rows that were updated, and inserts those that were deleted. A row whose earlier unique value another row still
// holds is deleted and inserted instead, since the two may have exchanged their values.
func bringBack(ctx context.Context, t *write.Table, changes differences) error {
	displaced := map[string]bool{}
	err := changes(t.Relation, func(d heap.Difference) error {
		if d.Old == nil || d.New == nil {
			return ctx.Err()
		}
		old, err := rows.Decode(t.Relation, d.Old)
		if err != nil {
			return err
		}
		now, _, err := t.Current(ctx, d.Key, plan.ForUpdate)
		if err == nil {
			err = t.Update(ctx, d.Key, now, old)
		}
		if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.UniqueViolation {
			displaced[string(d.Key)] = true
			return t.Delete(ctx, d.Key, now)
		}
		return err
	})
	if err != nil {
		return err
	}
	return changes(t.Relation, func(d heap.Difference) error {
		if d.Old == nil || d.New != nil && !displaced[string(d.Key)] {
			return ctx.Err()
		}
		old, err := rows.Decode(t.Relation, d.Old)
		if err == nil {
			_, err = t.Insert(ctx, old, nil)
		}
		return err
	})
}

// undoChecks is the state of one transaction's constraint checks for undo. After SET CONSTRAINTS ALL DEFERRED they wait for the commit,
// also those of keys that are not deferrable: tables that refer to each other are valid again only once all of them are undone.
type undoChecks struct {
	of                *write.Transaction
	deferred, pending bool
}

func (p *Procedures) undoChecksOfTransaction() *undoChecks {
	if w := p.s.Written(); p.undoing.of != w {
		p.undoing = undoChecks{of: w}
	}
	return &p.undoing
}

func (p *Procedures) endUndo(ctx context.Context, st *write.Statement) error {
	if c := p.undoChecksOfTransaction(); c.deferred {
		c.pending = true
		return nil
	}
	err := st.EndWithoutActions(ctx)
	if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.ForeignKeyViolation && e.Hint == "" {
		e.Hint = "Bring both tables back at once with undo_tables(ARRAY[...], moment)."
	}
	return err
}

// DeferUndoChecks is the part of SET CONSTRAINTS ALL that concerns undo.
func (p *Procedures) DeferUndoChecks(ctx context.Context, deferred bool) error {
	p.undoChecksOfTransaction().deferred = deferred
	if deferred {
		return nil
	}
	return p.CheckUndone(ctx)
}

// CheckUndone runs the checks that undo has put off. They stay pending, because a rollback to a savepoint may take a later undo back.
// p may be nil.
func (p *Procedures) CheckUndone(ctx context.Context) error {
	if p == nil || !p.undoing.pending || p.undoing.of != p.s.Written() {
		return nil
	}
	const allChanges = 0
	return p.s.Written().StatementSince(allChanges).EndWithoutActions(ctx)
}

// takeBack is the first pass of an undo over one change. It locks and counts the row, and deletes it if the change inserted it. A row that
// has changed again is added to conflicts instead, and errFound ends the pass when that list is full.
func takeBack(ctx context.Context, t *write.Table, d heap.Difference, count *undone, conflicts *[]string) error {
	rel, known := t.Relation, d.New
	switch {
	case d.New == nil:
		count.Inserted, known = count.Inserted+1, d.Old
	case d.Old == nil:
		count.Deleted++
	default:
		count.Updated++
	}
	was, err := rows.Decode(rel, known)
	if err != nil {
		return err
	}
	now, exists, err := t.Current(ctx, d.Key, plan.ForUpdate)
	switch {
	case err != nil:
		return err
	case exists != (d.New != nil) || exists && !sameValues(rel, now, was):
		if len(*conflicts) == maxConflicts {
			return errFound
		}
		*conflicts = append(*conflicts, rel.Name+" "+describeRow(rel, was))
	case d.Old == nil:
		return t.Delete(ctx, d.Key, now)
	}
	return ctx.Err()
}

func sameValues(rel *catalog.Relation, a, b row.Row) bool {
	for i := range rel.Columns {
		if !rel.Columns[i].Dropped && !bytes.Equal(rows.Encode(a[i:i+1]), rows.Encode(b[i:i+1])) {
			return false
		}
	}
	return true
}

// describeRow names a row by its primary key, or else by its values.
func describeRow(rel *catalog.Relation, r row.Row) string {
	var names []string
	var types []row.Type
	var values row.Row
	for i, c := range rel.Columns {
		if !c.Hidden && (!rel.HasVisibleKey() || slices.Contains(rel.Key, i)) {
			names, types, values = append(names, c.Name), append(types, c.Type), append(values, r[i])
		}
	}
	return rows.Describe(names, types, values)
}

// tableTransactions is table_transactions(regclass): the newest transactions that can be undone.
func (p *Procedures) tableTransactions(id delta.RelationID) (row.Value, error) {
	type transaction struct {
		Position string    `json:"position"`
		Time     time.Time `json:"time,omitzero"`
		Rows     int64     `json:"rows"`
	}
	rel, err := p.s.Relation(id)
	if err == nil {
		err = p.undoableTable(rel)
	}
	if err != nil {
		return row.Null, err
	}
	return p.withDurable(p.s.Context(), func(v *version.Version) (row.Value, error) {
		var list []transaction
		since := p.s.ReadsSince(rel)
		err := v.Tables.Appends(rel.ID, func(at log.Position, rows int64) bool {
			if !since.Less(at) {
				return false
			}
			t, _ := p.o.Log.TimeOf(at)
			t = t.Add(time.Microsecond - 1).Truncate(time.Microsecond) // the first timestamp that includes it
			list = append(list, transaction{at.String(), t.In(p.s.Location()), rows})
			return len(list) < maxTransactions
		})
		if err != nil {
			return row.Null, err
		}
		return jsonList(list)
	})
}
