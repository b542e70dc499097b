package exchange

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file commits the shards' results of views to the log. A part is an internal view that each shard computes from its own partitions. A
// survey (survey.go) holds a snapshot open in every shard, all at one Position. A copier reads the changes of a view's parts from those
// snapshots, and writes them to the tables of partial results in one transaction. The same transaction stores the view's Progress, which says
// how far the view has been copied.

// copyViews copies the shards' partial results for the views in groups, as of the Position of s, in one transaction. If that fails with an
// error that is not transient, it copies each view in a transaction of its own, so that a view whose rows the log refuses fails alone. The map
// through has the Position up to which each view's partial results reflect its input. Its key is version.ProgressPart of the view.
func (e *exchange) copyViews(ctx context.Context, s *survey, groups []group, through map[int64]log.Position) error {
	partials, ok := s.Version.Catalog.Partials()
	if !ok {
		return nil
	}
	// A view is skipped if it gets nothing from the shards, or if the map through has no Position for it yet.
	all := slices.DeleteFunc(findViews(s.Version.Catalog, groups...), func(r *catalog.Relation) bool {
		return !r.Exchanged() || through[version.ProgressPart(r)].IsZero()
	})
	commit := func(views []*catalog.Relation) error {
		c := &copier{exchange: e, survey: s, partials: partials, through: through}
		return c.commit(ctx, views)
	}
	maps.DeleteFunc(e.refused, func(_ int64, r refusal) bool { return time.Since(r.at) >= retryEvery })
	if err := commit(all); err == nil || isTransient(err) {
		return err
	}
	for i, view := range all {
		err := commit(all[i : i+1])
		if err != nil && !isTransient(err) {
			e.refused[version.ProgressPart(view)] = newRefusal(err)
			// The second attempt skips the view's rows, and stores only the reason for the failure in the view's Progress.
			err = commit(all[i : i+1])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// refusal records why and when the rows of a view could not be copied.
type refusal struct {
	trouble version.Trouble
	at      time.Time
}

func newRefusal(err error) refusal {
	reason := "its partial results cannot be exchanged: " + err.Error()
	if errors.Is(err, log.ErrTooLarge) {
		reason += "; it resumes when that setting is raised in the Kafka cluster, or the group is smaller"
	}
	return refusal{version.Trouble{Stopped: reason}, time.Now()}
}

// isTransient reports whether an error is transient, as opposed to caused by a particular view.
func isTransient(err error) bool {
	return errors.Is(err, dist.ErrLost) || errors.Is(err, context.Canceled) ||
		slices.Contains([]errs.Kind{errs.Unavailable, errs.Canceled, errs.Unknown, errs.NotFound}, errs.KindOf(err))
}

// copier copies the shards' partial results of views into the tables of partial results, in one transaction. The transaction takes no row
// locks, because nothing else writes those tables.
type copier struct {
	*exchange
	survey   *survey
	partials *catalog.Relation
	through  map[int64]log.Position
	tx       *txn.Tx
	parts    []delta.RelationID // the shards' internal views whose rows the transaction has copied
	// key and values are buffers that put reuses. The transaction keeps no reference to them.
	key    []byte
	values row.Row
}

func (c *copier) commit(ctx context.Context, views []*catalog.Relation) error {
	// The copier reads the stored rows, so the earlier commits to the table of partial results must have been applied.
	if err := c.Sequencer.AwaitRelation(ctx, c.partials.ID); err != nil {
		return err
	}
	c.tx = c.Sequencer.Begin(txn.ReadCommitted)
	defer c.tx.Rollback()
	err := c.removeDropped(ctx)
	for i := 0; i < len(views) && err == nil; i++ {
		err = c.copyView(ctx, views[i])
	}
	if err != nil {
		return err
	}
	_, err = c.tx.Commit(ctx, c.Clock.Now())
	for _, id := range c.parts {
		if err == nil {
			c.copiedAt[id] = c.survey.Version.At
		} else if !errors.Is(err, log.ErrTooLarge) {
			// The commit may have taken effect despite the error. Without an entry in copiedAt, the next copy compares all rows instead of
			// copying the changes since a Position that may be wrong.
			delete(c.copiedAt, id)
		}
	}
	return err
}

// copyView copies the shards' partial results of one view, and updates the view's stored Progress. It copies no rows if a shard cannot compute
// them, or if the log has recently refused them, and stores that reason in the Progress instead.
func (c *copier) copyView(ctx context.Context, view *catalog.Relation) error {
	snap, id := c.survey.Version.Catalog, version.ProgressPart(view)
	before, err := version.ProgressOf(snap, c.Tables, view)
	if err != nil {
		return err
	}
	now, parts := before, snap.PartsOf(view)
	// Only earlier releases set Paused. Trouble is the log's recent refusal, or else the first problem that the shards report for a part.
	now.Paused, now.Trouble = false, c.refused[id].trouble
	for _, part := range parts {
		now.Trouble = cmp.Or(now.Trouble, c.survey.status[part.ID].Trouble)
	}
	written := c.tx.Count()
	for i := 0; i < len(parts) && now.Trouble == (version.Trouble{}); i++ {
		// Stage.Streams says that the parts are append-only.
		if view.Stage.Streams {
			err = c.appendPart(ctx, parts[i], before, &now)
		} else {
			err = c.copyPart(ctx, parts[i], view.Stage.Parts[i], before)
		}
		if err != nil {
			return err
		}
		now.Filled = true
	}
	// The results of a repartitioned view are stored in the shards. If this transaction has written any, Copied records the Position, so
	// that checkCutHas can tell whether the shards' snapshots have them.
	if view.Repartitioned() && c.tx.Count() > written {
		now.Copied = c.survey.Version.At
	}
	// Through, the Position up to which the view reflects its input, advances only if the view has had input after it. An idle database would
	// otherwise write a new Progress in every round.
	if before.Through.Less(c.through[id]) && before.Through.Less(dist.LastInput(c.Log, c.Catalog.Current(), view)) {
		now.Through = c.through[id]
	}
	return c.putProgress(id, now)
}

func (c *copier) putProgress(id int64, p version.Progress) error {
	encoded, _ := json.Marshal(p) // cannot fail for numbers and texts
	// A view's Progress is the row with an empty key.
	return c.putIfChanged(partialRow{table: c.partials, part: id, row: encoded})
}
