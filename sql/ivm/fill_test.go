package ivm

import (
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/views/catalog"
)

// refill brings a new Program to the Position of old, three rows at a time and if asked with old's state. Its rows must be want.
func refill(t *testing.T, p, old *Program, inherit bool, rows func(delta.RelationID) []row.Row, schema *row.Schema, want bag) {
	t.Helper()
	if inherit {
		if err := p.Inherit(old); err != nil {
			t.Fatal(err)
		}
	}
	relations := map[delta.RelationID]*catalog.Relation{tableL.ID: tableL, tableR.ID: tableR, streamS.ID: streamS}
	read := func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		for piece := range slices.Chunk(rows(id), 3) {
			all := record(relations[id], piece)
			var cols []arrow.Array
			for _, c := range columns {
				cols = append(cols, all.Column(c))
			}
			if err := yield(processors.Batch{Rows: array.NewRecord(pick(all.Schema(), columns), cols, all.NumRows())}); err != nil {
				return err
			}
		}
		return nil
	}
	got := bag{}
	err := p.Fill(t.Context(), old.Circuit.Position(), read, func(b processors.Batch) error {
		for i := range b.Len() {
			if b.Weight(i) < 0 {
				t.Errorf("a fill retracts a row\n%s", Explain(p))
			}
			got.add(row.RowAt(b.Rows, i, schema, nil), p.Output, b.Weight(i))
		}
		return nil
	})
	if err != nil || got.String() != want.String() {
		t.Fatalf("filled: %v\n%v\nwant\n%v\n%s%s", err, got, want, Explain(p), errs.StackOf(err))
	}
}
