package txn

import (
	"context"
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// sharedTo is a log whose producers cannot be made to wait.
type sharedTo struct{ durableTo }

func (*sharedTo) Shared() log.SharedLog { return struct{ log.SharedLog }{} }

// lateRows is a heap that has every row and entry, but only once it was waited for.
type lateRows struct {
	Rows
	applied bool
}

func (r *lateRows) Get(delta.RelationID, []byte) ([]byte, bool, error) { return nil, r.applied, nil }

func (r *lateRows) GetIndex(id delta.RelationID, entry []byte) ([]byte, bool, error) {
	return r.Get(id, entry)
}

// With a shared log and a stalled applier, produced rows take bounded memory. Writers still see them, and fail only if they have locked one.
func TestBacklogOfSharedLogIsBounded(t *testing.T) {
	const batches = 1000
	for name, indexes := range map[string][]catalog.Index{"plain": nil, "unique": {{ID: 8, Columns: []int{1}, Unique: true}}} {
		t.Run(name, func(t *testing.T) {
			must := func(_ any, err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			table := &catalog.Relation{ID: 7, Kind: catalog.Table, Key: []int{0}, Indexes: indexes,
				Columns: []catalog.Column{{Name: "id", Type: row.T(row.Int8)}, {Name: "v", Type: row.T(row.Int8)}}}
			rowOf := func(id int64) row.Row { return row.Row{row.NewInt(id), row.NewInt(id)} }
			keyOf := func(id int64) []byte { return rows.Key(nil, table, rowOf(id)) }
			l, heap := &sharedTo{}, &lateRows{}
			s := New(Options{Log: l, Rows: heap, Catalog: catalog.New(), Spill: 1000,
				Codec: func(r *catalog.Relation) (*ingest.Codec, error) { return ingest.New(r, nil, nil) }})
			s.o.WaitApplied = func(_ context.Context, at log.Position) error {
				heap.applied = true
				s.Applied(at)
				return nil
			}
			overtaken, spared := s.Begin(ReadCommitted), s.Begin(ReadCommitted)
			must(overtaken.LockNewest(t.Context(), table.ID, keyOf(batches/2), ToWrite(plan.ForUpdate), 0))
			must(spared.LockNewest(t.Context(), table.ID, keyOf(-1), ToWrite(plan.ForUpdate), 0))
			hook := s.Admit(func() *catalog.Relation { return table })
			for id := range batches {
				var b record.Builder
				b.Add(0, nil, fmt.Appendf(nil, `{"id":%d,"v":%[1]d}`, id))
				batch, err := b.Build()
				must(nil, err)
				must(hook(t.Context(), log.Append{Batches: []log.PartitionBatch{{Batch: batch}}}, func(log.Append) (*log.Ticket, error) {
					l.sequence++
					ticket := log.NewTicket(log.Appended{Position: l.End()})
					ticket.Complete(nil)
					return ticket, nil
				}))
			}
			if kept := len(s.mu.pendingQueue) + len(s.mu.unindexed[table.ID]) + len(s.mu.attached) + len(s.mu.backlog.appends); kept > batches/5 {
				t.Errorf("%d entries are kept for %d batches", kept, batches)
			}
			if overtaken.abortErr == nil || spared.abortErr != nil {
				t.Errorf("the holder of a produced row gets %v, and that of another row %v", overtaken.abortErr, spared.abortErr)
			}
			last := keyOf(batches - 1)
			if spared.lockAll([]keySet{{id: table.ID, sorted: [][]byte{last}}}) {
				t.Error("a load takes a produced key for new")
			}
			for x, entry := range rows.Unique(table, rowOf(batches-1)) {
				if _, found, err := spared.Entry(t.Context(), x.ID, entry); !found || err != nil {
					t.Errorf("a writer misses a produced unique value: %v", err)
				}
			}
			if _, found, err := spared.Newest(t.Context(), table.ID, last); !found || err != nil {
				t.Errorf("a writer misses a produced row: %v", err)
			}
			s.Applied(l.End())
			if s.findPending(Resource{table.ID, string(last)}) != nil {
				t.Error("an applied row is pending")
			}
		})
	}
}

func TestWriterWaitsForTheUniqueValuesOfAManyRowCommit(t *testing.T) {
	table := &catalog.Relation{ID: catalog.FirstID, Kind: catalog.Table, Indexes: []catalog.Index{{ID: catalog.FirstID + 1, Unique: true}}}
	heap := &lateRows{}
	s := New(Options{Log: &durableTo{}, Rows: heap, WaitApplied: func(context.Context, log.Position) error {
		heap.applied = true
		return nil
	}})
	first := s.Begin(ReadCommitted)
	if err := first.Write(Change{Relation: table, Key: []byte("k")}); err != nil {
		t.Fatal(err)
	}
	first.setEntriesUncached(log.NewTicket(log.Appended{Position: log.Position{Sequence: 1}}))
	if _, found, err := s.Begin(ReadCommitted).Entry(t.Context(), table.Indexes[0].ID, []byte("v")); !found || err != nil {
		t.Errorf("the second writer misses a unique value: %v", err)
	}
}
