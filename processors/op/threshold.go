package op

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// ThresholdSpec describes a Threshold.
type ThresholdSpec struct {
	// Order is a binary column that orders the rows; Columns are put out.
	Order   int
	Columns []int
	// LimitKeyAt returns the limit key, which is the sort key that divides the rows, when the clock is at now. The rows at or above it pass
	// the filter, or with Below the rows below it.
	LimitKeyAt func(now int64) ([]byte, error)
	Below      bool
	// LimitKeyOf replaces LimitKeyAt if the second input is a subquery rather than the clock. It returns the limit key for that input's row.
	// None is the limit key while that input has no row.
	LimitKeyOf func(rec arrow.Record, i int) []byte
	None       []byte
	// Rising promises that the dividing sort key never moves down, so the rows below it are not kept.
	Rising bool
	// Floor, if set, weakens that promise: it returns the least limit key of the time now and all later times. The rows from there on are kept.
	Floor func(now int64) ([]byte, error)
}

// Threshold is a filter that compares rows with a limit that changes, as in WHERE time > now() - interval '1 hour'. Its second input has at
// most one row: the clock, or the result of a subquery. It stores the rows in order, and the limit is a point in that order, called the
// limit key. When the limit changes, a step costs only the rows that the limit key moves over.
type Threshold struct {
	faults
	spec     ThresholdSpec
	codec    *state.Codec
	limitKey []byte
	rows     state.Ordered // each entry is a row's sort key, the encoded row, and the length of the sort key in 4 bytes
	root     uint32
	disk     Disk
	// floor is the last result of ThresholdSpec.Floor. After a Restore it is nil until the clock moves, so all rows are kept until then.
	floor []byte
	// limitChanges has the weight of each limit, as a sort key, that the second input has inserted or retracted since the limit key last moved.
	limitChanges map[string]int64
	// pendingMove is the range of rows that the limit key has moved over and that are not all emitted yet, or nil.
	pendingMove *limitMove

	encoded state.Rows
	entry   []byte
}

// limitMove is the range of rows between the filter's old and new limit, which are emitted with the given sign. The rows before the entry
// next have been emitted.
type limitMove struct {
	from, to, next []byte
	sign           int64
}

// NewThreshold makes a Threshold over input columns of schema.
func NewThreshold(schema *arrow.Schema, spec ThresholdSpec) (*Threshold, error) {
	codec, err := state.NewCodec(pick(schema, spec.Columns), 0)
	return &Threshold{spec: spec, codec: codec, limitKey: spec.None, limitChanges: map[string]int64{}}, err
}

// Schema is the output's columns.
func (t *Threshold) Schema() *arrow.Schema { return t.codec.Schema() }

// Monotone implements processors.Monotone.
func (t *Threshold) Monotone(input int) bool { return input == 0 }

// Step implements processors.Operator.
func (t *Threshold) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	if err := t.noteLimits(in[1]); err != nil {
		return processors.Batch{}, err
	}
	// A later piece of the same change may retract this limit, so the limit does not take effect yet.
	if t.spec.LimitKeyOf != nil && in[0].Len() == 0 && in[1].Len() > 0 {
		return processors.Batch{}, nil
	}
	var out weightedRows
	size, overflow := math.MaxInt, processors.OverflowOf(ctx)
	if overflow.Take != nil {
		size = overflow.Bytes
	}
	for t.move(processors.MeterOf(ctx), &out, size) {
		if err := yieldAndRelease(out.batch(t.codec), overflow.Take); err != nil {
			return processors.Batch{}, err
		}
		out = weightedRows{}
	}
	if b := in[0]; b.Len() > 0 {
		t.codec.Encode(columns(b.Rows, t.spec.Columns), 0, b.Len(), &t.encoded)
		for i := range b.Len() {
			order := stringAt(b.Rows.Column(t.spec.Order), i)
			below := bytes.Compare(order, t.limitKey) < 0
			if below == t.spec.Below {
				out.add(t.encoded.Row(i), b.Weight(i))
			}
			if t.mustStore(order) {
				t.entry = append(append(t.entry[:0], order...), t.encoded.Row(i)...)
				t.entry = binary.BigEndian.AppendUint32(t.entry, uint32(len(order)))
				t.root = t.rows.Add(t.root, t.entry, b.Weight(i))
			}
		}
	}
	return out.batch(t.codec), nil
}

// mustStore reports whether the filter's limit may yet move over a sort key, so that the rows with that key must be stored.
func (t *Threshold) mustStore(order []byte) bool {
	if t.spec.Floor != nil {
		return bytes.Compare(order, t.floor) >= 0
	}
	return !t.spec.Rising || bytes.Compare(order, t.limitKey) >= 0
}

// Release implements Waiting. It applies a new limit that Step has put off, because only the subquery's result had changed.
func (t *Threshold) Release(ctx context.Context, size int) (_ processors.Batch, more bool, _ error) {
	var out weightedRows
	more = t.move(processors.MeterOf(ctx), &out, size)
	return out.batch(t.codec), more, nil
}

// noteLimits records a change of the second input in t.limitChanges. If LimitKeyAt fails for a time, that is a fault, and the limit stays where it was.
func (t *Threshold) noteLimits(b processors.Batch) error {
	for i := range b.Len() {
		if t.spec.LimitKeyOf != nil {
			t.limitChanges[string(t.spec.LimitKeyOf(b.Rows, i))] += b.Weight(i)
			continue
		}
		now := TimeAt(b.Rows.Column(0), i)
		cut, err := t.spec.LimitKeyAt(now)
		if t.isFault(err) {
			err = t.report(processors.Fault{Whole: true, Weight: b.Weight(i)}, nil, err)
		} else if err == nil && b.Weight(i) > 0 {
			t.limitChanges[string(cut)]++
			if t.spec.Floor != nil {
				t.floor, _ = t.spec.Floor(now) // Without a floor, all rows are kept.
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// weightedRows gathers the encoded rows of an output.
type weightedRows struct {
	rows    [][]byte
	weights []int64
	bytes   int
}

func (w *weightedRows) add(row []byte, weight int64) {
	w.rows, w.weights = append(w.rows, row), append(w.weights, weight)
	w.bytes += len(row) + rowOverheadBytes
}

func (w *weightedRows) batch(codec *state.Codec) processors.Batch {
	if len(w.rows) == 0 {
		return processors.Batch{}
	}
	return processors.Batch{Rows: decodeRows(codec, w.rows), Weights: w.weights}
}

// rangeTo returns the current limit (t.limitKey) and the given limit in ascending order.
func (t *Threshold) rangeTo(cut []byte) (from, to []byte) {
	if bytes.Compare(t.limitKey, cut) > 0 {
		return cut, t.limitKey
	}
	return t.limitKey, cut
}

// beginMove sets the filter's limit (t.limitKey) to the net result of t.limitChanges, and sets t.pendingMove to the rows between the old
// and the new limit.
func (t *Threshold) beginMove() {
	cut := t.limitKey
	for limit, weight := range t.limitChanges {
		if weight > 0 {
			cut = []byte(limit)
			break
		}
		if weight < 0 {
			cut = t.spec.None
		}
	}
	clear(t.limitChanges)
	t.pendingMove = &limitMove{sign: -1}
	if up := bytes.Compare(cut, t.limitKey) > 0; up == t.spec.Below {
		t.pendingMove.sign = 1
	}
	t.pendingMove.from, t.pendingMove.to = t.rangeTo(cut)
	t.limitKey, t.pendingMove.next = cut, t.pendingMove.from
}

// move emits about size bytes of the rows that enter or leave the result because the limit has changed, and reports whether more may
// follow.
func (t *Threshold) move(meter processors.Meter, out *weightedRows, size int) (more bool) {
	if len(t.limitChanges) > 0 {
		t.beginMove()
	}
	m, taken := t.pendingMove, meter.Taken()
	if m == nil {
		return false
	}
	var crossed []change
	for entry, count := range t.rows.Scan(t.root, m.next) {
		if bytes.Compare(orderOf(entry), m.to) >= 0 {
			break
		}
		// The row's sort key is below the range, as a prefix of its start. Only the row's bytes after the key have made the search find it.
		if bytes.Compare(orderOf(entry), m.from) < 0 {
			continue
		}
		entry = bytes.Clone(entry)
		crossed = append(crossed, change{entry: entry, weight: count})
		out.add(rowOf(entry), m.sign*count)
		more = out.bytes >= size
		if more {
			break
		}
	}
	if t.spec.Rising {
		t.dropPassed(crossed)
		meter.Reset(taken) // the pages that were read are free again
	}
	if more {
		m.next = append(crossed[len(crossed)-1].entry, 0)
	} else {
		t.pendingMove = nil
		t.dropBelowFloor(meter)
		t.rows.OpenAround(t.root, t.limitKey) // This reads the rows around the limit key from disk, which Due cannot do itself.
	}
	return more
}

// dropPassed removes each of the given stored rows if the filter's limit can never move over it again.
func (t *Threshold) dropPassed(stored []change) {
	for _, c := range stored {
		if !t.mustStore(orderOf(c.entry)) {
			t.root = t.rows.Add(t.root, c.entry, -c.weight)
		}
	}
}

// dropBelowFloor removes the rows below t.floor, the least value that the filter's limit can still take. Such rows were stored because the
// limit would fall, as at a change of the clocks, and remain if no step ran during that fall, as when the server was stopped.
func (t *Threshold) dropBelowFloor(meter processors.Meter) {
	const rowsAtOnce = 64
	taken := meter.Taken()
	for t.floor != nil {
		var passed []change
		for entry, count := range t.rows.Scan(t.root, nil) {
			if t.mustStore(orderOf(entry)) || len(passed) == rowsAtOnce {
				break
			}
			passed = append(passed, change{entry: bytes.Clone(entry), weight: count})
		}
		if len(passed) == 0 {
			return
		}
		t.dropPassed(passed)
		meter.Reset(taken)
	}
}

// Due reports whether a Step with the clock at now may put something out, or fail.
func (t *Threshold) Due(now int64) bool {
	cut, err := t.spec.LimitKeyAt(now)
	if err != nil || bytes.Equal(cut, t.limitKey) {
		return err != nil
	}
	from, to := t.rangeTo(cut)
	first, known := t.rows.Peek(t.root, from)
	return !known || first != nil && bytes.Compare(orderOf(first), to) < 0
}

// Attach implements Evictor.
func (t *Threshold) Attach(d Disk) {
	t.disk = d
	t.rows.Attach(d.pages)
}

// Evict implements Evictor. AppendSet writes most rows of a large set to disk, and returns the rest, from which the set is built again.
func (t *Threshold) Evict() {
	kept := t.rows.AppendSet(nil, t.root)
	t.disk.Commit()
	t.rows.Reset()
	t.root, _ = t.rows.ReadSet(kept)
}

// Size implements processors.Stateful.
func (t *Threshold) Size() (int, limit.Bytes) { return t.rows.Len(), limit.Bytes(t.rows.Memory()) }

// Checkpoint implements processors.Stateful.
func (t *Threshold) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	w.Bytes(t.limitKey)
	w.Uint(uint64(t.root))
	t.rows.Checkpoint(w)
	return w.Close()
}

// Restore implements processors.Stateful.
func (t *Threshold) Restore(in io.Reader) error {
	r := state.NewReader(in)
	t.limitKey = r.Bytes(int(limit.GiB))
	t.root = uint32(r.Uint(math.MaxUint32))
	t.rows.Restore(r)
	if !t.rows.Valid(t.root) {
		r.Fail("a threshold's rows are outside their set")
	}
	return r.Close()
}
