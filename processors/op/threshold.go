package op

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"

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
	// Cut gives the place in that order at a time. The rows at or above it pass, or with Below the others.
	Cut   func(now int64) ([]byte, error)
	Below bool
	// Rising promises that the cut never moves down, so the rows below it are not kept.
	Rising bool
}

// Threshold is a filter that compares rows with the time. Its second input is the clock, one row with a timestamp. When the clock
// moves, a tick costs the rows that the cut moves over.
type Threshold struct {
	faults
	spec  ThresholdSpec
	codec *state.Codec
	cut   []byte
	rows  state.Ordered // entries as those of sortedRows
	root  uint32
	disk  Disk

	encoded state.Rows
	entry   []byte
}

// NewThreshold makes a Threshold over input columns of schema.
func NewThreshold(schema *arrow.Schema, spec ThresholdSpec) (*Threshold, error) {
	codec, err := state.NewCodec(pick(schema, spec.Columns), 0)
	return &Threshold{spec: spec, codec: codec}, err
}

// Schema is the output's columns.
func (t *Threshold) Schema() *arrow.Schema { return t.codec.Schema() }

// Monotone implements processors.Monotone.
func (t *Threshold) Monotone(input int) bool { return input == 0 }

// Step implements processors.Operator.
func (t *Threshold) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	var out weightedRows
	for i := range in[1].Len() {
		cut, err := t.spec.Cut(TimeAt(in[1].Rows.Column(0), i))
		if t.takes(err) {
			err = t.report(processors.Fault{Whole: true, Weight: in[1].Weight(i)}, nil, err)
		} else if err == nil && in[1].Weight(i) > 0 {
			err = t.move(ctx, cut, &out)
		}
		if err != nil {
			return processors.Batch{}, err
		}
	}
	if b := in[0]; b.Len() > 0 {
		t.codec.Encode(columns(b.Rows, t.spec.Columns), 0, b.Len(), &t.encoded)
		for i := range b.Len() {
			order := stringAt(b.Rows.Column(t.spec.Order), i)
			below := bytes.Compare(order, t.cut) < 0
			if below == t.spec.Below {
				out.add(t.encoded.Row(i), b.Weight(i))
			}
			if !below || !t.spec.Rising {
				t.entry = binary.BigEndian.AppendUint32(append(append(t.entry[:0], order...), t.encoded.Row(i)...), uint32(len(order)))
				t.root = t.rows.Add(t.root, t.entry, b.Weight(i))
			}
		}
	}
	return out.batch(t.codec), nil
}

// weightedRows gathers the encoded rows of an output.
type weightedRows struct {
	rows    [][]byte
	weights []int64
	bytes   int
}

func (w *weightedRows) add(row []byte, weight int64) {
	w.rows, w.weights = append(w.rows, row), append(w.weights, weight)
	w.bytes += len(row) + cutRowBytes
}

func (w *weightedRows) batch(codec *state.Codec) processors.Batch {
	if len(w.rows) == 0 {
		return processors.Batch{}
	}
	return processors.Batch{Rows: decodeRows(codec, w.rows), Weights: w.weights}
}

// between returns the current cut and another in their order.
func (t *Threshold) between(cut []byte) (from, to []byte) {
	if bytes.Compare(t.cut, cut) > 0 {
		return cut, t.cut
	}
	return t.cut, cut
}

// move puts out the rows between the current cut and a new one. They overflow if they are many.
func (t *Threshold) move(ctx context.Context, cut []byte, out *weightedRows) error {
	sign := int64(-1)
	if up := bytes.Compare(cut, t.cut) > 0; up == t.spec.Below {
		sign = 1
	}
	from, to := t.between(cut)
	t.cut = cut
	overflow, meter := processors.OverflowOf(ctx), processors.MeterOf(ctx)
	isFull := func() bool { return overflow.Take != nil && out.bytes >= overflow.Bytes }
	for {
		taken := meter.Taken()
		var crossed []change
		t.rows.AscendFrom(t.root, from, func(n uint32, count int64) bool {
			entry := t.rows.AppendKey(nil, n)
			if bytes.Compare(orderOf(entry), to) >= 0 {
				return false
			}
			crossed = append(crossed, change{entry: entry, weight: count})
			out.add(rowOf(entry), sign*count)
			return !isFull()
		})
		if t.spec.Rising {
			for _, c := range crossed {
				t.root = t.rows.Add(t.root, c.entry, -c.weight)
			}
			meter.Reset(taken) // the pages that were read are free again
		}
		if !isFull() {
			return nil
		}
		if err := lend(out.batch(t.codec), overflow.Take); err != nil {
			return err
		}
		*out = weightedRows{}
		from = append(crossed[len(crossed)-1].entry, 0)
	}
}

// Due reports whether a Step with the clock at now may put something out, or fail.
func (t *Threshold) Due(now int64) bool {
	cut, err := t.spec.Cut(now)
	if err != nil || bytes.Equal(cut, t.cut) {
		return err != nil
	}
	from, to := t.between(cut)
	first, known := t.rows.Peek(t.root, from)
	return !known || first != nil && bytes.Compare(orderOf(first), to) < 0
}

// Attach implements Evictor.
func (t *Threshold) Attach(d Disk) {
	t.disk = d
	t.rows.Attach(d.pages)
}

// Evict implements Evictor.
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
	w.Bytes(t.cut)
	w.Uint(uint64(t.root))
	t.rows.Checkpoint(w)
	return w.Close()
}

// Restore implements processors.Stateful.
func (t *Threshold) Restore(in io.Reader) error {
	r := state.NewReader(in)
	t.cut, t.root = r.Bytes(int(limit.GiB)), uint32(r.Uint(state.None))
	if t.rows.Restore(r); !t.rows.Valid(t.root) {
		r.Fail("a threshold's rows are outside their set")
	}
	return r.Close()
}
