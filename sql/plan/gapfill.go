package plan

import (
	"fmt"

	"github.com/miracledb/miracledb/sql/expr"
)

// GapFill adds a row for each bucket that a series of its input lacks. Such a row has the series' columns, the bucket's start and
// NULLs. The output columns are the input's, then one for each Fill.
type GapFill struct {
	Output
	Input Node
	// Series are the input's columns that name a series. Without any, there is one series even when there is no row.
	Series []int
	// Bucket is the input's column of time_bucket(Width, …, Zone); Zone may be nil.
	Bucket      int
	Width, Zone expr.Expr
	// Bounds limit the times whose buckets are added. They read no column of the input.
	Bounds []TimeBound
	Fills  []Fill
}

// TimeBound is the condition "time Op Value"; Op is <, <=, > or >=.
type TimeBound struct {
	Op    string
	Value expr.Expr
}

// FillMethod says where a missing value comes from.
type FillMethod string

// The methods.
const (
	FillLinear   FillMethod = "linear"
	FillForward  FillMethod = "forward"
	FillBackward FillMethod = "backward"
	FillNearest  FillMethod = "nearest"
	FillConstant FillMethod = "constant"
)

// Fill is one call of gap_fill, locf or interpolate. All expressions but Value may be nil, and are computed once for a series.
type Fill struct {
	Method FillMethod
	Value  expr.Expr
	// KeepNulls makes a NULL in a row of the input a value like any other; otherwise it is filled too.
	KeepNulls bool
	Constant  expr.Expr
	MaxGap    expr.Expr
	// Prev and Next lie before and after the series: a value for FillForward, records (time, value) for FillLinear.
	Prev, Next expr.Expr
}

func (p *planPrinter) gapFill(n *GapFill, detail func(name string, values ...string)) {
	detail("Width", p.expr(n.Width))
	for _, b := range n.Bounds {
		detail("Bound", b.Op+" "+p.expr(b.Value))
	}
	for _, f := range n.Fills {
		detail("Fill", fmt.Sprintf("%s %s", p.expr(f.Value), f.Method))
	}
}
