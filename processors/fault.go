package processors

import (
	"context"
	"errors"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Fault reports input on which a view's query fails, or retracts such a report. Faults have weights, as rows do: an operator leaves out
// what it cannot compute and adds a fault, and it retracts the fault when that input is retracted.
type Fault struct {
	// Operator and Identity identify the fault, and are equal in its retraction. The error message is not part of the identity, so its wording
	// may change.
	Operator int
	Identity [16]byte
	// Whole says that the operator's whole result is missing, and not only the result of one row or group.
	Whole  bool
	Weight int64

	// Err is the cause. It may be nil in a retraction.
	Err *errs.Error
	// Row describes the failing row. It shows the row's key in Relation or, if Relation is 0, the values that the operator has received.
	Row      string
	Relation delta.RelationID
	// Input is the failing row as the circuit received it. It is set if the row has passed only maps and filters, and no operator has acted on
	// the step's new watermarks yet. If the circuit's last maps and filters fail on a result, Input is that result and has no Relation.
	Input InputRow
}

// InputRow is row Index of Rows, which have all columns of an input of a step. It is valid only during the call of the FaultSink.
type InputRow struct {
	Relation delta.RelationID
	Rows     arrow.Record
	Index    int
}

// FaultSink receives the faults of a step. If it returns an error, the step ends.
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
