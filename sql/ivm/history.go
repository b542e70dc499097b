package ivm

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file preserves a view's stored rows when the view is computed again after some of its input has expired. A tier is a view whose
// time buckets can expire under a retention, and a final view is one with emit = 'on_window_close'. op.Before is earlier than every
// time, and op.Never is later than every time, so it also stands for a NULL or unknown time.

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
	// firstUnretracted is the key in rows below which the view's retention has already retracted the rows.
	firstUnretracted []byte
	// forgottenBefore is the time bucket before which the rows have also been deleted from rows.
	forgottenBefore int64
	// held has the changes of stored groups that the graph has emitted early in the running step. They wait for the end of the step, so
	// that a group's old and new row are merged together. heldBytes is their size.
	held      []processors.Batch
	heldBytes limit.Bytes
	// floors has, in a final view, the greatest stored value of each window column. Rows that do not exceed one of them were emitted
	// before. Only a view that an earlier release has left without a Progress has floors.
	floors []int64
	// resumedAt is the log's time when the view resumed after a stop, or 0 if it has missed nothing. inexactChanges counts the changes that could not be
	// applied exactly to stored rows.
	resumedAt, inexactChanges int64

	// These fields are used until the backfill. lacksInput reports whether a row's group lacks input, and firstBucket is the earliest stored
	// bucket.
	lacksInput  func(row.Row) bool
	firstBucket int64
	// hasClosingWindows says that the view is final and has windows that wait for a stream.
	hasClosingWindows bool
	// missed counts, for each input, the events that arrived while the view was stopped. It is nil unless Program.TakeMissed has set it.
	missed map[delta.RelationID]int
	key    []byte
}

func newHistory(p *Program) *history {
	h := &history{continuation: p.continuation(), schema: &row.Schema{}, timeColumn: -1, firstBucket: op.Never, forgottenBefore: op.Before}
	h.rows.disk = &p.timed.disk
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

// findExpiredInput reports whether rows have expired from the view's inputs, and the newest value that those rows had in the time column of line.
// op.Never means that they may have had any time.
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

// findExpiredInScan reports whether a scan lacks some of the rows that the view has read from it, and an upper bound for their time
// in column. Lookups and scans of late rows always count as incomplete, because a backfill cannot repeat what they returned.
func (p *Program) findExpiredInScan(s *plan.Scan, column int, expiry Expiry) (newest int64, hasExpired bool) {
	k := p.timed.keptInput(s.Relation.ID)
	switch {
	case s.Lookup || s.Late:
		return op.Never, true
	case !s.Relation.Expires():
		return op.Before, false
	case s.Relation.OnlyAdds():
		return expiry(s.Relation, column)
	case k == nil:
		return op.Before, false
	case k.finer == nil:
		return op.Never, true
	}
	// The input view still holds its later expired buckets, and TakeHidden supplies them.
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

// Continue makes a new Program that is Continuable take over the stored rows that a Fill cannot compute. The caller then passes each stored
// row to Keep, and calls FinishKeeping and Fill. gap is the log's time if the view has missed ticks, and zero otherwise.
func (p *Program) Continue(expiry Expiry, gap time.Time) error {
	h := newHistory(p)
	p.timed.history = h
	h.lacksInput = func(row.Row) bool { return true }
	if !gap.IsZero() {
		h.resumedAt = gap.UnixMicro()
	}
	newest, _ := p.findExpiredInput(expiry, h.timeline)
	if newest == op.Never { // Any group may lack input, so all stored rows are kept.
		return nil
	}
	if newest == op.Before { // all that has expired was without a time
		h.lacksInput = func(r row.Row) bool { return r[h.bucket].IsNull() }
		return nil
	}
	// The groups lack input up to the last bucket that contains the newest expired time.
	bucket, err := h.timeline.lastBucketFunc(p.timed.zone)
	if err != nil {
		return err
	}
	bound := bucket(newest)
	h.lacksInput = func(r row.Row) bool {
		return bound.IsNull() || r[h.bucket].IsNull() || row.Compare(r[h.bucket], bound) <= 0
	}
	return nil
}

// Keep reports whether a stored row stays as it is. The Fill then yields nothing in its place. It fails if the row cannot be moved to disk.
func (p *Program) Keep(r row.Row, weight int64) (bool, error) {
	h := p.timed.history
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

// FinishKeeping must be called after the last Keep. It makes the view warn of inexact results if the old circuit may have had state that no
// stored row shows, because that state is lost. Such state is an open window with expired input, or a group with a fault.
func (p *Program) FinishKeeping(expiry Expiry, hadFaults bool) {
	h := p.timed.history
	lost := hadFaults
	if h.shape == finalRows {
		for _, s := range p.timed.finalWatermarks.awaited {
			if !s.relation.Expires() {
				continue
			}
			newest, hasExpired := expiry(s.relation, s.column)
			lost = lost || hasExpired && !slices.ContainsFunc(h.floors, func(closed int64) bool { return newest < closed })
		}
	}
	if lost {
		h.inexactChanges++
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

// groupsOf returns, for each row of a batch, the first stored row of its group, or nil.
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

// isNew returns a function that reports whether a row of a batch lies outside what the stored rows cover.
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

// onlyNewRows wraps the yield function of a backfill, so that it gets only the rows that the kept rows do not cover.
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

// hold takes ownership of changes of stored groups. Pieces may change the same groups again, so they are consolidated whenever they have
// doubled.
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

// takeHeld returns the net change of the held rows and last, which it takes ownership of.
func (t *timedCircuit) takeHeld(last processors.Batch) (processors.Batch, error) {
	h := t.history
	all, err := concatBatches(append(h.held, last)...)
	h.held, h.heldBytes = nil, 0
	defer all.Release()
	return t.Consolidate(all), err
}

// mergeWithHistory turns the result of a step of the graph into the change of the view, by merging changes of stored groups into their stored rows.
// It takes ownership of b.
func (t *timedCircuit) mergeWithHistory(b processors.Batch, err error) (processors.Batch, error) {
	h := t.history
	if h == nil || err != nil {
		return b, err
	}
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

// groupChange is the old and the new row that the graph has computed for a stored group.
type groupChange struct {
	stored *historyRow
	rows   [2]row.Row // the old row and the new row; all NULL for one that does not exist
}

// mergeAll returns b with the changes of stored groups replaced by the changes of their stored rows.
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
	if h.merger == nil {
		h.inexactChanges++
		return change.stored.row
	}
	merged, whole := h.merger.merge(h.decode(change.stored.row), change.rows[0], change.rows[1])
	if !whole {
		h.inexactChanges++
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

// shownBetween returns the range of keys of the stored rows that a tier still shows in the buckets in [from, to).
func (h *history) shownBetween(from, to int64) (first, end []byte) {
	first, end = op.AppendTime(nil, from), op.AppendTime(nil, to)
	if bytes.Compare(first, h.firstUnretracted) < 0 {
		first = h.firstUnretracted
	}
	return first, end
}

// has reports whether a tier shows stored rows in the buckets in [from, to).
func (h *history) has(from, to int64) bool { return h != nil && h.rows.has(h.shownBetween(from, to)) }

// hasEvicted is like has, but reports false unless stored rows have been moved to disk.
func (h *history) hasEvicted(from, to int64) bool {
	return h != nil && h.rows.cold != nil && h.has(from, to)
}

// retractPart returns the retractions of the next stored rows in the buckets in [from, to). Of rows on disk, it takes about size bytes.
func (h *history) retractPart(from, to int64, size int) processors.Batch {
	first, end := h.shownBetween(from, to)
	var rows [][]byte
	rows, h.firstUnretracted = h.rows.read(first, end, size)
	return h.batch(rows, -1)
}

// retractions returns the retractions of the buckets in [from, to). It replaces the rows of stored groups in computed, the graph's
// retractions, with the stored rows that are still shown. It takes ownership of computed.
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
	if h == nil || h.shape != groupedRows { // Such a history has no rows.
		return computed
	}
	defer computed.Release()
	return op.Where(computed, h.isNew(computed))
}

// forget removes the buckets before a time, as the graph has.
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

// warnings tell what the view's rows lack.
func (h *history) warnings() (texts []string) {
	if h == nil {
		return nil
	}
	if h.resumedAt != 0 {
		lacking := map[shape]string{groupedRows: "in the groups that had lost input, and where they have expired since", finalRows: "where they have expired since, and may count rows that were late"}[h.shape]
		texts = append(texts, strings.TrimSpace(fmt.Sprintf("gap: the view resumed at %s, after a stop or a replacement of its input; it may lack the rows that came meanwhile %s",
			time.UnixMicro(h.resumedAt).UTC().Format(time.RFC3339), lacking)))
	}
	if h.inexactChanges > 0 {
		texts = append(texts, "gap: some results could not be continued exactly, because their input had expired, had failed, was late, or was looked up again")
	}
	return texts
}
