package ivm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Expiry reports whether any rows of a stream have expired, and the greatest value of a time column among those rows. The value is op.Never
// if it is not known.
type Expiry func(stream *catalog.Relation, column int) (newest int64, some bool)

// history has the rows that a view had stored when it was computed again from inputs whose older rows have expired. The new state is
// incomplete for those groups, so history filters the graph's output: it keeps the stored row of such a group, and merges later changes into
// it (historymerge.go). The caller builds it with Continue, Keep for each stored row, and Kept, and then calls Fill. A nil history has no
// rows.
type history struct {
	*continuation
	schema *row.Schema
	merger *merger

	// groups has the stored rows of a view with groupedRows, by key. ordered has the same groups, in the order of a tier's buckets if sorted
	// is set.
	groups     map[string]*storedGroup
	ordered    []*storedGroup
	sorted     bool
	timeColumn int // -1 unless the view is a tier
	bytes      int
	// floors has, in a final view, the greatest stored value of each window column. Rows that do not exceed one of them were emitted
	// before. Only a view that an earlier release has left without a Progress has floors.
	floors []int64
	// gap is the log's time when the view resumed after a stop, or 0 if it has missed nothing. setAside counts the changes that could not be
	// applied to stored rows.
	gap, setAside int64

	// These fields are used until the backfill. incomplete reports whether a row's group lacks input, and first is the earliest stored
	// bucket.
	incomplete func(row.Row) bool
	first      int64
	// closes says that the view is final and has windows that wait for a stream.
	closes bool
	key    []byte
}

type storedGroup struct {
	key  string
	time int64
	rows [][]byte // a row that the view has several times is here as often
}

// groupBytes is about what a storedGroup takes beside its key and rows.
const groupBytes = 160

func newHistory(p *Program) *history {
	h := &history{continuation: p.continuation(), schema: &row.Schema{}, groups: map[string]*storedGroup{}, timeColumn: -1, first: op.Never}
	for _, c := range p.Output {
		h.schema.Columns = append(h.schema.Columns, row.Column{Name: c.Name, Type: c.Type})
	}
	if t := p.time.tier; t != nil {
		h.timeColumn = t.column
	}
	h.merger = newMerger(h.continuation, p)
	if h.shape == finalRows {
		h.floors, h.closes = slices.Repeat([]int64{op.Before}, len(h.keys)), len(p.time.closer.awaited) > 0
	}
	return h
}

// missing reports whether rows have expired from the view's inputs, and the newest value that those rows had in the time column of line.
// op.Never means that they may have had any time.
func (p *Program) missing(expiry Expiry, line *timeline) (newest int64, some bool) {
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
		if until, lacks := p.missingFrom(s, column, expiry); lacks {
			some = true
			if column < 0 {
				until = op.Never
			}
			newest = max(newest, until)
		}
	})
	return newest, some
}

func (p *Program) missingFrom(s *plan.Scan, column int, expiry Expiry) (newest int64, some bool) {
	k := p.time.keptInput(s.Relation.ID)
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
	before := k.finer.tier.forgotten // TakeHidden gives the later ones
	if k.finer.history != nil {
		before = k.finer.tier.horizon
	}
	if column != k.finer.tier.column || before == op.Before {
		return op.Never, before != op.Before
	}
	return before - 1, true
}

// Lacks reports whether a Fill would miss rows from which the view was computed. The caller must have connected the view to its input views
// with StandOn.
func (p *Program) Lacks(expiry Expiry) bool {
	_, some := p.missing(expiry, nil)
	return some
}

// Continue makes a new Program that is Continuable take over the stored rows that a Fill cannot compute. The caller then passes each stored
// row to Keep, and calls Kept and Fill. gap is the log's time if the view has missed ticks, and zero otherwise.
func (p *Program) Continue(expiry Expiry, gap time.Time) error {
	h := newHistory(p)
	p.time.history, h.incomplete = h, func(row.Row) bool { return true }
	if !gap.IsZero() {
		h.gap = gap.UnixMicro()
	}
	newest, _ := p.missing(expiry, h.line)
	if newest == op.Never {
		return nil
	}
	if newest == op.Before { // all that has expired was without a time
		h.incomplete = func(r row.Row) bool { return r[h.bucket].IsNull() }
		return nil
	}
	last := *h.line
	last.least = lastBucket(last.least)
	bucket, err := last.at(p.time.zone)
	if err != nil {
		return err
	}
	bound := bucket(newest)
	h.incomplete = func(r row.Row) bool {
		return bound.IsNull() || r[h.bucket].IsNull() || row.Compare(r[h.bucket], bound) <= 0
	}
	return nil
}

// Keep reports whether a stored row stays as it is. The Fill then yields nothing in its place.
func (p *Program) Keep(r row.Row, weight int64) bool {
	h := p.time.history
	if h.shape != groupedRows {
		for i, c := range h.keys {
			if t := timeOf(r[c]); t != op.Never {
				h.floors[i] = max(h.floors[i], t)
			}
		}
		return true
	}
	if h.timeColumn >= 0 {
		h.first = min(h.first, timeOf(r[h.timeColumn]))
	}
	if !h.incomplete(r) {
		return false
	}
	for range weight {
		h.add(r)
	}
	return true
}

// Kept follows the last Keep. It notes a gap if the old circuit may have had state that no stored row shows: an open window with expired rows,
// or a group with a fault.
func (p *Program) Kept(expiry Expiry, hadFaults bool) {
	h := p.time.history
	lost := hadFaults
	if h.shape == finalRows {
		for _, s := range p.time.closer.awaited {
			if !s.relation.Expires() {
				continue
			}
			newest, some := expiry(s.relation, s.column)
			lost = lost || some && !slices.ContainsFunc(h.floors, func(closed int64) bool { return newest < closed })
		}
	}
	if lost {
		h.setAside++
	}
}

func timeOf(v row.Value) int64 {
	if v.IsNull() {
		return op.Never
	}
	return v.Int()
}

func (h *history) add(r row.Row) {
	key := h.keyOf(func(c int) row.Value { return r[c] })
	g := h.groups[string(key)]
	if g == nil {
		g = (&storedGroup{key: string(key), time: op.Never})
		if h.timeColumn >= 0 {
			g.time = timeOf(r[h.timeColumn])
		}
		h.groups[g.key], h.ordered, h.sorted = g, append(h.ordered, g), false
		h.bytes += groupBytes + len(g.key)
	}
	g.rows = append(g.rows, row.EncodeRow(nil, r))
	h.bytes += len(g.rows[len(g.rows)-1])
}

func (h *history) keyOf(value func(column int) row.Value) []byte {
	h.key = h.key[:0]
	for _, c := range h.keys {
		if v := value(c); v.IsNull() {
			h.key = append(h.key, 0)
		} else {
			h.key = row.AppendKey(append(h.key, 1), h.schema.Columns[c].Type, v, false)
		}
	}
	return h.key
}

// groupOf returns the stored group to which row i of a batch belongs, or nil.
func (h *history) groupOf(b processors.Batch, i int) *storedGroup {
	return h.groups[string(h.keyOf(func(c int) row.Value { return row.PeekArrow(b.Rows.Column(c), i, h.schema.Columns[c].Type) }))]
}

// isNew reports whether row i of a batch lies outside what the stored rows cover.
func (h *history) isNew(b processors.Batch, i int) bool {
	if h.shape == groupedRows {
		return h.groupOf(b, i) == nil
	}
	for k, c := range h.keys {
		if t := op.TimeAt(b.Rows.Column(c), i); t > h.floors[k] && t != op.Never {
			return true
		}
	}
	return false
}

// onlyNewRows wraps the yield function of a backfill, so that it gets only the rows that the kept rows do not cover.
func (h *history) onlyNewRows(yield func(processors.Batch) error) func(processors.Batch) error {
	return func(b processors.Batch) error {
		rows := op.Where(b, func(i int) bool { return h.isNew(b, i) })
		defer rows.Release()
		if rows.Len() == 0 {
			return nil
		}
		return yield(rows)
	}
}

// continued turns the result of a step of the graph into the change of the view, by merging changes of stored groups into their stored rows.
// It takes ownership of b.
func (h *history) continued(b processors.Batch, err error) (processors.Batch, error) {
	if h == nil || err != nil || len(h.groups) == 0 && (!h.closes || len(h.keys) == 0) {
		return b, err
	}
	defer b.Release()
	if h.shape == finalRows {
		return op.Where(b, func(i int) bool { return h.isNew(b, i) }), nil
	}
	var touched []*storedGroup
	changes := map[*storedGroup][2]row.Row{} // old and new
	others := op.Where(b, func(i int) bool {
		g := h.groupOf(b, i)
		if g == nil {
			return true
		}
		change, known := changes[g]
		if !known {
			touched, change = append(touched, g), [2]row.Row{make(row.Row, len(h.schema.Columns)), make(row.Row, len(h.schema.Columns))}
			changes[g] = change
		}
		r := change[min(max(b.Weight(i), 0), 1)]
		for c := range r {
			r[c] = row.FromArrow(b.Rows.Column(c), i, h.schema.Columns[c].Type)
		}
		return false
	})
	var gone, come [][]byte
	for _, g := range touched {
		if was := g.rows[0]; h.merge(g, changes[g]) {
			gone, come = append(gone, was), append(come, g.rows[0])
		}
	}
	return concatBatches(h.batch(gone, -1), others, h.batch(come, 1))
}

// merge applies a change, given as the old and the new computed row, to a stored group. It reports whether the stored row has changed.
func (h *history) merge(g *storedGroup, change [2]row.Row) bool {
	if h.merger == nil {
		h.setAside++
		return false
	}
	merged, whole := h.merger.merge(h.decode(g.rows[0]), change[0], change[1])
	if !whole {
		h.setAside++
	}
	was := g.rows[0]
	g.rows[0] = row.EncodeRow(nil, merged)
	h.bytes += len(g.rows[0]) - len(was)
	return !bytes.Equal(was, g.rows[0])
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

// between returns the stored groups whose time bucket is in [from, to).
func (h *history) between(from, to int64) []*storedGroup {
	if h == nil {
		return nil
	}
	if !h.sorted {
		slices.SortStableFunc(h.ordered, func(a, b *storedGroup) int { return cmp.Compare(a.time, b.time) })
		h.sorted = true
	}
	place := func(t int64) int {
		return sort.Search(len(h.ordered), func(i int) bool { return h.ordered[i].time >= t })
	}
	return h.ordered[place(from):place(to)]
}

// retractions returns the retractions of the buckets in [from, to). It replaces the rows of stored groups in computed, the graph's
// retractions, with the stored rows. It takes ownership of computed.
func (h *history) retractions(computed processors.Batch, from, to int64) (processors.Batch, error) {
	defer computed.Release()
	var rows [][]byte
	for _, g := range h.between(from, to) {
		rows = append(rows, g.rows...)
	}
	return concatBatches(h.batch(rows, -1), op.Where(computed, func(i int) bool { return h.groupOf(computed, i) == nil }))
}

// forget removes the buckets before a time, as the graph has.
func (h *history) forget(before int64) {
	for _, g := range h.between(op.Before, before) {
		delete(h.groups, g.key)
		h.bytes -= groupBytes + len(g.key)
		for _, r := range g.rows {
			h.bytes -= len(r)
		}
		h.ordered[0], h.ordered = nil, h.ordered[1:]
	}
}

// oldest returns the earliest time bucket that the view had stored before a backfill. The backfill must not leave that bucket out as
// expired, because the views over this one would see that as a delete.
func (h *history) oldest() int64 {
	if h == nil {
		return op.Never
	}
	return h.first
}

func (h *history) memory() limit.Bytes {
	if h == nil {
		return 0
	}
	return limit.Bytes(h.bytes)
}

// warnings tell what the view's rows lack.
func (h *history) warnings() (texts []string) {
	if h == nil {
		return nil
	}
	if h.gap != 0 {
		lacking := map[shape]string{groupedRows: "in the groups that had lost input, and where they have expired since", finalRows: "where they have expired since, and may count rows that were late"}[h.shape]
		texts = append(texts, strings.TrimSpace(fmt.Sprintf("gap: the view had stopped and resumed at %s; it may lack the rows that came meanwhile %s",
			time.UnixMicro(h.gap).UTC().Format(time.RFC3339), lacking)))
	}
	if h.setAside > 0 {
		texts = append(texts, "gap: some results could not be continued exactly, because their input had expired, had failed, was late, or was looked up again")
	}
	return texts
}
