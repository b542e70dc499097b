package exchange

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// keyBytes is how much of a row's key in its shard the column key repeats.
const keyBytes = 32

// appendKey appends the column key: the row's key, with a hash for the end of a long key; the shard; and the row's number among equal rows.
// It keeps the order of the groups, so new time buckets go to the end of the table.
func appendKey(key []byte, shard int, change feed.ShardChange) []byte {
	key = append(key, change.Key[:min(len(change.Key), keyBytes)]...)
	if len(change.Key) > keyBytes {
		sum := sha256.Sum256(change.Key)
		key = append(key, sum[:16]...)
	}
	return binary.BigEndian.AppendUint64(key, uint64(shard)<<48|uint64(change.N))
}

// copyViews brings the partial results of some groups to the survey's cut. If that fails, it copies each view by itself, so that a view whose
// rows the log refuses fails alone.
func (e *exchange) copyViews(ctx context.Context, s *survey, groups []group, through map[int64]log.Position) error {
	partials, ok := s.Version.Catalog.Partials()
	if !ok {
		return nil
	}
	all := slices.DeleteFunc(findViews(s.Version.Catalog, groups...), func(r *catalog.Relation) bool {
		return !r.Exchanged() || through[version.ProgressPart(r)].IsZero()
	})
	unused := e.Shards.Unused(e.Catalog.Current())
	commit := func(views []*catalog.Relation) error {
		for written := e.written; ; e.written = written {
			c := &copier{exchange: e, survey: s, partials: partials, through: through, unused: unused}
			if err := c.commit(ctx, views); !errors.Is(err, errBusy) {
				return err
			}
		}
	}
	maps.DeleteFunc(e.refused, func(_ int64, r refusal) bool { return time.Since(r.at) >= retryEvery })
	if err := commit(all); err == nil || passes(err) {
		return err
	}
	for i, view := range all {
		err := commit(all[i : i+1])
		if err != nil && !passes(err) {
			e.refused[version.ProgressPart(view)] = newRefusal(err)
			err = commit(all[i : i+1])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// errBusy ends a transaction that has begun to copy a view which is paused instead.
var errBusy = errors.New("an unused view has too many changes")

// refusal is why the rows of a view could not be copied at a time.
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

// passes reports whether an error is of the moment, and not of a view.
func passes(err error) bool {
	return errors.Is(err, dist.ErrLost) || errors.Is(err, context.Canceled) ||
		slices.Contains([]errs.Kind{errs.Unavailable, errs.Canceled, errs.Unknown, errs.NotFound}, errs.KindOf(err))
}

// copier is one transaction of the exchange. Nothing else writes the table, so it takes no locks.
type copier struct {
	*exchange
	survey   *survey
	partials *catalog.Relation
	through  map[int64]log.Position
	tx       *txn.Tx
	parts    []delta.RelationID // that the transaction has copied
	// unused is dist.Cluster.Unused. mostWritten bounds exchange.written while such a view is copied; 0: there is no bound.
	unused      map[delta.RelationID]bool
	mostWritten int
}

func (c *copier) commit(ctx context.Context, views []*catalog.Relation) error {
	if err := c.Sequencer.Current(ctx, c.partials.ID); err != nil {
		return err
	}
	c.tx = c.Sequencer.Begin(txn.ReadCommitted)
	defer c.tx.Rollback()
	err := c.removeDropped()
	for i := 0; i < len(views) && err == nil; i++ {
		err = c.copyView(ctx, views[i])
	}
	if err != nil {
		return err
	}
	_, err = c.tx.Commit(ctx, c.Clock.Now())
	for _, id := range c.parts {
		if err == nil {
			c.copied[id] = c.survey.Version.At
		} else if !errors.Is(err, log.ErrTooLarge) { // the commit may have taken effect
			delete(c.copied, id)
		}
	}
	return err
}

func (c *copier) copyView(ctx context.Context, view *catalog.Relation) error {
	snap, id := c.survey.Version.Catalog, version.ProgressPart(view)
	before, err := version.ProgressOf(snap, c.Tables, view)
	if err != nil {
		return err
	}
	now, parts := before, snap.PartsOf(view)
	now.Trouble = c.refused[id].trouble
	for _, part := range parts {
		now.Trouble = cmp.Or(now.Trouble, c.survey.status[part.ID].Trouble)
	}
	mayPause := c.unused[view.ID] && before.Filled
	if now.Paused = mayPause && (before.Paused || c.paused[view.ID]); now.Paused {
		c.paused[view.ID] = true
		for _, part := range parts { // comparing its rows will cost less than reading all changes of the pause
			delete(c.copied, part.ID)
		}
		return c.putProgress(id, now)
	}
	c.mostWritten = 0
	if mayPause {
		c.mostWritten = c.written + busyRows
	}
	for i := 0; i < len(parts) && now.Trouble == (version.Trouble{}); i++ {
		if view.Stage.Streams {
			err = c.appendPart(ctx, parts[i], before, &now)
		} else {
			err = c.copyPart(ctx, parts[i])
		}
		if c.isBusy() {
			c.paused[view.ID], err = true, errBusy
		}
		if err != nil {
			return err
		}
		now.Filled = true
	}
	if before.Through.Less(c.through[id]) && before.Through.Less(dist.LastInput(c.Log, c.Catalog.Current(), view)) {
		now.Through = c.through[id]
	}
	return c.putProgress(id, now)
}

func (c *copier) isBusy() bool { return c.mostWritten > 0 && c.written > c.mostWritten }

func (c *copier) putProgress(id int64, p version.Progress) error {
	encoded, _ := json.Marshal(p) // numbers and texts
	return c.put(id, nil, encoded)
}

// copyPart writes the changes of a part since its last copy. Without one, it compares all rows.
func (c *copier) copyPart(ctx context.Context, part *catalog.Relation) (err error) {
	c.parts = append(c.parts, part.ID)
	from, known := c.copied[part.ID]
	if !known {
		return c.comparePart(ctx, part)
	}
	if err = c.readPart(ctx, part, from, func(key, after []byte) error { return c.put(int64(part.ID), key, after) }); errs.Is(err, errs.NotFound) {
		delete(c.copied, part.ID)
	}
	return err
}

func (c *copier) readPart(ctx context.Context, part *catalog.Relation, from log.Position, fn func(key, after []byte) error) (err error) {
	var key []byte
	for shard := 0; shard < c.survey.Size() && (shard == 0 || part.Spread != nil) && err == nil; shard++ {
		err = c.Feed.ShardChanges(ctx, c.survey.Team, shard, part, from, func(change feed.ShardChange) error {
			if c.isBusy() {
				return errBusy
			}
			key = appendKey(key[:0], shard, change)
			return fn(key, change.After)
		})
	}
	return err
}

func (c *copier) comparePart(ctx context.Context, part *catalog.Relation) error {
	id, keys := int64(part.ID), c.Tally()
	defer keys.Close()
	err := c.readPart(ctx, part, log.Position{}, func(key, after []byte) error {
		if err := keys.Add(key, 1); err != nil {
			return err
		}
		return c.put(id, key, after)
	})
	if err == nil {
		err = c.scan(c.keyOf(id, nil), c.keyOf(id+1, nil), func(r row.Row) error { return keys.Add([]byte(r[1].Str()), -1) })
	}
	if err != nil {
		return err
	}
	return keys.Each(func(key []byte, sum int64) error {
		if sum > 0 {
			return nil
		}
		return c.put(id, key, nil)
	})
}

// removeDropped deletes the rows of parts and views that no longer exist, once for each catalog.
func (c *copier) removeDropped() error {
	snap := c.survey.Version.Catalog
	if c.swept == snap || c.survey.Version.At != c.at { // An earlier cut lacks the newest views.
		return nil
	}
	maps.DeleteFunc(c.copied, func(id delta.RelationID, _ log.Position) bool { _, ok := snap.ByID(id); return !ok })
	living := []int64{math.MinInt64, math.MaxInt64}
	for _, rel := range snap.WithInternal() {
		if rel.PartOf != 0 {
			living = append(living, int64(rel.ID))
		} else if rel.Exchanged() {
			living = append(living, version.ProgressPart(rel))
		}
	}
	slices.Sort(living)
	for i := 1; i < len(living); i++ {
		if err := c.scan(c.keyOf(living[i-1]+1, nil), c.keyOf(living[i], nil), c.remove); err != nil {
			return err
		}
	}
	if !c.tx.Dirty() {
		c.swept = snap
	}
	return nil
}

func (c *copier) keyOf(part int64, key []byte) []byte {
	return rows.KeyOf(nil, c.partials, []row.Value{row.NewInt(part), row.NewBytes(key)})
}

// scan calls fn with the committed rows from one result of keyOf to before another.
func (c *copier) scan(from, to []byte, fn func(row.Row) error) (err error) {
	it := c.Tables.Scan(c.partials.ID, from, to, false)
	for err == nil && it.Next() {
		var r row.Row
		if r, err = rows.Decode(c.partials, it.Value()); err == nil {
			err = fn(r)
		}
	}
	return errors.Join(err, it.Err(), it.Close())
}

func (c *copier) remove(r row.Row) error { return c.put(r[0].Int(), []byte(r[1].Str()), nil) }

// put writes a row unless the table has it, or deletes it if value is empty. A transaction puts each key once.
func (c *copier) put(part int64, key, value []byte) error {
	change := txn.Change{Relation: c.partials, Key: c.keyOf(part, key)}
	stored, found, err := c.Tables.Get(c.partials.ID, change.Key)
	if found && err == nil {
		change.Old, err = rows.Decode(c.partials, stored)
	}
	if err != nil || found && change.Old[2].Str() == string(value) || !found && len(value) == 0 {
		return err
	}
	if len(value) > 0 {
		change.New = row.Row{row.NewInt(part), row.NewBytes(bytes.Clone(key)), row.NewBytes(bytes.Clone(value))}
	}
	c.written += 1 + len(value)/rowBytes
	return c.tx.Write(change)
}
