package session

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// Small changes keep the large layer, which the engine has cached, and add few layers.
func TestImageKeepsItsLayers(t *testing.T) {
	store, err := heap.Open(heap.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	rel := &catalog.Relation{ID: 7, Kind: catalog.MaterializedView, Key: []int{0}, Columns: make([]catalog.Column, 1)}
	rel.Columns[0].Name, rel.Columns[0].Type = "n", row.T(row.Int8)
	var im images
	var first string
	for step := range 100 {
		at, from, to := log.Position{Epoch: 1, Sequence: uint64(step + 1)}, 20*step, 20*step+20
		if step == 0 {
			to = 10_000
		}
		b, err := store.Begin(at)
		for i := from; i < to && err == nil; i++ {
			_, _, err = b.Set(rel.ID, fmt.Appendf(nil, "%05d", i), row.EncodeRow(nil, row.Row{row.NewInt(int64(step))}))
		}
		if err != nil || b.Commit() != nil {
			t.Fatal("writing rows:", err)
		}
		layers, err := im.of(t.Context(), store, store, rel, at)
		if err != nil {
			t.Fatal(err)
		}
		if step == 0 {
			first = layers[0].CacheKey
		} else if layers[0].CacheKey != first || len(layers) > 4 || layers[0].Deleted.Rows.GetCardinality() != uint64(20*step) {
			t.Fatalf("step %d: %d layers, the first is %s and was %s", step, len(layers), layers[0].CacheKey, first)
		}
	}
}
