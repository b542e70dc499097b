package schemachange

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/restate"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// This file computes the events of a catalog.Restatement before its commit. It converts the stored events while the stream is read and
// written, and locks the stream only for those that have arrived meanwhile. The transaction's later statements and its backfills read the
// result, and the column store takes it over with the commit.

// restatedStreams has the events that the restatements of one transaction have computed.
type restatedStreams map[*catalog.Restatement]*columnar.Rewrite

// findRestated returns the result of the transaction's last restatement of a stream, or nil.
func (s *Changer) findRestated(stream delta.RelationID) *columnar.Rewrite {
	return s.findRestatedUpTo(stream, math.MaxUint64)
}

func (s *Changer) findRestatedUpTo(stream delta.RelationID, version uint64) *columnar.Rewrite {
	if len(s.restated) == 0 {
		return nil
	}
	for _, r := range slices.Backward(s.records()) {
		if r.ID == stream && r.Restatement != nil && r.Version <= version {
			return s.restated[r.Restatement]
		}
	}
	return nil
}

// Restated returns the stored events of a stream as the transaction has changed them up to that definition, or nil if it has not. A cursor
// may have an earlier definition than the last.
func (s *Changer) Restated(stream *catalog.Relation) *columnar.Relation {
	if w := s.findRestatedUpTo(stream.ID, stream.Version); w != nil {
		return w.Rows()
	}
	return nil
}

// isRestatedByKey reports whether the transaction has restated a keyed stream, whose copy in the heap follows only with the commit.
func (s *Changer) isRestatedByKey(rel *catalog.Relation) bool {
	return rel.Events != nil && s.findRestated(rel.ID) != nil
}

// RefuseRestated fails for a statement that would use such a stream.
func (s *Changer) RefuseRestated(rel *catalog.Relation) error {
	if !s.isRestatedByKey(rel) {
		return nil
	}
	return errs.SQL(codes.ObjectInUse, "cannot use keyed stream %q in the transaction that has changed its stored events", rel.Name).WithHint("Commit first.")
}

// offerRestated precedes a commit, and offers the restated events to the column store.
func (s *Changer) offerRestated() error {
	for _, record := range s.records() {
		r := record.Restatement
		if r == nil {
			continue
		}
		if len(r.Reread) > 0 && !slices.Equal(r.Starts, s.startsOf(r.After)) {
			return errs.SQL(codes.SerializationFailure, "the topic of %q has lost records since they were read", r.After.Name).
				WithHint("Retry the transaction, or lengthen the topic's retention first.")
		}
		s.restated[r].Offer(r.Token)
	}
	return nil
}

func (s *Changer) startsOf(stream *catalog.Relation) []int64 {
	return log.Starts(s.db.o.Log, log.Topic{ID: stream.Topic, Partitions: stream.Partitions})
}

// checkRestatable fails if the stored events of a committed stream cannot be changed.
func (s *Changer) checkRestatable(stream *catalog.Relation) error {
	const what = "a change of a stream's stored events"
	switch {
	case s.db.shared():
		return errs.SQL(codes.FeatureNotSupported, "%s is not supported with --brokers", what).
			WithDetail("Producers write to the Kafka cluster directly, so the server cannot hold them back.")
	case log.LevelOf(s.db.o.Log) < log.LevelExact:
		return notUpgraded(what)
	case !hasRecords(stream):
		return errs.SQL(codes.FeatureNotSupported, "%s is not supported for temporary relation %q", what, stream.Name)
	}
	return nil
}

// lockToRestate takes the lock under which a stream keeps its definition, and leaves its readers and writers alone if the work is long.
func (d *definer) lockToRestate(stream *catalog.Relation) error {
	if d.s.db.o.Estimate(stream) < d.s.db.o.LongWork {
		return d.lockTable(stream, txn.AccessExclusive)
	}
	return d.lockTable(stream, txn.ShareUpdateExclusive)
}

// errFound ends the search for an event that a restatement changes.
var errFound = errors.New("an event changes")

// restate computes the events that the stream old has under r and the definition next, and locks the stream. It reports whether r must be
// committed with next, which it need not if no event changes.
func (d *definer) restate(old, next *catalog.Relation, r *catalog.Restatement) (p *restate.Program, isNeeded bool, err error) {
	s := d.s
	// The search below sees only stored events. The transaction's own have no records to read again, but any other change may concern them.
	if r.Remove != "" || len(r.Generate) > 0 {
		if err := s.refuseOwnEvents(old); err != nil {
			return nil, false, err
		}
	}
	next.Mapping = s.db.chooseMapping()
	r.Token, r.Before, r.After, r.Enums = rand.Uint64()|1, old, next, s.snapshot().Enums()
	if len(r.Reread) > 0 {
		r.Starts = s.startsOf(old)
	}
	if r.Remove != "" || len(r.Convert) > 0 {
		session := s.session.Expression()
		r.Dates, r.Now = session.Dates, session.Now
		if !expr.IsUTC(session.Location) {
			r.TimeZone = session.Location.String()
		}
	}
	if old.Expires() {
		if err := d.holdRows(old); err != nil {
			return nil, false, err
		}
	}
	// Most new columns are in no record, and writing all events again would then be wasted.
	if len(r.Convert) == 0 && r.Remove != catalog.AllEvents {
		search, err := d.convertEvents(r, true)
		search.rewrite.Release()
		if !errors.Is(err, errFound) {
			return search.program, false, err
		}
	}
	c, err := d.convertEvents(r, false)
	if err != nil {
		c.rewrite.Release()
		return nil, false, err
	}
	if s.restated == nil {
		s.restated = restatedStreams{}
	}
	s.restated[r] = c.rewrite
	return c.program, true, s.refuseOwnEvents(old)
}

func (s *Changer) refuseOwnEvents(stream *catalog.Relation) error {
	if !s.session.Tx().Changed(stream.ID) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "cannot change the stored events of %q in a transaction that has appended to it", stream.Name).
		WithHint("Append in another transaction.")
}

// conversion is the run of a restatement over the events of its stream.
type conversion struct {
	program *restate.Program
	rewrite *columnar.Rewrite
	// searches says that it writes nothing, and fails with errFound at the first event that changes.
	searches bool
	// earlier is the number of the transaction's records before that of the stream.
	earlier int
}

func (c *conversion) stream() *catalog.Relation { return c.program.Before }

// convertEvents runs a restatement over all events, the last of them with the stream locked. The caller releases the result's rewrite, which
// may be nil, after an error too.
func (d *definer) convertEvents(r *catalog.Restatement, searches bool) (_ *conversion, err error) {
	s, stream, run := d.s, r.Before, &conversion{searches: searches, earlier: len(d.s.records())}
	p, err := restate.Compile(restate.Env{Log: s.db.o.Log, Codec: s.db.o.Codec}, r)
	if err != nil {
		return run, err
	}
	if p.Check, err = s.checkerOfEvents(r.After); err != nil {
		return run, err
	}
	c := p.Conversion()
	if convert := c.Convert; convert != nil {
		c.Convert = func(ctx context.Context, rec arrow.Record) (out arrow.Record, removed *roaring.Bitmap, err error) {
			switch out, removed, err = convert(ctx, rec); {
			case err != nil:
			case searches && p.Events > 0:
				err = errFound
			case !searches && s.db.o.Room() < 0:
				err = errs.SQL(codes.DiskFull, "the disk is full: it has no room for the changed events of %q", stream.Name)
			}
			return out, removed, err
		}
	}
	if searches {
		c.To = nil
	}
	held, err := s.db.o.Versions.AcquireFor(d.ctx, views.Need{})
	if err != nil {
		return run, err
	}
	run.program, run.rewrite = p, held.Value.ColumnSnapshot(stream.ID).NewRewrite(stream.ID, s.findRestated(stream.ID), c)
	if err := errors.Join(held.Release(), s.approach(d.ctx, run)); err != nil {
		return run, err
	}
	// Under an unchanged definition, the events after a search need nothing.
	if searches && len(r.After.Columns) == len(r.Before.Columns) {
		return run, nil
	}
	if err := d.lockTable(stream, txn.AccessExclusive); err != nil {
		return run, err
	}
	if err := d.finish(run); err != nil {
		return run, err
	}
	s.conversions = append(s.conversions, run)
	return run, nil
}

// approach converts events until few are left, while more arrive.
func (s *Changer) approach(ctx context.Context, c *conversion) error {
	for range catchUpRounds {
		if rows, err := s.catchUp(ctx, c); err != nil || rows <= fewChangedRows {
			return err
		}
	}
	return nil
}

// finish converts the last events of a stream that is locked.
func (d *definer) finish(c *conversion) error {
	if err := d.holdWriters(c.stream().ID); err != nil {
		return err
	}
	_, err := d.s.catchUp(d.ctx, c)
	return err
}

// catchUp converts the events that have arrived since its last call, and returns their number.
func (s *Changer) catchUp(ctx context.Context, c *conversion) (int64, error) {
	held, err := s.db.o.Versions.AcquireFor(ctx, views.Need{At: s.db.o.Log.End()})
	if err != nil {
		return 0, err
	}
	at := held.Value.At
	_, err = held.Value.Columns(ctx, c.stream().ID) // It waits for the events that are stored in the background.
	if err := errors.Join(err, held.Release()); err != nil {
		return 0, err
	}
	return c.rewrite.CatchUp(ctx, at)
}

// checkerOfEvents returns a function that checks a changed event against the constraints of a stream.
func (s *Changer) checkerOfEvents(stream *catalog.Relation) (func(row.Row) error, error) {
	checks, err := write.Checks(stream)
	if err != nil {
		return nil, err
	}
	writes := s.session.Writes()
	return func(event row.Row) error {
		for i := range stream.Columns {
			if c := &stream.Columns[i]; c.NotNull && event[i].IsNull() {
				return containsNulls(stream, i)
			}
		}
		for i, check := range checks {
			if i < len(stream.Checks) && stream.Checks[i].NotValid {
				continue
			}
			if ok, err := writes.Holds(check, event); err != nil {
				return err
			} else if !ok {
				return violatedBySomeRow(stream, check.Name)
			}
		}
		return nil
	}, nil
}
