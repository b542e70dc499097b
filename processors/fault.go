package processors

import (
	"context"
	"errors"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Fault is a change of a circuit's errors. They are a Z-set beside its rows: an operator leaves out what it cannot compute and adds
// a fault, and it retracts the fault when that input goes.
type Fault struct {
	// Operator and Identity are equal in a fault and in its retraction. The message is not part of them, so its wording may change.
	Operator int
	Identity [16]byte
	// Whole says that the operator's whole result is missing, and not the part of one row or group.
	Whole  bool
	Weight int64

	// Err is the cause. It may be nil in a retraction.
	Err *errs.Error
	// Row describes the failing row: by its key in Relation or, where that is 0, by the values that the operator has.
	Row      string
	Relation delta.RelationID
	// Input is set if the row has come through maps and filters alone, and no operator has acted on the step's new watermarks yet.
	// It is also set, without a Relation, to a result on which the last maps and filters of the circuit fail.
	Input InputRow
}

// InputRow is row Index of Rows, which have all columns of an input of a step. It is valid only during the call of the FaultSink.
type InputRow struct {
	Relation delta.RelationID
	Rows     arrow.Record
	Index    int
}

// FaultSink takes the faults of a step. Its error ends the step.
type FaultSink func(Fault) error

type sinkKey struct{}

// WithFaults returns a context under which circuits report faults. Under any other context the first fault is the step's error.
func WithFaults(ctx context.Context, sink FaultSink) context.Context {
	return context.WithValue(ctx, sinkKey{}, sink)
}

// FaultSinkOf returns the sink of a step's context, or nil.
func FaultSinkOf(ctx context.Context) FaultSink {
	sink, _ := ctx.Value(sinkKey{}).(FaultSink)
	return sink
}

// DataError returns err if the same rows always cause it, and otherwise nil. Exhausted resources, cancellations and internal errors are not
// data errors.
func DataError(err error) *errs.Error {
	var e *errs.Error
	if !errors.As(err, &e) || e.State == "" {
		return nil
	}
	switch e.Kind {
	case errs.Invalid, errs.NotFound, errs.Exists, errs.Constraint, errs.Unsupported:
		return e
	case errs.Limit:
		if e.State[:2] == "54" { // a limit on a value, as chr(0) exceeds
			return e
		}
	}
	return nil
}
