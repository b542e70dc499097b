package op

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Ranking says how rows of equal order are counted.
type Ranking uint8

// The rankings are SQL's functions of these names.
const (
	RowNumber Ranking = iota
	Rank
	DenseRank
)

func (r Ranking) String() string { return [...]string{"row_number", "rank", "dense_rank"}[r] }

// TopKSpec describes a TopK.
type TopKSpec struct {
	// Keys, Order and Show are a SortedInput's Keys, Order and Columns.
	Keys  []int
	Order int
	Show  []int
	// Offset rows of each group are skipped, then those of a rank up to Limit are put out. An Offset needs RowNumber without Numbered.
	Offset, Limit int64
	Ranking       Ranking
	// Numbered puts the rank out as a last column of int64.
	Numbered bool
	// AppendOnly promises that no row is retracted, so only the rows put out are kept. It needs Offset 0.
	AppendOnly bool
}

// TopK maintains the first rows of each group in an order, for LIMIT, DISTINCT ON and row_number() <= k. It stores each group's output as a
// list, and emits the difference between the old and the new list. For a long output it stores only where the output begins and ends among
// the group's sorted rows (longtop.go). An entry is a stored row: its sort key, which orderOf returns, followed by the encoded row.
type TopK struct {
	sortedGroups
	spec    TopKSpec
	input   SortedInput
	schema  *arrow.Schema
	emitted []arenaSpan // by group: what was put out; for each entry its uvarint length, itself and its uvarint count
	bytes   state.Arena

	old, now            leadingRows // the output of the current group before and after the step
	retracted, inserted []rankedRow // the step's output so far
	list                []byte      // a buffer for an element of emitted
	// copies has the rows that put has added to retracted and inserted, and copiedBytes is their size.
	copies      scratch
	copiedBytes int
	overflow    processors.Overflow
}

// listBytes bounds the list in which a group's output is stored, counting the rows that OFFSET skips. A longer output is stored as
// described in longtop.go. listedRowBytes is the overhead that is counted for each row.
const listBytes, listedRowBytes = 8 << 10, 64

// rankedRow is a stored row (entry) that occurs count times in the output. rank is 0 unless the output has a rank column.
type rankedRow struct {
	entry       []byte
	count, rank int64
}

// leadingRows collects the first rows of a group from its entries in order.
type leadingRows struct {
	list []rankedRow
	// skip is what is left of the OFFSET, rows counts the rows in list, and rank is that of the last entry.
	skip, rows, rank int64
	// bytesLeft is how many more bytes the rows may take. If it is negative, the list is incomplete.
	bytesLeft int64
}

// add takes the next entry in order, and reports whether a later entry can still be within the limit.
func (l *leadingRows) add(spec *TopKSpec, entry []byte, count int64) bool {
	skipped := min(l.skip, count)
	l.skip -= skipped
	count -= skipped
	if count == 0 {
		return l.reserve(entry, 1)
	}
	switch {
	case spec.Ranking == RowNumber:
		l.rank, count = l.rows+1, min(count, spec.Limit-l.rows)
	case len(l.list) > 0 && bytes.Equal(orderOf(entry), orderOf(l.list[len(l.list)-1].entry)): // A tie keeps the rank.
	case spec.Ranking == Rank:
		l.rank = l.rows + 1
	default:
		l.rank++
	}
	switch {
	case l.rank > spec.Limit:
		return false
	case l.rows > 0 && !l.reserve(entry, 1):
		// The first entry is exempt from the size limit, because the form in longtop.go would store a copy of it too.
		return false
	case !spec.Numbered:
		l.list = append(l.list, rankedRow{entry, count, 0})
	case spec.Ranking != RowNumber:
		l.list = append(l.list, rankedRow{entry, count, l.rank})
	case !l.reserve(entry, count-1):
		return false
	default:
		for i := range count {
			l.list = append(l.list, rankedRow{entry, 1, l.rank + i})
		}
	}
	l.rows += count
	return spec.Ranking != RowNumber || l.rows < spec.Limit
}

// reserve takes room for some copies of an entry, and reports whether there was enough.
func (l *leadingRows) reserve(entry []byte, copies int64) bool {
	l.bytesLeft -= min(copies, listBytes) * int64(len(entry)+listedRowBytes)
	return l.bytesLeft >= 0
}

// NewTopK makes a TopK over input columns of schema.
func NewTopK(schema *arrow.Schema, spec TopKSpec) (*TopK, error) {
	fields := pick(schema, spec.Show).Fields()
	if spec.Numbered {
		fields = append(fields, arrow.Field{Name: "rank", Type: arrow.PrimitiveTypes.Int64})
	}
	t := &TopK{spec: spec, schema: arrow.NewSchema(fields, nil)}
	t.input = SortedInput{Schema: schema, Keys: spec.Keys, Order: spec.Order, Columns: spec.Show}
	err := t.init(t.input)
	t.store.operator = t
	return t, err
}

// Schema is the output's columns.
func (t *TopK) Schema() *arrow.Schema { return t.schema }

// Step implements processors.Operator.
func (t *TopK) Step(ctx context.Context, _ delta.Position, batches []processors.Batch) (processors.Batch, error) {
	t.stage(batches)
	t.emitted = extend(t.emitted, t.groups.IDs())
	t.inserted, t.overflow = make([]rankedRow, 0, len(t.touched)), processors.OverflowOf(ctx)
	defer t.dropOutput()
	for slot, g := range t.touched {
		changes := t.candidates(slot)
		if !t.isLong(t.emitted[g]) {
			if t.stepList(g, changes) {
				continue
			}
			t.makeLong(g)
		}
		if err := t.stepLong(g, changes); err != nil {
			return processors.Batch{}, err
		}
	}
	out := t.takeOutput()
	t.endTick(!t.spec.AppendOnly) // An append-only group with a list has its rows only there, so it would be deleted as empty.
	return out, nil
}

// BeginChunks implements Chunked. No step leaves work to the next.
func (t *TopK) BeginChunks() {}

// EndChunks implements Chunked.
func (t *TopK) EndChunks() {}

func (t *TopK) dropOutput() {
	t.retracted, t.inserted = nil, nil
	t.copies, t.copiedBytes = scratch{}, 0
	t.overflow = processors.Overflow{}
}

// stepList applies sorted changes to a group that has a list. If the new list would be too long, it changes nothing and returns false.
func (t *TopK) stepList(g uint32, changes []change) bool {
	in := t.inputs[0]
	t.loadTopRows(g)
	t.now = leadingRows{list: t.now.list[:0], skip: t.spec.Offset, bytesLeft: int64(min(listBytes, t.store.Large()))}
	if t.spec.AppendOnly {
		t.merge(changes)
	} else {
		in.apply(g, changes)
		in.rows.Ascend(in.roots[g], func(n uint32, count int64) bool { return t.now.add(&t.spec, in.entry(n), count) })
	}
	fits := t.now.bytesLeft >= 0
	if fits && t.diff() {
		t.storeTopRows(g)
	}
	if !fits && !t.spec.AppendOnly { // The changes are undone, because stepLong applies them itself.
		for _, c := range changes {
			in.roots[g] = in.rows.Add(in.roots[g], c.entry, -c.weight)
		}
	}
	return fits
}

// candidates returns, in order, the changes of a touched group that matter. If only one row of an append-only input is wanted, it finds the
// least entry without sorting.
func (t *TopK) candidates(slot int) []change {
	in := t.inputs[0]
	if !t.spec.AppendOnly || t.spec.Ranking != RowNumber || t.spec.Limit != 1 {
		return in.changes(slot)
	}
	list, least := in.staged[in.starts[slot]:in.starts[slot+1]], 0
	for i, c := range list {
		if c.weight <= 0 { // the entry may cancel another
			return in.changes(slot)
		}
		if bytes.Compare(c.entry, list[least].entry) < 0 {
			least = i
		}
	}
	return list[least : least+1]
}

// loadTopRows reads the rows last emitted for a group into t.old.
func (t *TopK) loadTopRows(g uint32) {
	t.old = leadingRows{list: t.old.list[:0], bytesLeft: math.MaxInt64}
	e := t.emitted[g]
	if e.ref == 0 {
		return
	}
	// The list is copied, because the step's output still refers to its entries after storeList has freed it.
	b := append(t.inputs[0].scratch.take(int(e.length)), t.bytes.At(e.ref, int(e.length))...)
	for len(b) > 0 {
		length, n := binary.Uvarint(b)
		end := n + int(length)
		count, m := binary.Uvarint(b[end:])
		t.old.add(&t.spec, b[n:end], int64(count))
		b = b[end+m:]
	}
}

// storeTopRows stores t.now as the rows last emitted for a group.
func (t *TopK) storeTopRows(g uint32) {
	t.list = t.list[:0]
	for _, r := range t.now.list {
		t.list = append(binary.AppendUvarint(t.list, uint64(len(r.entry))), r.entry...)
		t.list = binary.AppendUvarint(t.list, uint64(r.count))
	}
	t.storeList(g)
}

// storeList stores t.list as what was emitted for a group.
func (t *TopK) storeList(g uint32) {
	freeSpan(&t.bytes, &t.emitted[g])
	if len(t.list) > 0 {
		t.emitted[g] = arenaSpan{t.bytes.Add(t.list), uint32(len(t.list))}
	}
}

// merge computes a group's new first rows (t.now) from its previous first rows (t.old) and the inserted rows.
func (t *TopK) merge(inserted []change) {
	for old, more := t.old.list, true; more && len(old)+len(inserted) > 0; {
		var next rankedRow
		if len(inserted) == 0 || len(old) > 0 && bytes.Compare(old[0].entry, inserted[0].entry) <= 0 {
			next, old = old[0], old[1:]
		} else {
			next.entry = inserted[0].entry
		}
		if len(inserted) > 0 && bytes.Equal(next.entry, inserted[0].entry) {
			next.count, inserted = next.count+inserted[0].weight, inserted[1:]
		}
		more = t.now.add(&t.spec, next.entry, next.count)
	}
}

// diff compares a group's previous and new first rows, adds the retractions to t.retracted and the insertions to t.inserted, and reports whether
// there are any.
func (t *TopK) diff() (changed bool) {
	for old, now := t.old.list, t.now.list; len(old)+len(now) > 0; {
		order := len(now) - len(old) // The sign is correct if one of the lists is empty.
		if len(old) > 0 && len(now) > 0 {
			order = cmp.Or(bytes.Compare(old[0].entry, now[0].entry), cmp.Compare(old[0].rank, now[0].rank))
		}
		var r rankedRow
		if order >= 0 {
			r, now = now[0], now[1:]
		}
		if order <= 0 {
			r, old = rankedRow{old[0].entry, r.count - old[0].count, old[0].rank}, old[1:]
		}
		if r.count != 0 {
			t.addOutput(r)
			changed = true
		}
	}
	return changed
}

// addOutput adds a retraction or an insertion to the output.
func (t *TopK) addOutput(r rankedRow) {
	if r.count < 0 {
		t.retracted = append(t.retracted, r)
	} else {
		t.inserted = append(t.inserted, r)
	}
}

// takeOutput removes the output so far, and returns it: retractions, then insertions.
func (t *TopK) takeOutput() processors.Batch {
	n := len(t.retracted) + len(t.inserted)
	if n == 0 {
		return processors.Batch{}
	}
	rows, weights, ranks := make([][]byte, 0, n), make([]int64, 0, n), make([]int64, 0, n)
	for _, list := range [][]rankedRow{t.retracted, t.inserted} {
		for _, r := range list {
			rows, weights, ranks = append(rows, rowOf(r.entry)), append(weights, r.count), append(ranks, r.rank)
		}
	}
	cols := t.inputs[0].rowCodec.DecodeRows(rows)
	t.retracted, t.inserted, t.copiedBytes = t.retracted[:0], t.inserted[:0], 0
	t.copies.reset()
	if t.spec.Numbered {
		b := array.NewInt64Builder(memory.DefaultAllocator)
		defer b.Release()
		b.AppendValues(ranks, nil)
		cols = append(cols, b.NewArray())
	}
	return processors.Batch{Rows: newRecord(t.schema, cols, n), Weights: weights}
}

// Size implements processors.Stateful; over an append-only input the entries are the groups.
func (t *TopK) Size() (int, limit.Bytes) {
	entries, memory := t.sortedGroups.Size()
	return max(entries, t.groups.Len()), memory + limit.Bytes(t.bytes.Memory()+int64(cap(t.emitted))*8)
}

// Checkpoint implements processors.Stateful.
func (t *TopK) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	t.groups.Checkpoint(w)
	state.WriteWords(w, t.inputs[0].roots)
	emitted := t.emitted
	if slices.ContainsFunc(emitted, t.isLong) {
		// Earlier releases would misread the boundaries of longtop.go as a list of rows. An extra entry makes them refuse the checkpoint.
		emitted = append(slices.Clip(emitted), arenaSpan{})
	}
	writeSpans(w, emitted)
	t.inputs[0].rows.Checkpoint(w)
	t.bytes.Checkpoint(w)
	return w.Close()
}

// Restore implements processors.Stateful.
func (t *TopK) Restore(in io.Reader) error {
	r := state.NewReader(in)
	t.groups.Restore(r)
	t.inputs[0].roots = state.ReadWords[uint32](r, maxWords)
	t.emitted = readSpans(r)
	if n := t.groups.IDs(); len(t.emitted) == n+1 { // Checkpoint has added the extra entry.
		t.emitted = t.emitted[:n]
	}
	t.inputs[0].rows.Restore(r)
	t.bytes.Restore(r)
	t.afterRestore(r)
	if len(t.emitted) != t.groups.IDs() {
		r.Fail("a top-k's parts have different lengths")
	}
	for _, p := range t.emitted {
		if p.ref != 0 && (p.length == 0 || !t.bytes.Valid(p.ref, int(p.length))) {
			r.Fail("a top-k's row is outside its arena")
		}
	}
	return r.Close()
}
