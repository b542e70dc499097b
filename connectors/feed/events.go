package feed

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// This file serves the subscribers of events. Their tokens name the last event that was sent, by its append and its index or digest within
// that append (see token). Counting rows would not do, because a place in a keyed stream must stay valid when the events of other keys are
// erased.

// addChange is add for a change after the snapshot. An event keeps its number within its append, whichever others are erased.
func (n *numbering) addChange(o origin, before, after row.Row) error {
	if n.shape.Relation.Events != nil {
		if o.at != n.place.Within {
			if err := n.endPosition(); err != nil {
				return err
			}
		}
		n.place.Within, n.place.Skip = o.at, o.n
	}
	return n.add(o.at, before, after)
}

// byAppend wraps next so that the events of each append are sent as a transaction of their own while a subscriber catches up. next must
// pass its rows to w, which must not have been used yet.
func (r *result) byAppend(w *writer, next visitor) visitor {
	if !r.namesEvents || w.span.sent > 0 {
		return next
	}
	unused, last := *w, w.span.from
	return func(o origin, before, after row.Row) error {
		if o.at != last {
			if last != unused.span.from {
				b, err := w.end()
				if b != nil {
					err = w.full(b)
				}
				if err != nil {
					return err
				}
			}
			*w = unused
			w.span, last = token{from: last, to: o.at}, o.at
		}
		return next(o, before, after)
	}
}

// named wraps next so that the writer knows which event each row belongs to, and can name that event in the row's token.
func (r *result) named(w *writer, by naming, next visitor) visitor {
	if !r.namesEvents {
		return next
	}
	write := func(o origin, _, event row.Row) error {
		w.event = token{from: w.span.from, to: o.at, naming: by, event: uint64(o.n), inEvent: true}
		if by == byDigest {
			w.event.event = r.digest(event)
		}
		if err := next(o, nil, event); err != nil {
			return err
		}
		return w.endEvent()
	}
	if r.query.ReadsState() {
		write = briefly(write)
	}
	return r.selectable(write)
}

// selectable leaves out the keys that the query cannot select.
func (r *result) selectable(next visitor) visitor {
	only := r.query.EventKey()
	if r.rel.Events == nil || only.IsNull() {
		return next
	}
	column := r.rel.Events.Key
	keyType := r.rel.Columns[column].Type
	wanted := row.AppendKey(nil, keyType, only, false)
	var key []byte
	return func(o origin, _, event row.Row) error {
		key = row.AppendKey(key[:0], keyType, event[column], false)
		if !bytes.Equal(key, wanted) {
			return nil
		}
		return next(o, nil, event)
	}
}

var errLong = errors.New("the events have been read from one version for long enough")

// briefly wraps next so that a read ends with errLong, after an event, once it has run for checkEvery. It never ends after the first event,
// which the subscriber may have already. The next read uses a newer version, and so sees changes in the tables that a policy reads. Between
// the reads, a subscriber whose query selects nothing gets a newer token.
func briefly(next visitor) visitor {
	var began time.Time
	return func(o origin, _, event row.Row) error {
		err := next(o, nil, event)
		if began.IsZero() {
			began = time.Now()
		} else if err == nil && time.Since(began) >= checkEvery {
			return errLong
		}
		return err
	}
}

// digest names an event in 56 bits, and reveals neither its key nor its revision.
func (r *result) digest(event row.Row) uint64 {
	sum := sha256.Sum256(rows.Key(slices.Clip(r.secret), r.rel.AsTable(), event))
	return binary.BigEndian.Uint64(sum[:]) >> 8
}

// restOfAppend resumes within an append: it visits the rows that follow the event, or the part of it, that the token w.span names.
func (r *result) restOfAppend(ctx context.Context, v *version.Version, w *writer, compute rowsOf) error {
	span := &w.span
	before := log.Position{Epoch: span.to.Epoch, Sequence: max(span.to.Sequence, 1) - 1}
	if span.naming == byDigest {
		err := r.appended(ctx, v, before, span.to, func(o origin, _, event row.Row) error {
			if r.digest(event) != span.event {
				return nil
			}
			span.naming, span.event = byIndex, uint64(o.n)
			return errFound
		})
		if err == nil { // The event may be erased. Its place does not matter if the append has no rows for the subscriber.
			return r.appended(ctx, v, before, span.to, r.selectable(r.rendered(compute, func(_, _, _ []byte, _ string) error {
				return errs.New(errs.NotFound, "the token's event is not in its append (from=%v%s repeats that append)", before, r.mark)
			})))
		}
		if err != errFound {
			return err
		}
	}
	write := r.named(w, byIndex, r.rendered(compute, w.row))
	err := r.appended(ctx, v, before, span.to, func(o origin, _, event row.Row) error {
		if n := uint64(o.n); n < span.event || n == span.event && !span.inEvent {
			return nil
		}
		return write(o, nil, event)
	})
	if !errors.Is(err, errDiverged) {
		return err
	}
	again := token{from: before}
	if span.event > 0 {
		again = token{from: span.from, to: span.to, sent: 1, naming: byIndex, event: span.event - 1}
	}
	return errs.New(errs.NotFound, "the token is among the rows of one event, which have changed (from=%v%s repeats that event)", again, r.mark)
}

// keptEvents visits a stream's events for a subscriber that follows events and has received none. For such a subscriber it is no error that
// the oldest have expired.
func (r *reader) keptEvents(ctx context.Context, v *version.Version, through log.Position, fn visitor) error {
	of, err := r.columns(ctx, v)
	if err != nil {
		return err
	}
	if of != nil && of.History.Unplaced.IsZero() {
		return of.VisitLive(ctx, log.Position{}, through, r.inserted(fn))
	}
	return r.appended(ctx, v, log.Position{}, through, fn)
}

// readableSince returns the first Position from which a subscriber can resume. The query's last redefinition does not matter to those that
// only follow events, and so hold no rows that would have to change.
func (r *result) readableSince() log.Position {
	vacated := later(r.o.Catalog.Vacated(r.rel), r.erasedAt())
	if r.rel.Events != nil && !r.mirror || r.followsView || r.request.Follow || r.since.Less(vacated) {
		return vacated
	}
	return r.since
}

// eventsOfKey visits the events that one key has got after a Position and up to another, from the heap's copy of the stream. The cost
// depends only on the number of those events.
func (r *reader) eventsOfKey(ctx context.Context, v *version.Version, key row.Value, after, through log.Position, fn visitor) error {
	epochs, err := r.findEpochs(ctx, v, after, through)
	if err != nil {
		return err
	}
	e := r.rel.Events
	first := int64(0) // no wanted event has a lower revision
	scan := func(backward bool, visit func(event row.Row, sequence uint64) error) error {
		err := r.scanKey(ctx, v, key, first, backward, func(event row.Row) error { return visit(event, uint64(event[e.Position].Int())) })
		if errors.Is(err, errFound) {
			return nil
		}
		return err
	}
	if !after.IsZero() {
		if err := scan(true, func(event row.Row, sequence uint64) error {
			if sequence > after.Sequence {
				return nil
			}
			first = event[e.Revision].Int() + 1
			return errFound
		}); err != nil {
			return err
		}
	}
	return scan(false, func(event row.Row, sequence uint64) error {
		if sequence > through.Sequence {
			return errFound
		}
		for len(epochs) > 1 && epochs[1].Sequence <= sequence {
			epochs = epochs[1:]
		}
		return fn(origin{at: log.Position{Epoch: epochs[0].Epoch, Sequence: sequence}}, nil, event)
	})
}

// scanKey visits the events of one key from a revision on.
func (r *reader) scanKey(ctx context.Context, v *version.Version, key row.Value, first int64, backward bool, visit func(event row.Row) error) (err error) {
	if err := v.Tables.Await(ctx, r.rel.ID); err != nil {
		return err
	}
	table := r.rel.AsTable()
	bound := func(revision int64) []byte { return rows.KeyOf(nil, table, row.Row{key, row.NewInt(revision)}) }
	it := v.Tables.Scan(table.ID, bound(first), bound(math.MaxInt64), backward)
	for err == nil && it.Next() {
		var event row.Row
		if event, err = rows.Decode(table, it.Value()); err == nil {
			err = cmp.Or(visit(event), context.Cause(ctx))
		}
	}
	return errors.Join(err, it.Err(), it.Close())
}

// findEpochs returns a Position in the epoch of after, and then the stream's first append in each later epoch. They are needed because a
// stored event has only the sequence of its Position.
func (r *reader) findEpochs(ctx context.Context, v *version.Version, after, through log.Position) ([]log.Position, error) {
	epochs := []log.Position{{Epoch: max(after.Epoch, 1)}}
	for last := epochs[0]; last.Epoch < through.Epoch; epochs = append(epochs, last) {
		err := r.appended(ctx, v, log.Position{Epoch: last.Epoch + 1}, through, func(o origin, _, _ row.Row) error { last = o.at; return errFound })
		if err != errFound {
			return epochs, err
		}
	}
	return epochs, nil
}
