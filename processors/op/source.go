package op

import (
	"context"
	"io"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Constant puts its rows out in the first tick.
type Constant struct {
	Rows    arrow.Record
	started bool
}

// Step implements processors.Operator.
func (c *Constant) Step(context.Context, delta.Position, []processors.Batch) (processors.Batch, error) {
	if c.started {
		return processors.Batch{}, nil
	}
	c.started = true
	return processors.Batch{Rows: c.Rows}.Retain(), nil
}

// Size implements processors.Stateful.
func (c *Constant) Size() (int, limit.Bytes) { return 0, 0 }

// Checkpoint implements processors.Stateful.
func (c *Constant) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	w.Bool(c.started)
	return w.Close()
}

// Restore implements processors.Stateful.
func (c *Constant) Restore(in io.Reader) error {
	r := state.NewReader(in)
	c.started = r.Bool()
	return r.Close()
}
