package walsender

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file makes the subscriber's table equal to a relation whose history does not lead there. A difference is preferred to TRUNCATE, which
// the subscriber's foreign keys forbid, and which Debezium skips by default.

// tendRows is after how many rows of a long read the stream does its timed work.
const tendRows = 1 << 10

// oldRows is where the rows that the subscriber has of a table can be read.
type oldRows struct {
	v   *version.Version
	out *output
	// hasValues is false if only their keys are known, because they are read under a later definition.
	hasValues bool
}

// findOldRows returns nil unless the subscriber's rows are known, and have the output's key.
func (r *round) findOldRows(out *output) *oldRows {
	// The subscriber may have renamed a label of its own enum, and would refuse the old one.
	if out.isFull || slices.ContainsFunc(out.columns, func(c column) bool { return c.isKey && len(c.Type.AppendEnums(nil)) > 0 }) {
		return nil
	}
	if r.previous != nil {
		i := slices.IndexFunc(r.earlier, func(o *output) bool { return o.name() == out.name() })
		if i >= 0 && !r.earlier[i].isFull && slices.Equal(r.earlier[i].keyNames(), out.keyNames()) {
			return &oldRows{r.previous.Value, r.earlier[i], true}
		}
	}
	readsSince, err := r.by.MayFollow(out.rel)
	if err != nil || r.from.Less(later(readsSince, later(out.since, r.o.Catalog.Vacated(out.rel)))) {
		return nil
	}
	return &oldRows{r.v.Value, out, false}
}

func (o *output) keyNames() (names []string) {
	for _, c := range o.columns {
		if c.isKey {
			names = append(names, c.Name)
		}
	}
	return names
}

func (r *round) cannotResend(out *output) error {
	return r.cannotContinue("The changes of %q since %v are not known. It cannot be sent again, because its rows expire or its publications "+
		"do not publish truncate.", out.rel.Name, r.from)
}

// comparison is a table with a tally of the rows that the subscriber has.
type comparison struct {
	out  *output
	rows *spill.Tally
}

func (r *round) closeComparisons() {
	for _, c := range r.compared {
		c.rows.Close()
	}
}

// chooseResend has an output sent again instead of its history.
func (r *round) chooseResend(ctx context.Context, out *output) error {
	if old := r.findOldRows(out); old != nil {
		rows := r.o.Bus.Feed.Tally()
		err := r.tally(ctx, rows, out, old, r.from, -1)
		if err == nil {
			r.followed = slices.DeleteFunc(r.followed, func(f followed) bool { return f.out == out })
			r.compared = append(r.compared, comparison{out, rows})
			return nil
		}
		rows.Close()
		if !errs.Is(err, errs.NotFound) {
			return err
		}
	}
	if !out.mayTruncate() {
		return r.cannotResend(out)
	}
	r.reload(out)
	return nil
}

// reload has an output truncated and filled. So are the tables that refer to it, because PostgreSQL truncates a table only together with those.
func (r *round) reload(out *output) {
	if slices.Contains(r.reloaded, out) {
		return
	}
	r.reloaded = append(r.reloaded, out)
	r.followed = slices.DeleteFunc(r.followed, func(f followed) bool { return f.out == out })
	for _, other := range r.outputs {
		if other.mayTruncate() && slices.ContainsFunc(other.rel.ForeignKeys, func(k catalog.ForeignKey) bool { return k.Table == out.rel.ID }) {
			r.reload(other)
		}
	}
}

// resend sends the outputs that were chosen for that, in the transaction that ends at the version.
func (r *round) resend(ctx context.Context) error {
	if len(r.compared)+len(r.reloaded) == 0 {
		return nil
	}
	v := r.v.Value
	if err := r.beginAt(v.At); err != nil {
		return err
	}
	for _, c := range r.compared {
		if slices.Contains(r.reloaded, c.out) {
			continue
		}
		if err := r.sendDifference(ctx, c.rows, c.out); err != nil {
			return err
		}
	}
	if err := r.encoder.truncate(slices.DeleteFunc(slices.Clone(r.reloaded), r.isFirstOfItsName)); err != nil {
		return err
	}
	for _, out := range r.reloaded {
		for _, in := range out.inputs {
			if err := r.eachRow(ctx, v, in.rel, v.At, func(c *feed.Change) error { return r.sendChange(ctx, out, in, c) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// isFirstOfItsName reports whether the subscriber has no rows of an output. It may not even have its table, and would stop at a TRUNCATE.
func (r *round) isFirstOfItsName(out *output) bool {
	isNew := out.rel.Version == 1 && out.rel.Replaces == 0 && r.from.Less(out.rel.Since)
	return isNew && r.o.Catalog.Vacated(out.rel).IsZero() && !r.isCopying()
}

var errEndOfRows = errors.New("the snapshot is complete")

// eachRow calls fn with the rows that a relation had at a Position.
func (r *round) eachRow(ctx context.Context, v *version.Version, rel *catalog.Relation, at log.Position, fn func(*feed.Change) error) error {
	n := 0
	err := r.o.Bus.Feed.Changes(ctx, v, feed.ShapeOf(rel), feed.Place{After: at, Snapshot: true}, func(c feed.Change) error {
		if c.Op != feed.Snapshot {
			return errEndOfRows
		}
		n++
		if n%tendRows == 0 {
			if err := r.tend(ctx); err != nil {
				return err
			}
		}
		return fn(&c)
	})
	if errors.Is(err, errEndOfRows) {
		return nil
	}
	return err
}

// tally adds the rows of a table as tuples of out, whose columns they fill by name. An entry is the tuple's key and unique columns, the
// tuple, and the length of the first part. A row whose unique columns change is so deleted before any row takes their values.
func (r *round) tally(ctx context.Context, rows *spill.Tally, out *output, of *oldRows, at log.Position, weight int64) error {
	unique := out.uniqueColumns()
	identifies := func(c column) bool { return c.isKey || slices.Contains(unique, c.index) }
	from := make([]*column, len(out.columns))
	for i, c := range out.columns {
		if n := slices.IndexFunc(of.out.columns, func(old column) bool { return old.Name == c.Name }); n >= 0 && (of.hasValues || identifies(c)) {
			from[i] = &of.out.columns[n]
		}
	}
	var entry, tuple []byte
	return r.eachRow(ctx, of.v, of.out.rel, at, func(c *feed.Change) error {
		entry, tuple = entry[:0], binary.BigEndian.AppendUint16(tuple[:0], uint16(len(from)))
		for i, source := range from {
			start := len(tuple)
			if source == nil {
				tuple = append(tuple, 'u') // The value is not sent, and so differs from any that is.
			} else {
				tuple = r.encoder.appendValue(tuple, source.Type, c.After[source.place])
			}
			if identifies(out.columns[i]) {
				entry = append(entry, tuple[start:]...)
			}
		}
		entry = binary.BigEndian.AppendUint32(append(entry, tuple...), uint32(len(entry)))
		return rows.Add(entry, weight)
	})
}

// sendDifference adds the present rows to a tally of the old ones, and sends the changes.
func (r *round) sendDifference(ctx context.Context, rows *spill.Tally, out *output) error {
	if err := r.tally(ctx, rows, out, &oldRows{r.v.Value, out, true}, r.v.Value.At, 1); err != nil {
		return err
	}
	return feed.EachPair(rows, func(before, after []byte) error { return r.encoder.changeByKey(out, before, after) })
}
