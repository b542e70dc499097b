package route

import (
	"context"
	"errors"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file reads an earlier state, for a session that has set miracledb.as_of. Tables and views are rebuilt from undo records, which have
// the previous values of rows. Topics without a schema are read from the log. Streams are read from the column store, without the rows that
// were appended since. The present definitions are used, and a query fails where they do not fit the earlier rows.
//
// A materialized view's earlier rows are known only at the recorded ends of ticks, which are called marks. A view that takes several ticks
// in one step has no state at the marks between them. A query with views therefore reads the last suitable mark (endOfTick).

// maxHiddenRows bounds the row hashes that a query of a stream's past holds in memory. An earlier release stored rows without their
// Positions, so pastStream can exclude those that are too new only by their hashes.
const maxHiddenRows = 4_000_000

// longestTick bounds how much older than the moment in miracledb.as_of the state of a materialized view may be. If the nearest recorded
// state is older than that, the query is refused.
const longestTick = time.Second

// Moment parses text as a Position, or as a time in the session's zone, and returns the Position. name is the setting or function that was
// given the text, for error messages.
func (s *Reader) Moment(ctx context.Context, name, text string) (log.Position, error) {
	return s.momentSince(ctx, name, text, time.Time{})
}

// momentSince parses text as a Position or a time, and returns the Position. It fails with 72000 (snapshot too old) if that moment is before
// start. A zero start sets no limit.
func (s *Reader) momentSince(ctx context.Context, name, text string, start time.Time) (log.Position, error) {
	if p, err := version.ParseToken(text); err == nil {
		reached, err := version.Reached(ctx, s.o.Log, p)
		if err == nil && !reached {
			err = errs.SQL(codes.InvalidParameterValue, "%s: position %s is in the future", name, text)
		}
		if err == nil {
			err = version.CheckTimeline(s.o.Log, text, p)
		}
		if err != nil || start.IsZero() {
			return p, err
		}
		// If the log cannot map start to a Position, p is accepted here, and the read fails later if the stores no longer have that state.
		if first, err := s.o.Log.PositionAt(start); err == nil && p.Less(first) {
			return p, s.beforeHistoryError(start)
		}
		return p, nil
	}
	format := s.session.Format()
	format.Now = s.o.Clock.Now().UnixMicro()
	v, err := format.ParseText(row.T(row.TimestampTZ), text)
	if err != nil {
		return log.Position{}, errs.SQL(codes.InvalidParameterValue, "%s: %q is neither a time nor a position", name, text).
			WithHint("Write it like '2026-11-22 10:00' or '1/42'.")
	}
	at := time.UnixMicro(v.Int())
	// A time that is at most one second ahead of the server's clock is still accepted.
	if at.After(s.o.Clock.Now().Add(time.Second)) {
		return log.Position{}, errs.SQL(codes.InvalidParameterValue, "%s: %s is in the future", name, text)
	}
	if !start.IsZero() && at.Before(start) {
		return log.Position{}, s.beforeHistoryError(start)
	}
	end := s.o.Log.End()
	p, err := s.o.Log.PositionAt(at)
	// The time maps to the end of this node's log. The leader may have further appends from before that time, so catch up and look again.
	if err == nil && !p.Less(end) {
		if _, err = version.Reached(ctx, s.o.Log, log.Position{Epoch: p.Epoch, Sequence: p.Sequence + 1}); err == nil {
			p, err = s.o.Log.PositionAt(at)
		}
	}
	if errs.Is(err, errs.NotFound) {
		return p, s.explainMissingHistory(log.Position{}, err)
	}
	return p, err
}

// acquirePast returns the version that a statement reads under miracledb.as_of.
func (s *Reader) acquirePast(ctx context.Context, r *Route) (_ Version, err error) {
	var start time.Time
	if s.o.HistoryStart != nil {
		start = s.o.HistoryStart()
	}
	at, err := s.momentSince(ctx, "miracledb.as_of", s.session.Modes().AsOf, start)
	if err != nil {
		return nil, err
	}
	base, err := s.awaitVersion(ctx, at, r.relations...)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, base.Release())
		}
	}()
	if r.readsViews { // The rows of views are known only at the ends of ticks.
		if at, err = s.endOfTick(base.Value, r, at); err != nil {
			return nil, err
		}
	}
	for _, rel := range r.relations {
		if err := s.checkExistedAt(ctx, rel, at); err != nil {
			return nil, err
		}
		if err := s.checkNotExpiredSince(ctx, base.Value, rel, at); err != nil {
			return nil, err
		}
	}
	v, err := version.AsOf(base, at)
	if err != nil {
		return nil, s.explainMissingHistory(at, err)
	}
	return views.Hold(v), nil
}

// checkMayReadAt fails if v is an earlier state to which the statement's privileges do not reach back: with 42501 under miracledb.as_of, and
// with 40001 if it is the snapshot of a transaction that began before they were granted.
func (s *Frame) checkMayReadAt(v *version.Version) error {
	if v.Of != nil {
		return auth.CheckPast(s.session.ReadsSince(s.Reads...), v.At)
	}
	defined := s.o.Catalog.Current().Position()
	if s.txVersion == nil || !v.At.Less(defined) {
		return nil
	}
	if since := s.session.ReadsSince(s.Reads...); v.At.Less(since) && !defined.Less(since) {
		return errs.SQL(codes.SerializationFailure, "could not serialize access due to a concurrent change of privileges").
			WithDetail("The transaction's snapshot is older than the role's privileges.")
	}
	return nil
}

// checkNotExpiredSince fails with 72000 if retention may have removed rows that a stream or an append-only view had at the Position at.
func (s *Reader) checkNotExpiredSince(ctx context.Context, present *version.Version, rel *catalog.Relation, at log.Position) error {
	if !rel.OnlyAdds() || !rel.Expires() {
		return nil
	}
	stored, err := present.Columns(ctx, rel.ID)
	if err != nil || stored == nil {
		return err
	}
	if !stored.History.Expired.IsZero() && stored.History.MayHaveExpiredAfter(at) {
		return errs.SQL(errs.SnapshotTooOld, "rows of %q have expired since miracledb.as_of = %q", rel.Name, s.session.Modes().AsOf).
			WithHint("Read the present and filter its rows by their time, or restore a backup.")
	}
	return nil
}

// endOfTick returns the last Position, no later than asked, at which the rows of the query's materialized views are known. That is the end
// of a tick, and in a cluster one that all members share. It fails if that earlier state would be misleading: when a restore lies in
// between, when asked names a commit that a view has no state for, or when the gap is longer than longestTick.
func (s *Reader) endOfTick(v *version.Version, r *Route, asked log.Position) (log.Position, error) {
	at, stopped, err := findCommonStepEnd(v, r.relations, asked)
	if err != nil {
		return at, s.explainMissingHistory(at, err)
	}
	// The log was restored or reset since the requested Position, and the replay has ended its ticks at other Positions than the original
	// run.
	if at != asked && asked.Epoch < v.At.Epoch {
		return at, errs.SQL(errs.SnapshotTooOld, "this server was restored from a backup or reset, and its views have no state at miracledb.as_of = %q", s.session.Modes().AsOf).
			WithDetail("The nearest earlier position is %v.", at).WithHint("Read that position, or restore to the moment itself.")
	}
	catchingUp := func() error {
		return errs.SQL(errs.SnapshotTooOld, "this server was catching up, and its views have no state at miracledb.as_of = %q", s.session.Modes().AsOf).
			WithDetail("The nearest earlier position is %v.", at).WithHint("Read that position, or run the view's query on its tables.")
	}
	if at != asked && s.isSkippedCommit(v, asked) {
		return at, catchingUp()
	}
	// A replay or a follower catches up in long ticks, so the nearest state may be much older than the requested one. The gap is measured from
	// the first append that the nearest state lacks. The check is skipped if this node is a member of a cluster (v.Replicated) whose log is
	// not an external Kafka cluster.
	if at != asked && (s.o.Log.Shared() != nil || !v.Replicated) {
		first, _ := log.TimeAfter(s.o.Log, at)
		last, _ := log.TimeAfter(s.o.Log, asked) // The requested state lasted until the next append.
		if v.Replicated {
			last, _ = s.o.Log.TimeOf(asked)
		}
		if last.Sub(first) > longestTick {
			return at, catchingUp()
		}
	}
	if stopped != nil {
		e := errs.SQL(errs.SnapshotTooOld, "materialized view %q was stopped or recovering on this node at miracledb.as_of = %q", stopped.Name, s.session.Modes().AsOf)
		if v.Replicated {
			return at, e.WithHint("Ask another member of the cluster.")
		}
		return at, e.WithHint("Run the view's query on its tables.")
	}
	return at, nil
}

// isSkippedCommit reports whether miracledb.as_of names the exact Position of a SQL commit that ends a tick. The caller has found that a
// view has no state at that Position, because the view processed several ticks at once. The query must then fail, since an earlier state of
// the view would look as if the commit were lost.
func (s *Reader) isSkippedCommit(v *version.Version, at log.Position) bool {
	if _, err := version.ParseToken(s.session.Modes().AsOf); err != nil {
		return false
	}
	if mark, _, err := v.LastMark(at); err != nil || mark != at {
		return false
	}
	entries, err := s.o.Log.ReadFrom(s.session.Context(), positionBefore(at), 1)
	return err == nil && len(entries) > 0 && entries[0].Txn != 0
}

// findCommonStepEnd returns the last end of a tick, no later than asked, at which every materialized view among relations has a recorded
// state. A view that processes several ticks at once (in one step) has none between them. The result stopped is a view that was not being
// maintained at that Position, or nil.
func findCommonStepEnd(v *version.Version, relations []*catalog.Relation, asked log.Position) (at log.Position, stopped *catalog.Relation, err error) {
	at, mark, err := v.LastMark(asked)
	for i := 0; i < len(relations) && err == nil; i++ {
		rel := relations[i]
		if rel.Kind != catalog.MaterializedView {
			continue
		}
		unknown, err := v.View(rel.ID).Rows().FindUnknown(rel.ID, at, mark)
		if err != nil {
			return at, nil, err
		}
		// The view processed this tick together with later ones, and has no state here. Search again from before that group of ticks.
		if unknown != nil && unknown.Cause == heap.Passed {
			return findCommonStepEnd(v, relations, unknown.After)
		} else if unknown != nil {
			stopped = rel
		}
	}
	return at, stopped, err
}

// explainMissingHistory turns a NotFound error into one that says how far back the past is kept. It returns other errors unchanged.
func (s *Reader) explainMissingHistory(at log.Position, cause error) error {
	if !errs.Is(cause, errs.NotFound) {
		return cause
	}
	// The readable past begins where both tables and views still have undo records, and not before at, whose read has just failed.
	floor := s.o.Tables.UndoFloor()
	if f := s.o.Views.UndoFloor(); floor.Less(f) {
		floor = f
	}
	if floor.Less(at) {
		floor = at
	}
	earliest, _ := log.TimeAfter(s.o.Log, floor)
	return s.beforeHistoryError(earliest)
}

// beforeHistoryError returns the error for a miracledb.as_of that is older than the kept history. earliest is the oldest readable time, or
// zero if that is unknown.
func (s *Reader) beforeHistoryError(earliest time.Time) error {
	e := errs.SQL(errs.SnapshotTooOld, "the past is not kept as far back as miracledb.as_of = %q", s.session.Modes().AsOf).
		WithHint("Restore a backup to read older data. The server's --history sets how much is kept.")
	if earliest.IsZero() {
		return e
	}
	return e.WithDetail("The earliest is %s.", earliest.In(s.session.Modes().Settings.Location()).Format("2006-01-02 15:04:05.999999Z07:00"))
}

// checkExistedAt fails if a relation cannot be read as of a Position: it did not exist yet, it has been rewritten or incompatibly redefined
// since, or this server lacks its records from that time.
func (s *Reader) checkExistedAt(ctx context.Context, rel *catalog.Relation, at log.Position) error {
	if gap := s.o.Catalog.Gap(rel); at.Less(gap) {
		return errs.SQL(errs.SnapshotTooOld, "the past of %q begins at position %v on this server", rel.Name, gap).
			WithDetail("The Kafka cluster had compacted earlier records before the server read them.")
	}
	// rel.Since is the Position of the present definition. If that is no later than at, the relation has not been redefined since.
	if rel.Kind == catalog.System || rel.Temporary() || !at.Less(rel.Since) {
		return nil
	}
	first, err := s.firstVersionAfter(ctx, rel, at)
	if err != nil {
		return err
	}
	made, _ := s.o.Log.TimeOf(rel.Since)
	when := made.In(s.session.Modes().Settings.Location()).Format("2006-01-02 15:04:05.999999Z07:00")
	// Version 1 creates a relation, so first == 1 means that it was created after at. rel.Replaces is set if an ALTER TABLE has created it as
	// the rewritten copy of an older table. Reshaped is the Position of the last change of its name, key or columns.
	switch {
	case first == 1 && rel.Replaces != 0:
		return errs.SQL(errs.SnapshotTooOld, "the rows of %q were rewritten at %s: its history begins there", rel.Name, when)
	case first == 1:
		return errs.SQL(codes.UndefinedTable, "relation %q did not exist at %s", rel.Name, s.session.Modes().AsOf).WithDetail("It was created at %s.", when)
	case (rel.Kind == catalog.MaterializedView || rel.Kind == catalog.Stream) && at.Less(s.o.Catalog.Reshaped(rel)):
		return errs.SQL(errs.SnapshotTooOld, "the definition of %q changed at %s: its history begins there", rel.Name, when)
	}
	return nil
}

// positionBefore returns a Position such that the append at p is the first one after it.
func positionBefore(p log.Position) log.Position {
	if p.Sequence > 0 {
		p.Sequence--
	}
	return p
}

// firstVersionAfter is the version of a relation's first definition after a Position.
func (s *Reader) firstVersionAfter(ctx context.Context, rel *catalog.Relation, at log.Position) (uint64, error) {
	if rel.Version == 1 {
		return 1, nil
	}
	l, p := s.o.Log, log.Partition{Topic: log.CatalogTopicID}
	from, err := l.EndAt(p, at)
	if err != nil {
		return 0, err
	}
	reader := catalog.ReadTopic(l, from)
	for reader.Next(ctx) {
		for _, r := range reader.Records {
			if r.ID == rel.ID && r.Relation != nil {
				return r.Relation.Version, nil
			}
		}
	}
	return rel.Version, reader.Err()
}

// pastRecords reads a topic's records from the log, up to the Position of the source's snapshot.
func (s *source) pastRecords(ctx context.Context, rel *catalog.Relation) (exec.Iterator, error) {
	l := s.frame.o.Log
	it, err := newRawIterator(ctx, l, rel)
	if err != nil {
		return nil, err
	}
	for i := range it.readers {
		p := log.Partition{Topic: rel.Topic, Index: int32(i)}
		end, err := l.EndAt(p, s.version.Value.At)
		if err != nil {
			return nil, err
		}
		it.readers[i].Until(end)
	}
	return it, nil
}

// pastStream reads the stored rows of a stream, without those that were appended after the Position that is read.
func (s *source) pastStream(ctx context.Context, q *exec.ScanRequest, stored *columnar.Relation) (exec.Iterator, error) {
	rel, at := q.Relation, s.version.Value.At
	// stored.Derived is set only for an append-only view. Restarted is the last Position at which all its rows were replaced.
	if stored.Derived != nil && at.Less(stored.Derived.Restarted) {
		return nil, errs.SQL(errs.SnapshotTooOld, "the rows of %q were computed again at position %v: its history begins there", rel.Name, stored.Derived.Restarted)
	}
	open := func(through log.Position, columns []int) exec.Iterator {
		it := s.frame.newColumnIterator(ctx, s.version.Retain(), rel, stored, columns)
		it.through = &through
		return it
	}
	// All rows that were appended after the Position unplaced are stored with their own Positions, by which the scan can filter them.
	unplaced := stored.History.Unplaced
	if !at.Less(unplaced) {
		return open(at, q.Columns), nil
	}
	// An earlier release stored rows without their Positions, and some of those rows are newer than the requested Position. They are read
	// from the log, and excluded from the scan by their hashes.
	codec, err := s.frame.o.Codec(rel)
	if err != nil {
		return nil, err
	}
	it := &excludingIterator{excluded: map[xxh3.Uint128]int{}}
	err = ingest.Appended(ctx, s.frame.o.Log, rel, codec, at, unplaced, func(_ log.Position, r row.Row) error {
		if len(it.excluded) >= maxHiddenRows {
			return errs.SQL(codes.ProgramLimitExceeded, "more than %d rows were appended to stream %q since then", maxHiddenRows, rel.Name)
		}
		it.excluded[it.hash(r)]++
		return nil
	})
	if err != nil {
		return nil, s.frame.explainMissingHistory(log.Position{}, err)
	}
	it.Iterator = open(unplaced, nil)
	return it, nil
}

// excludingIterator drops rows by their hash. excluded counts how many rows with each hash remain to be dropped.
type excludingIterator struct {
	exec.Iterator
	excluded map[xxh3.Uint128]int
	buf      []byte
}

func (it *excludingIterator) hash(r row.Row) xxh3.Uint128 {
	it.buf = row.EncodeRow(it.buf[:0], r)
	return xxh3.Hash128(it.buf)
}

func (it *excludingIterator) Next() ([]row.Row, error) {
	for {
		rows, err := it.Iterator.Next()
		if err != nil || len(rows) == 0 {
			return nil, err
		}
		kept := rows[:0:0]
		for _, r := range rows {
			if h := it.hash(r); len(it.excluded) > 0 && it.excluded[h] > 0 {
				it.excluded[h]--
				if it.excluded[h] == 0 {
					delete(it.excluded, h)
				}
				continue
			}
			kept = append(kept, r)
		}
		if len(kept) > 0 {
			return kept, nil
		}
	}
}
