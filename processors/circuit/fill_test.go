package circuit_test

import (
	"context"
	"slices"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
)

// costly claims a large state, so that a fill collects its input.
type costly struct{ processors.Stateful }

func (costly) Size() (int, limit.Bytes) { return 1000, 0 }

func (costly) Step(context.Context, delta.Position, []processors.Batch) (processors.Batch, error) {
	return processors.Batch{}, nil
}

func TestFillCountsTheRowsThatWait(t *testing.T) {
	var g circuit.Graph
	c := circuitOf(&g, g.Add(costly{}, "costly", g.Input(1, nil, "l")), schema)
	var waiting []int64
	read := func(_ delta.RelationID, _ []int, yield func(processors.Batch) error) error {
		for range 2 {
			rows, _ := record([]tuple{{"a", 1, 1, 1}, {"b", 2, 2, 1}})
			if err := yield(processors.Batch{Rows: rows}); err != nil {
				return err
			}
			waiting = append(waiting, c.WaitingRows())
		}
		return nil
	}
	if err := c.Fill(t.Context(), delta.Position{}, read, func(processors.Batch) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if waiting = append(waiting, c.WaitingRows()); !slices.Equal(waiting, []int64{2, 4, 0}) {
		t.Errorf("the waiting rows are %v", waiting)
	}
}
