package ivm

import (
	"bytes"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file preserves a view's stored rows when the view is computed again after some of its input has expired. The type history has the rows
// that are kept. The view's shape (continuation.go) decides how they are kept. With groupedRows, history copies the row of each group that lacks
// input. With finalRows (closed windows) and eventRows (single events), rows never change, so all of them stay in the view and none is copied.
//
// The file's functions have three jobs:
//   - Before the backfill (Fill), Continue, Keep and FinishKeeping select the stored rows that cannot be computed again.
//   - In each later step, mergeWithHistory merges the output of the operators (the graph) into those rows, through mergeAll and merge.
//   - If the view's own time buckets expire under a retention (such a view is a tier), retractions and retractPart retract their kept rows from
//     the view. Those rows are then called hidden: retractHidden still supplies them to the backfill of a view over this one, until forget
//     deletes them.
//
// op.Before is earlier than every time. op.Never is later than every time, and also stands for a NULL or unknown time.

// Expiry reports whether any rows of a stream have expired, and the greatest value of a time column among those rows. The value is op.Never
// if it is not known.
type Expiry func(stream *catalog.Relation, column int) (newest int64, hasExpired bool)

// history holds the stored rows of a view that cannot be computed again, because some input of their groups has expired. The graph's
// results for those groups are incomplete, so history keeps each stored row instead, and merges later changes into it (historymerge.go).
// The caller builds it by calling Continue, then Keep for each stored row, and then FinishKeeping, all before Fill. A nil history has no rows.
type history struct {
	*continuation
	schema *row.Schema
	merger *merger

	// rows has the stored rows, if the view's shape is groupedRows.
	rows       historyRows
	timeColumn int // -1 unless the view is a tier
	// firstUnretracted is a key of h.rows. The rows with smaller keys have expired, and have already been retracted from the view.
	firstUnretracted []byte
	// forgottenBefore is a time bucket. The rows of earlier buckets have expired, and have been deleted from h.rows.
	forgottenBefore int64
	// held has changes of stored groups that the operators have emitted before the end of the running step. The changes wait for that end,
	// so that a group's old and new row are merged together. heldBytes is their size.
	held      []processors.Batch
	heldBytes limit.Bytes
	// floors is for a view with emit = 'on_window_close' for which an earlier release has not stored how much input it had read (Progress). It has the
	// greatest stored value of each window column. A computed row is new only if it exceeds one of these values. Other rows were emitted before.
	floors []int64
	// loss is where the history reports a change that it cannot apply exactly. unfilled is catalog.Relation.Unfilled.
	loss     *Loss
	unfilled []int

	// lacksInput and firstBucket are set while Keep reads the view's stored rows, and are not needed after the backfill that follows.
	// lacksInput reports whether some input rows of a stored row's group may have expired, so that the backfill cannot compute the group.
	// firstBucket is the earliest time bucket among the stored rows.
	lacksInput  func(row.Row) bool
	firstBucket int64
	// hasClosingWindows says that the view has emit = 'on_window_close', and has windows that a stream's watermark closes.
	hasClosingWindows bool
	// missed counts, for each input, the events that arrived while the view was stopped. It is nil unless Program.TakeMissed has set it.
	missed map[delta.RelationID]int
	isRead bool
	key    []byte
}

func newHistory(p *Program) *history {
	h := &history{continuation: p.continuation(), schema: &row.Schema{}, timeColumn: -1, firstBucket: op.Never, forgottenBefore: op.Before}
	h.rows.disk, h.loss, h.unfilled = &p.timed.disk, &p.timed.loss, p.timed.unfilled
	for _, c := range p.Output {
		h.schema.Columns = append(h.schema.Columns, row.Column{Name: c.Name, Type: c.Type})
	}
	if t := p.timed.tier; t != nil {
		h.timeColumn = t.column
	}
	h.merger = newMerger(h.continuation, p)
	if h.shape == finalRows {
		h.floors = slices.Repeat([]int64{op.Before}, len(h.keys))
		h.hasClosingWindows = len(p.timed.finalWatermarks.awaited) > 0
	}
	return h
}

// findExpiredInput reports whether rows have expired from the view's inputs. It also returns the newest value that those rows had in the input
// column which the parameter line describes. That value is op.Never if they may have had any time, or if line is nil.
func (p *Program) findExpiredInput(expiry Expiry, line *timeline) (newest int64, hasExpired bool) {
	newest = op.Before
	if p.node == nil {
		return newest, false
	}
	visitNodes(p.node, func(n plan.Node) {
		s, ok := n.(*plan.Scan)
		if !ok {
			return
		}
		column := -1
		if line != nil && slices.Contains(line.scans, s) {
			column = line.column
		}
		if until, lacks := p.findExpiredInScan(s, column, expiry); lacks {
			hasExpired = true
			if column < 0 {
				until = op.Never
			}
			newest = max(newest, until)
		}
	})
	return newest, hasExpired
}

// findExpiredInScan reports whether a scan would now miss rows that the view has read from it before. It also returns an upper bound for the
// values of those rows in the given time column. Scans of lookup() and late_rows() always count as incomplete, because a backfill cannot
// repeat what they returned.
func (p *Program) findExpiredInScan(s *plan.Scan, column int, expiry Expiry) (newest int64, hasExpired bool) {
	k := p.timed.keptInput(s.Relation.ID)
	switch {
	case s.Lookup || s.Late:
		return op.Never, true
	case !s.Relation.Expires():
		return op.Before, false
	case s.Relation.OnlyAdds():
		return expiry(s.Relation, column)
	// The input is a view. k is nil unless its expired rows still count in this view's time buckets. Without k, those rows have arrived as deletes,
	// so they are not missing. k.finer is the input's circuit. If the input is not running with time buckets, the lost rows may have had any time.
	case k == nil:
		return op.Before, false
	case k.finer == nil:
		return op.Never, true
	}
	// The input's state still has the more recent of its expired time buckets, and TakeHidden supplies those to the backfill. Only the buckets before
	// forgottenBefore are lost. If the input has a history of its own, all its expired buckets, which are those before its horizon, count as lost.
	before := k.finer.tier.forgottenBefore
	if k.finer.history != nil {
		before = k.finer.tier.horizon
	}
	if column != k.finer.tier.column || before == op.Before {
		return op.Never, before != op.Before
	}
	return before - 1, true
}

// LacksInput reports whether a Fill would miss rows from which the view was computed. The caller must have connected the view to its input views
// with AttachFinerTier.
func (p *Program) LacksInput(expiry Expiry) bool {
	_, hasExpired := p.findExpiredInput(expiry, nil)
	return hasExpired
}

// Continue makes a new Program keep the view's stored rows that a Fill cannot compute, because their input has expired. The Program must be
// Continuable. The caller then passes each stored row to Keep, and calls FinishKeeping and Fill.
func (p *Program) Continue(expiry Expiry) error {
	h := newHistory(p)
	p.timed.history = h
	h.lacksInput = func(row.Row) bool { return true }
	newest, _ := p.findExpiredInput(expiry, h.timeline)
	if newest == op.Never { // The expired rows may have belonged to any group, so all stored rows are kept.
		return nil
	}
	if newest == op.Before { // Only rows with a NULL time have expired, so only the groups with a NULL bucket are kept.
		h.lacksInput = func(r row.Row) bool { return r[h.bucket].IsNull() }
		return nil
	}
	// Expired rows may have belonged to any time bucket up to the last one that contains the newest expired time. The stored rows of those
	// buckets are kept.
	bucket, err := h.timeline.lastBucketFunc(p.timed.settings)
	if err != nil {
		return err
	}
	bound := bucket(newest)
	h.lacksInput = func(r row.Row) bool {
		return bound.IsNull() || r[h.bucket].IsNull() || row.Compare(r[h.bucket], bound) <= 0
	}
	return nil
}

// Keep takes one stored row of the view after Continue, and reports whether the row stays as it is. If so, Fill yields no row in its place.
// Keep fails if the kept rows have to move to disk and cannot.
func (p *Program) Keep(r row.Row, weight int64) (bool, error) {
	h := p.timed.history
	// Rows that never change are all kept. Only the greatest value of each window column is recorded, to recognize later rows as new.
	if h.shape != groupedRows {
		for i, c := range h.keys {
			if t := timeOf(r[c]); t != op.Never {
				h.floors[i] = max(h.floors[i], t)
			}
		}
		return true, nil
	}
	if h.timeColumn >= 0 {
		h.firstBucket = min(h.firstBucket, timeOf(r[h.timeColumn]))
	}
	if !h.lacksInput(r) {
		return false, nil
	}
	return true, errs.Guard(func() (err error) {
		for i := int64(0); i < weight && err == nil; i++ {
			err = h.add(r)
		}
		return err
	})
}

// FinishKeeping must be called after the last Keep. It reports a Loss if the old circuit may have had state that no
// stored row shows, because that state is lost. Such state is an open window with expired input, a group with a fault, and a group that
// HAVING leaves out.
func (p *Program) FinishKeeping(expiry Expiry, hadFaults bool) {
	h := p.timed.history
	if hadFaults {
		h.loss.note(lostFailed)
	}
	if h.shape == groupedRows && h.filtered {
		h.loss.note(lostFiltered)
	}
	if h.shape == finalRows {
		for _, s := range p.timed.finalWatermarks.awaited {
			if !s.relation.Expires() {
				continue
			}
			newest, hasExpired := expiry(s.relation, s.column)
			// The windows of the expired events are known to have closed only if the view has stored a window that is later than all of them.
			if hasExpired && !slices.ContainsFunc(h.floors, func(closed int64) bool { return newest < closed }) {
				h.loss.note(lostOpenRows)
			}
		}
		if len(p.timed.lookupStreams) > 0 {
			h.loss.note(lostLookups)
		}
	}
}

func timeOf(v row.Value) int64 {
	if v.IsNull() {
		return op.Never
	}
	return v.Int()
}

func (h *history) add(r row.Row) error {
	return h.rows.add(h.keyOf(func(c int) row.Value { return r[c] }), row.EncodeRow(nil, r))
}

// keyOf returns the key of a row's group, which is valid until the next call.
func (h *history) keyOf(value func(column int) row.Value) []byte {
	bucket := op.Never
	if h.timeColumn >= 0 {
		bucket = timeOf(value(h.timeColumn))
	}
	h.key = op.AppendTime(h.key[:0], bucket)
	for _, c := range h.keys {
		if v := value(c); v.IsNull() {
			h.key = append(h.key, 0)
		} else {
			h.key = row.AppendKey(append(h.key, 1), h.schema.Columns[c].Type, v, false)
		}
	}
	return h.key
}

// groupsOf looks up the group of each row of b among the kept rows. Element i is the first kept row of row i's group, or nil if there is none.
func (h *history) groupsOf(b processors.Batch) []*historyRow {
	stored := make([]*historyRow, b.Len())
	if len(stored) == 0 {
		return nil
	}
	keys := make([]string, b.Len())
	for i := range keys {
		keys[i] = string(h.keyOf(func(c int) row.Value { return row.PeekArrow(b.Rows.Column(c), i, h.schema.Columns[c].Type) }))
	}
	found := h.rows.find(keys)
	for i, key := range keys {
		stored[i] = found[key]
	}
	return stored
}

// isNew returns a function that reports whether row i of b is new, which means that the view has kept no stored row for its group or window.
func (h *history) isNew(b processors.Batch) func(i int) bool {
	if h.shape == groupedRows {
		stored := h.groupsOf(b)
		return func(i int) bool { return stored[i] == nil }
	}
	return func(i int) bool {
		for k, c := range h.keys {
			if t := op.TimeAt(b.Rows.Column(c), i); t > h.floors[k] && t != op.Never {
				return true
			}
		}
		return false
	}
}

// onlyNewRows wraps the yield function of a backfill, so that it gets no rows of the groups or windows whose stored rows the view has kept.
func (h *history) onlyNewRows(yield func(processors.Batch) error) func(processors.Batch) error {
	return func(b processors.Batch) error {
		rows := op.Where(b, h.isNew(b))
		defer rows.Release()
		if rows.Len() == 0 {
			return nil
		}
		return yield(rows)
	}
}

// mergePieceWithHistory is like mergeWithHistory, for a piece of output that the graph emits before its step ends. It holds the changes of
// stored groups back until that end, because a group's old and new row must be merged together. It takes ownership of b.
func (t *timedCircuit) mergePieceWithHistory(b processors.Batch) (processors.Batch, error) {
	h := t.history
	if h == nil || h.shape == finalRows || h.rows.isEmpty() {
		return t.mergeWithHistory(b, nil)
	}
	defer b.Release()
	isNew := h.isNew(b)
	if err := t.hold(op.Where(b, func(i int) bool { return !isNew(i) })); err != nil {
		return processors.Batch{}, err
	}
	return op.Where(b, isNew), nil
}

// hold takes ownership of b, which changes groups whose stored rows are kept, and buffers it until the end of the step. Several batches may
// change the same groups, so the buffer is consolidated whenever its size has doubled.
func (t *timedCircuit) hold(b processors.Batch) error {
	h := t.history
	if b.Len() == 0 {
		return nil
	}
	h.held = append(h.held, b)
	h.heldBytes += limit.Bytes(b.Footprint())
	if h.heldBytes < 2*limit.Bytes(h.held[0].Footprint()) {
		return nil
	}
	net, err := t.takeHeld(processors.Batch{})
	h.held, h.heldBytes = []processors.Batch{net}, limit.Bytes(net.Footprint())
	if pool := t.meter.Pool(); err == nil && h.heldBytes > pool.Limit() {
		return pool.Exhausted("one change of the groups whose input has expired", h.heldBytes)
	}
	return err
}

// takeHeld empties the buffer that hold has filled, and returns the net change of the buffered batches and the batch last. It takes ownership
// of last.
func (t *timedCircuit) takeHeld(last processors.Batch) (processors.Batch, error) {
	h := t.history
	all, err := concatBatches(append(h.held, last)...)
	h.held, h.heldBytes = nil, 0
	defer all.Release()
	return t.Consolidate(all), err
}

// mergeWithHistory turns b, the output of the operators in one step, into the change of the view. The operators have incomplete results for
// the groups whose input has expired, so it merges their changes into the stored rows of those groups. It takes ownership of b.
func (t *timedCircuit) mergeWithHistory(b processors.Batch, err error) (processors.Batch, error) {
	h := t.history
	if h == nil || err != nil {
		return b, err
	}
	// With no kept groups and no stored windows to compare with, the operators' output is the view's change.
	hasWindowFloors := h.hasClosingWindows && len(h.keys) > 0
	if h.rows.isEmpty() && !hasWindowFloors {
		return b, err
	}
	if h.shape == finalRows {
		defer b.Release()
		return op.Where(b, h.isNew(b)), nil
	}
	if h.held != nil || t.watermarks != nil { // A tick with late rows takes several steps of the graph, which may change one group.
		if b, err = t.takeHeld(b); err != nil {
			return b, err
		}
	}
	defer b.Release()
	return h.mergeAll(b)
}

// groupChange is the old and the new row that the operators have computed, from the unexpired input alone, for a group whose stored row is kept.
type groupChange struct {
	stored *historyRow
	rows   [2]row.Row // the old row and the new row; all NULL for one that does not exist
}

// mergeAll returns the view's change for b, the output of the operators. It merges each change of a kept group into that group's stored row,
// and returns the change of the stored row in its place. The other rows of b pass through.
func (h *history) mergeAll(b processors.Batch) (processors.Batch, error) {
	var changes []*groupChange
	groups, byGroup := h.groupsOf(b), map[*historyRow]*groupChange{}
	others := op.Where(b, func(i int) bool {
		stored := groups[i]
		if stored == nil {
			return true
		}
		change := byGroup[stored]
		if change == nil {
			change = &groupChange{stored, [2]row.Row{make(row.Row, len(h.schema.Columns)), make(row.Row, len(h.schema.Columns))}}
			changes, byGroup[stored] = append(changes, change), change
		}
		r := change.rows[0]
		if b.Weight(i) > 0 {
			r = change.rows[1]
		}
		for c := range r {
			r[c] = row.FromArrow(b.Rows.Column(c), i, h.schema.Columns[c].Type)
		}
		return false
	})
	var gone, come [][]byte
	for _, change := range changes {
		if was, is := change.stored.row, h.merge(change); !bytes.Equal(was, is) {
			h.rows.replace(change.stored, is)
			gone, come = append(gone, was), append(come, is)
		}
	}
	if gone != nil {
		h.rows.commit()
	}
	return concatBatches(h.batch(gone, -1), others, h.batch(come, 1))
}

// merge returns the stored row of a group after a change.
func (h *history) merge(change *groupChange) []byte {
	// Without a merger, some column cannot be merged, such as an average. The stored row stays.
	if h.merger == nil {
		h.loss.note(LostChange)
		return change.stored.row
	}
	merged, whole := h.merger.merge(h.decode(change.stored.row), change.rows[0], change.rows[1], h.unfilled)
	if !whole {
		h.loss.note(LostChange)
	}
	return row.EncodeRow(nil, merged)
}

// decode reads a row that add has encoded.
func (h *history) decode(encoded []byte) row.Row {
	r, _, err := row.DecodeRow(encoded, make(row.Row, len(h.schema.Columns)), nil)
	if err != nil {
		panic(err)
	}
	return r
}

func (h *history) batch(rows [][]byte, weight int64) processors.Batch {
	if len(rows) == 0 {
		return processors.Batch{}
	}
	b := row.NewBuilder(nil, h.schema)
	defer b.Release()
	for _, encoded := range rows {
		b.AppendRow(h.decode(encoded))
	}
	return processors.Batch{Rows: b.NewRecord(), Weights: slices.Repeat([]int64{weight}, len(rows))}
}

// shownBetween returns the range of keys in h.rows for the time buckets in [from, to), without the rows that have already been retracted.
func (h *history) shownBetween(from, to int64) (first, end []byte) {
	first, end = op.AppendTime(nil, from), op.AppendTime(nil, to)
	if bytes.Compare(first, h.firstUnretracted) < 0 {
		first = h.firstUnretracted
	}
	return first, end
}

// has reports whether the time buckets in [from, to) have kept rows that have not been retracted yet. h may be nil.
func (h *history) has(from, to int64) bool { return h != nil && h.rows.has(h.shownBetween(from, to)) }

// hasEvicted is like has, but reports false unless stored rows have been moved to disk.
func (h *history) hasEvicted(from, to int64) bool {
	return h != nil && h.rows.cold != nil && h.has(from, to)
}

// retractPart returns retractions for the kept rows in the time buckets [from, to) that have not been retracted yet. If the rows are on disk,
// it stops after about size bytes, and the next call continues there.
func (h *history) retractPart(from, to int64, size int) processors.Batch {
	first, end := h.shownBetween(from, to)
	var rows [][]byte
	rows, h.firstUnretracted = h.rows.read(first, end, size)
	return h.batch(rows, -1)
}

// retractions returns the view's retractions for the time buckets in [from, to). The parameter computed has the operators' retractions for
// those buckets. For a group whose stored row is kept, the view shows that row, so it is retracted instead. retractions takes ownership of
// computed.
func (h *history) retractions(computed processors.Batch, from, to int64) (processors.Batch, error) {
	return concatBatches(h.retractPart(from, to, math.MaxInt), h.withoutStored(computed))
}

// retractHidden passes the stored rows of the expired buckets, which are those before horizon, to take with weight -1. Rows on disk are
// passed in batches of about size bytes. h may be nil.
func (h *history) retractHidden(horizon int64, size int, take func(processors.Batch) error) error {
	next, end := op.AppendTime(nil, op.Before), op.AppendTime(nil, horizon)
	for h != nil && bytes.Compare(next, end) < 0 {
		var rows [][]byte
		rows, next = h.rows.read(next, end, size)
		if err := take(h.batch(rows, -1)); err != nil {
			return err
		}
	}
	return nil
}

// withoutStored takes ownership of rows that the graph has computed, and returns those whose groups have no stored row. h may be nil.
func (h *history) withoutStored(computed processors.Batch) processors.Batch {
	if h == nil || h.shape != groupedRows { // Only a view of groups keeps rows in h.rows.
		return computed
	}
	defer computed.Release()
	return op.Where(computed, h.isNew(computed))
}

// forget deletes the kept rows of the time buckets before the given one, whose groups the operators have removed too. h may be nil.
func (h *history) forget(before int64) {
	if h != nil && before > h.forgottenBefore {
		h.rows.forget(before)
		h.forgottenBefore = before
	}
}

// oldest returns the earliest time bucket that the view had stored before a backfill. The backfill must not leave that bucket out as
// expired, because the views over this one would see that as a delete.
func (h *history) oldest() int64 {
	if h == nil {
		return op.Never
	}
	return h.firstBucket
}

func (h *history) memory() limit.Bytes {
	if h == nil {
		return 0
	}
	return h.rows.bytes
}

// movable is the memory that moving the stored rows to disk frees.
func (h *history) movable() limit.Bytes {
	if h == nil {
		return 0
	}
	return h.rows.movable()
}
