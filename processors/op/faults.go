package op

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// A fault is a row on which a view's query fails, for example by a division by zero. The operator leaves the row out of its output and
// reports it to the step's sink, which decides whether the step continues. Faults have weights like rows: retracting the row retracts its
// fault, which is recognized by a hash of the row or of its group's key.

// Fallible is an operator that computes expressions, which can fail on a row.
type Fallible interface {
	Faults() *Faults
}

// Describer formats row i of a record for a person to read.
type Describer func(rec arrow.Record, i int) string

// Reporting is what the operators of a circuit share during one step.
type Reporting struct {
	// Sink receives the faults. If it is nil, a failing row fails the whole step.
	Sink  processors.FaultSink
	Meter processors.Meter
	// Spilling is nil if the circuit has no temporary files.
	Spilling Spilling
}

// Origin is a row of a relation: row Index of Key, which has the columns of the relation's key.
type Origin struct {
	Relation delta.RelationID
	Key      arrow.Record
	Index    int
	Describe Describer
}

// Faults reports the faults of one operator. The circuit sets the exported fields. With the zero value, every error fails the step.
//
// An operator computes a whole batch at once. Only after an error does it search for the failing rows, so a batch without errors pays
// nothing.
type Faults struct {
	Step     *Reporting
	Operator int
	// Describe formats the rows of the first input, a join's pairs, or the keys of an aggregate. It may be nil.
	Describe Describer
	// Trace finds the relation's row from which row i of the first input comes. Whether it succeeds depends only on the circuit's graph.
	Trace func(i int) (Origin, bool)
	// Locate finds row i of the first input as the circuit has received it, for processors.Fault.Input. It may be nil.
	Locate func(i int) processors.InputRow

	kept []int32 // the input rows behind the last output of a Map or Filter; nil means all rows
}

// faults is the name under which operators embed Faults, so that the field does not hide the method.
type faults = Faults

// Faults implements Fallible.
func (f *Faults) Faults() *Faults { return f }

// InputRow returns the input row from which a Map or Filter has computed row i of its last output.
func (f *Faults) InputRow(i int) int {
	if f.kept == nil {
		return i
	}
	return int(f.kept[i])
}

// isFault reports whether err is caused by the data and can be reported as a fault, instead of failing the step.
func (f *Faults) isFault(err error) bool {
	return f.Step != nil && f.Step.Sink != nil && processors.DataError(err) != nil
}

// mute discards the faults (reports of failing rows) of the rest of the step. It is for a step that repeats rows whose faults have been
// reported already.
func (f *Faults) mute() {
	if f.Step != nil {
		f.Step.Sink = func(processors.Fault) error { return nil }
	}
}

// report fills in a fault's operator, identity and error, and passes it to the sink. cause may be nil in a retraction.
func (f *Faults) report(fault processors.Fault, identity []byte, cause error) error {
	if f.Step == nil || f.Step.Sink == nil {
		return cause
	}
	fault.Operator = f.Operator
	fault.Identity = xxh3.Hash128(identity).Bytes()
	fault.Err = processors.DataError(cause)
	return f.Step.Sink(fault)
}

func (f *Faults) describe(rec arrow.Record, i int) string {
	if f.Describe == nil {
		return ""
	}
	return f.Describe(rec, i)
}

// reportRow reports row i of rec. traced says that rec is the operator's first input.
func (f *Faults) reportRow(rec arrow.Record, i int, weight int64, traced bool, cause error) error {
	identity, err := appendRow(nil, rec, i)
	if err != nil {
		return err
	}
	fault := processors.Fault{Weight: weight}
	if traced && f.Locate != nil {
		fault.Input = f.Locate(i)
	}
	if traced && f.Trace != nil {
		if o, ok := f.Trace(i); ok {
			if identity, err = appendRow(identity, o.Key, o.Index); err != nil {
				return err
			}
			fault.Relation, fault.Row = o.Relation, o.Describe(o.Key, o.Index)
			return f.report(fault, identity, cause)
		}
	}
	fault.Row = f.describe(rec, i)
	return f.report(fault, identity, cause)
}

func appendRow(dst []byte, rec arrow.Record, i int) ([]byte, error) {
	codec, err := state.NewCodec(rec.Schema(), 0)
	if err != nil {
		return nil, err
	}
	var rows state.Rows
	codec.Encode(rec.Columns(), i, i+1, &rows)
	return append(dst, rows.Row(0)...), nil
}

// isolateParts is the number of parts into which isolate divides a failing range.
const isolateParts = 8

// isolate finds the failing units (rows or groups) in [from, to), a range on which try has returned cause. It divides the range
// recursively, and calls failed for each failing unit, in ascending order. Every other unit is part of exactly one successful call of try.
func (f *Faults) isolate(from, to int, cause error, try func(from, to int) error, failed func(i int, cause error) error) error {
	if !f.isFault(cause) {
		return cause
	}
	if to-from == 1 {
		return failed(from, cause)
	}
	for size := (to - from + isolateParts - 1) / isolateParts; from < to; from += size {
		end, taken := min(from+size, to), f.Step.Meter.Taken()
		err := try(from, end)
		f.Step.Meter.Reset(taken)
		if err != nil {
			if err := f.isolate(from, end, err, try, failed); err != nil {
				return err
			}
		}
	}
	return nil
}

// goodRows returns the rows of rec on which try succeeds, after it has returned cause for all of them together. The result is not nil.
func (f *Faults) goodRows(rec arrow.Record, cause error, try func(arrow.Record) error, failed func(i int, cause error) error) ([]int32, error) {
	good := []int32{}
	err := f.isolate(0, int(rec.NumRows()), cause, func(from, to int) error {
		part := rec.NewSlice(int64(from), int64(to))
		defer part.Release()
		err := try(part)
		for i := from; i < to && err == nil; i++ {
			good = append(good, int32(i))
		}
		return err
	}, failed)
	return good, err
}

// inputRowReporter returns the function that reports a row of the operator's first input.
func (f *Faults) inputRowReporter(b processors.Batch) func(int, error) error {
	return func(i int, cause error) error { return f.reportRow(b.Rows, i, b.Weight(i), true, cause) }
}

// filterRows returns the rows of rec for which a predicate is true. It calls failed for those on which the predicate fails.
func (f *Faults) filterRows(rec arrow.Record, keep Predicate, failed func(i int, cause error) error) ([]int32, error) {
	mask, err := keep(rec)
	if err == nil {
		defer mask.Release()
		return trueRows(mask), nil
	}
	var masks []*array.Boolean
	good, err := f.goodRows(rec, err, func(part arrow.Record) error {
		mask, err := keep(part)
		if err == nil {
			masks = append(masks, mask)
		}
		return err
	}, failed)
	rows, at := []int32{}, 0
	for _, mask := range masks {
		for _, i := range trueRows(mask) {
			rows = append(rows, good[at+int(i)])
		}
		at += mask.Len()
		mask.Release()
	}
	return slices.Clip(rows), err
}
