package maintain

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/rows"
)

// erasedEvents returns the changes that remove a tick's erased keys from the columns of keyed streams. The erased rows of tables are
// ordinary deletions, and the same tick computes the views again.
func erasedEvents(t *tick.Tick) (changes []columnar.RelationChange) {
	for rel, keys := range catalog.KeysByRelation(t.Erasures) {
		if rel.Events == nil {
			continue
		}
		key, event := rel.Events.Key, make(row.Row, len(rel.Columns))
		schema := &row.Schema{Columns: rel.RowSchema().Columns[key : key+1]}
		changes = append(changes, columnar.RelationChange{Relation: rel.ID, Erase: &columnar.Selection{Column: key, Has: func(column arrow.Record, i int) bool {
			peek(column, i, schema, event[key:key+1])
			_, erased := keys[rows.Digest(rel, event)]
			return erased
		}}})
	}
	return changes
}

// SaveCheckpoint replaces the checkpoint with one at the newest Position. It fails if one of the views has not been computed,
// because such a view still has its earlier rows. Recovery must be over. computed is a Position by which all the views had their
// new rows: a replay computes a view later than in the tick of its definition.
func (r *Views) SaveCheckpoint(ctx context.Context, views []delta.RelationID) (computed log.Position, err error) {
	if r.o.WithoutViews {
		return r.o.replayEnd, errWithoutViews
	}
	var mu sync.Mutex
	latest, stopped := r.o.replayEnd, error(nil)
	err = r.requestCheckpoint(ctx, func(k *task) {
		mu.Lock()
		defer mu.Unlock()
		switch v := k.v; {
		case !slices.Contains(views, v.rel.ID):
		case !v.isRunning():
			stopped = errs.New(errs.Conflict, "materialized view %q has stopped: replace it or drop it", v.rel.Name)
		case latest.Less(v.computed):
			latest = v.computed
		}
	})
	mu.Lock()
	defer mu.Unlock()
	return latest, cmp.Or(stopped, err)
}
