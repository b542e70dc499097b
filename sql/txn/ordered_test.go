package txn

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// touching counts the rows and entries that a scan asks for. It asks for the own version of every row that it finds in the heap.
type touching struct {
	Table
	n int
}

func (c *touching) Row(key []byte) (row.Row, bool) {
	c.n++
	return c.Table.Row(key)
}

func (c *touching) Entries(x *catalog.Index, lower, upper []byte, reverse bool, n int) ([]rows.Pair, error) {
	entries, err := c.Table.Entries(x, lower, upper, reverse, n)
	c.n += len(entries)
	return entries, err
}

// computing counts how often an index's expression, the negated id, is computed.
type computing struct{ n int }

func (c *computing) Value(_ int, r row.Row) row.Value {
	c.n++
	return row.NewInt(-r[0].Int())
}

// The heap has the even ids and the transaction the odd ones. A statement that reads a few of them costs as much as those.
func TestScansOfOwnRowsAreLazy(t *testing.T) {
	const size = 6000
	program := &computing{}
	rel := &catalog.Relation{ID: 7, Kind: catalog.Table, Key: []int{0}, Program: program, Exprs: []catalog.Expr{{Type: row.T(row.Int8)}},
		Columns: []catalog.Column{{Type: row.T(row.Int8)}, {Type: row.T(row.ArrayOf(row.Int8))}},
		Indexes: []catalog.Index{{ID: 8, Columns: []int{-1}}, {ID: 9, Columns: []int{1}, Method: "gin", Inverted: true}}}
	tags := func(id int64) row.Value { return row.NewList([]row.Value{row.NewInt(-1), row.NewInt(id / 2)}) }
	change := func(id int64) Change {
		r := row.Row{row.NewInt(id), tags(id)}
		return Change{Relation: rel, Key: rows.Key(nil, rel, r), New: r}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := heap.Open(heap.Options{FS: vfs.NewMem(), Dir: "heap"})
	must(err)
	defer store.Close()
	b, err := store.Begin(delta.Position{Sequence: 1})
	must(err)
	for id := int64(0); id < size; id += 2 {
		c := change(id)
		_, _, err := b.Set(rel.ID, c.Key, rows.Encode(c.New))
		must(err)
		for x := range rel.IndexesWithEntries() {
			for _, entry := range rows.Entries(rel, x, c.New, c.Key) {
				must(b.SetIndex(x.ID, entry, c.Key))
			}
		}
	}
	must(b.Commit())
	for _, spilled := range []bool{false, true} {
		space, err := spill.Open(spill.Options{FS: vfs.NewMem(), Dir: "spill"})
		must(err)
		tx := New(Options{Space: space}).Begin(ReadCommitted)
		for id := int64(1); id < size; id += 2 {
			if must(tx.Write(change(id))); spilled && id%2000 == 1001 {
				must(tx.spill())
			}
		}
		for want, q := range map[string]exec.ScanRequest{
			"0 1":       {},
			"5999 5998": {Reverse: true},
			"3001 3002": {Low: &exec.Bound{Value: row.NewInt(3000), Exclusive: true}},
			"700 699":   {Index: &rel.Indexes[0], Low: &exec.Bound{Value: row.NewInt(-700)}},
			"701 702":   {Index: &rel.Indexes[0], High: &exec.Bound{Value: row.NewInt(-700), Exclusive: true}, Reverse: true},
			"4000 4001": {Index: &rel.Indexes[1], Matches: []rows.Match{{Operator: rows.Contains, Value: tags(4000)}}}, // a common and a rare term
		} {
			q.Relation, q.Ordered, q.Few = rel, true, true
			for round := range 3 {
				tx.Savepoint("s")
				must(tx.Write(change(2001)))
				f := tx.Freeze()
				own := &touching{Table: f.Table(rel)}
				program.n = 0
				it, err := (&exec.HeapSource{Reader: store, Own: own}).Scan(t.Context(), &q)
				must(err)
				found, err := it.Next()
				must(err)
				first := found[0][0].Int()
				found, err = it.Next() // the first batch has one row
				must(err)
				if got := fmt.Sprint(first, found[0][0].Int()); got != want || own.n > 40 || round > 0 && program.n > 20 {
					t.Errorf("spilled=%v: %s, want %s; %d rows and entries read, %d entries computed", spilled, got, want, own.n, program.n)
				}
				must(it.Close())
				f.Close()
				must(tx.RollbackTo("s"))
			}
		}
		tx.Rollback()
	}
}

// A rollback under an older reader, such as the cursor of a loop, neither indexes all changes again nor takes an entry from that reader.
func TestRollbackUnderAnOlderReader(t *testing.T) {
	program := &computing{}
	rel := &catalog.Relation{ID: 7, Kind: catalog.Table, Key: []int{1}, Columns: []catalog.Column{{Type: row.T(row.Int8)}, {Type: row.T(row.Int8)}},
		Program: program, Exprs: []catalog.Expr{{Type: row.T(row.Int8)}}, Indexes: []catalog.Index{{ID: 8, Columns: []int{-1}}}}
	tx := New(Options{}).Begin(ReadCommitted)
	defer tx.Rollback()
	write := func(value int64) {
		r := row.Row{row.NewInt(value), row.NewInt(1)}
		if err := tx.Write(Change{Relation: rel, Key: rows.Key(nil, rel, r), New: r}); err != nil {
			t.Fatal(err)
		}
	}
	count := func(f *Frozen, value int64) (n int) {
		entry, _ := rows.Entry(rel, &rel.Indexes[0], row.Row{row.NewInt(value), row.Null})
		if err := f.Table(rel).Lookup(&rel.Indexes[0], entry, func([]byte) error { n++; return nil }); err != nil {
			t.Fatal(err)
		}
		return n
	}
	for range 100 {
		write(10)
	}
	older := tx.Freeze()
	defer older.Close()
	write(20)
	tx.Savepoint("s")
	write(10)
	newer := tx.Freeze()
	if count(&newer, 10) != 1 {
		t.Fatal("the newest version is not found")
	}
	newer.Close()
	computed := program.n
	if err := tx.RollbackTo("s"); err != nil {
		t.Fatal(err)
	}
	now := tx.Freeze()
	defer now.Close()
	if got := [4]int{count(&older, 10), count(&older, 20), count(&now, 10), count(&now, 20)}; got != [4]int{1, 0, 0, 1} {
		t.Errorf("the older and the new reader find %v rows with the two values", got)
	}
	if program.n > computed+40 {
		t.Errorf("the changes were indexed again: %d entries were computed", program.n-computed)
	}
}

func TestEntriesOfDeletedRowsOnDisk(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	space, err := spill.Open(spill.Options{FS: vfs.NewMem(), Dir: "spill"})
	must(err)
	tx := New(Options{Space: space}).Begin(ReadCommitted)
	defer tx.Rollback()
	rel := &catalog.Relation{ID: 7, Kind: catalog.Table, Key: []int{0}, Columns: []catalog.Column{{Type: row.T(row.Int8)}}}
	write := func(old, next row.Row) {
		must(tx.Write(Change{Relation: rel, Key: []byte{1}, Old: old, New: next}))
		must(tx.spill())
	}
	expect := func(when string, f Frozen, want int) {
		defer f.Close()
		if entries, err := f.Entries(rel, nil, nil, nil, false, 10); err != nil || len(entries) != want {
			t.Errorf("%s: %d entries, want %d: %v", when, len(entries), want, err)
		}
	}
	r := row.Row{row.NewInt(1)}
	write(nil, r)
	tx.Savepoint("s")
	write(r, nil)
	expect("deleted", tx.Freeze(), 0)
	must(tx.RollbackTo("s"))
	expect("rolled back", tx.Freeze(), 1)
	older := tx.Freeze()
	write(r, nil)
	expect("for an older reader", older, 1)
	for _, want := range []bool{true, false} {
		f := tx.Freeze()
		if f.Dense(rel.ID) != want {
			t.Errorf("with %d versions of one row, Dense is not %v", f.Count(), want)
		}
		f.Close()
		for range 300 {
			write(r, r)
		}
	}
}
