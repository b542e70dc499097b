package exec

import (
	"math"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file computes the values that gap_fill, locf and interpolate put into the rows which gapfill.go adds. A series is the rows of one
// group in the order of time, with a row for each time bucket.

const microsPerDay = 86_400_000_000

// fillCall is a compiled plan.Fill.
type fillCall struct {
	plan.Fill
	value expr.Evaluator
	// options are Constant, MaxGap, Prev and Next.
	options  []expr.Evaluator
	timeType row.OID
}

func (c *compiler) fill(f plan.Fill, timeType row.OID) (*fillCall, error) {
	list := []expr.Expr{f.Value, f.Constant, f.MaxGap, f.Prev, f.Next}
	for i, e := range list {
		if e == nil {
			list[i] = &expr.Const{Typ: f.Value.Type()}
		}
	}
	compiled, err := c.exprs(list)
	if err != nil {
		return nil, err
	}
	return &fillCall{Fill: f, value: compiled[0], options: compiled[1:], timeType: timeType}, nil
}

// anchor is a known value of a series, from which missing ones are filled.
type anchor struct {
	at    int64
	value row.Value
}

// filler fills one column of one series, whose rows it sees in the order of time.
type filler struct {
	*fillCall
	constant row.Value
	maxGap   uint64
	// before is the last anchor that was passed, and after is the next anchor.
	// beyond is the anchor after the series' end, from the argument next of interpolate.
	// ahead says that after comes from a row of the series; otherwise it equals beyond.
	// An absent anchor has a NULL value.
	before, after, beyond anchor
	ahead                 bool
	// rows are the rows of the series.
	// searched counts the rows that findAnchor has examined.
	// bucket is the index of the column with their time.
	rows             *spool
	searched, bucket int
}

// begin starts a series. gap has the series' columns.
func (f *filler) begin(ectx *expr.Ctx, of *fillCall, gap row.Row, rows *spool, bucket int) error {
	options, err := evalRow(ectx, of.options, gap)
	if err != nil {
		return err
	}
	constant, maxGap, prev, next := options[0], options[1], options[2], options[3]
	*f = filler{fillCall: of, constant: constant, before: anchor{math.MinInt64, prev}, rows: rows, bucket: bucket}
	if f.maxGap, err = gapLength(maxGap); err != nil {
		return err
	}
	if f.Method == plan.FillLinear {
		if f.before, err = f.outside(prev); err != nil {
			return err
		}
		if f.beyond, err = f.outside(next); err != nil {
			return err
		}
	}
	return f.findAnchor(ectx)
}

// findAnchor sets f.after to the next row of the series that has a value, or to f.beyond if there is none.
func (f *filler) findAnchor(ectx *expr.Ctx) error {
	for f.after, f.ahead = f.beyond, false; !f.ahead && f.searched < f.rows.count; f.searched++ {
		r, err := f.rows.at(f.searched)
		if err != nil {
			return err
		}
		if !onTimeLine(r[f.bucket]) {
			continue
		}
		v, err := f.value(ectx, r)
		if err != nil {
			return err
		}
		if !v.IsNull() || f.KeepNulls {
			f.after, f.ahead = anchor{expr.Point(r[f.bucket]), v}, true
		}
	}
	return nil
}

// gapLength converts max_gap to the unit of expr.Point, which is microseconds for times. A month counts as 31 days, so that '1 month'
// reaches from any month to the next.
func gapLength(v row.Value) (uint64, error) {
	length := float64(v.Int())
	if v.Kind() == row.KindInterval {
		months, days, micros := v.Interval()
		length = (float64(months)*31+float64(days))*microsPerDay + float64(micros)
	}
	switch {
	case v.IsNull() || length >= math.MaxInt64:
		return math.MaxUint64, nil
	case length < 0:
		return 0, errs.SQL(codes.InvalidParameterValue, "max_gap cannot be negative")
	}
	return uint64(length), nil
}

// outside converts the argument prev or next of interpolate, a record of a time and a value, to an anchor.
func (f *filler) outside(record row.Value) (anchor, error) {
	fields := record.List()
	switch {
	case record.IsNull(), len(fields) == 2 && (!onTimeLine(fields[0]) || fields[1].IsNull()):
		return anchor{}, nil
	case len(fields) != 2 || fields[0].Kind() != row.KindOf(f.timeType) || fields[1].Kind() != row.KindOf(f.Value.Type().OID):
		return anchor{}, errs.SQL(codes.DatatypeMismatch, "prev and next of interpolate must be records of (%s, %s)", row.T(f.timeType), f.Value.Type())
	}
	return anchor{expr.Point(fields[0]), fields[1]}, nil
}

// valueOf returns the column's value in the series' next row r: its own value if r is an anchor, and otherwise the filled value or NULL.
func (f *filler) valueOf(ectx *expr.Ctx, r row.Row, bucket row.Value) (row.Value, error) {
	if !onTimeLine(bucket) {
		return f.value(ectx, r)
	}
	at, after := expr.Point(bucket), f.after
	if f.ahead && after.at == at {
		f.before = after
		return after.value, f.findAnchor(ectx)
	}
	back, forth := uint64(at-f.before.at), uint64(after.at-at)
	hasBefore, hasAfter := !f.before.value.IsNull() && back <= f.maxGap, !after.value.IsNull() && forth <= f.maxGap
	method := f.Method
	if method == plan.FillNearest {
		method = plan.FillBackward
		if hasBefore && (!hasAfter || back <= forth) {
			method = plan.FillForward
		}
	}
	isBetweenAnchors := hasBefore && hasAfter && f.before.at < after.at
	switch {
	case method == plan.FillLinear && isBetweenAnchors && back+forth <= f.maxGap:
		return expr.Interpolate(f.Value.Type().OID, f.before.value, after.value, int64(back), int64(forth))
	case method == plan.FillForward && hasBefore:
		return f.before.value, nil
	case method == plan.FillBackward && hasAfter:
		return after.value, nil
	case method == plan.FillConstant && (hasBefore || f.maxGap == math.MaxUint64):
		return f.constant, nil
	}
	return row.Null, nil
}
