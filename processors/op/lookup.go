package op

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Lookup is a Join that keeps no left row, so a change of the right side revises no result. The left input has no retractions, and
// the kind is Inner, Left, Semi or Anti. Within a Step the right side changes first.
type Lookup struct{ *Join }

// Step implements processors.Operator.
func (l *Lookup) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	none, err := l.Join.Step(ctx, to, []processors.Batch{{}, in[1]})
	if none.Release(); err != nil || in[0].Len() == 0 {
		return processors.Batch{}, err
	}
	defer func() { l.left.rows = state.Arrangement{} }()
	return l.Join.Step(ctx, to, []processors.Batch{in[0], {}})
}

// Replays implements processors.Replayer.
func (l *Lookup) Replays() bool { return false }
