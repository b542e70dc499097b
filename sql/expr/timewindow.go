package expr

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// The planner writes hop, cumulate and session with these functions. SQL cannot name them. Their lengths are positive microseconds, and
// their times are finite.
var (
	// HopStarts gives the starts of the windows that hold a time, earliest first: (time, slide, size).
	HopStarts = (&def{"hop_starts(anyelement,int8,int8) anyelement", 0, setFunc{set: hopStarts}}).parse()
	// CumulateEnds gives the ends of the cumulating windows that hold a time, earliest first: (time, step, size). size is a multiple of step.
	CumulateEnds = (&def{"cumulate_ends(anyelement,int8,int8) anyelement", 0, setFunc{set: cumulateEnds}}).parse()
	// SessionStart is an aggregate over rising times that gives the start of the last session: (time, gap).
	SessionStart = (&def{"session_start(anyelement,int8) anyelement", 0, aggregate(func([]row.Type, row.Type) Accumulator { return &sessionStart{} })}).parse()
	// StartsSpan is an aggregate over rising times that tells whether the last time begins a new span of a deduplication: (time, span).
	StartsSpan = (&def{"starts_span(anyelement,int8) bool", 0, aggregate(func([]row.Type, row.Type) Accumulator { return &startsSpan{} })}).parse()
)

// FirstHop returns the start of the earliest window that ends after t. Windows have the given size, and start at bucketOrigin plus the
// multiples of slide.
func FirstHop(t, slide, size int64) int64 {
	over := (t%slide - size%slide - bucketOrigin%slide) % slide
	if over < 0 {
		over += slide
	}
	return t - size - over + slide
}

func hopStarts(_ *Ctx, args []row.Value) ([]row.Row, error) {
	t, slide, size := args[0].Int(), args[1].Int(), args[2].Int()
	var rows []row.Row
	first := FirstHop(t, slide, size)
	for start := first; start <= t && start >= first; start += slide {
		v, err := timestamp(start)
		if err != nil {
			return nil, err
		}
		rows = append(rows, row.Row{v})
	}
	return rows, nil
}

func cumulateEnds(_ *Ctx, args []row.Value) (rows []row.Row, _ error) {
	t, step, size := args[0].Int(), args[1].Int(), args[2].Int()
	last := FirstHop(t, size, size)
	if _, err := timestamp(last + size); err != nil || last+size < last {
		return nil, errs.SQL(codes.DatetimeFieldOverflow, "timestamp out of range")
	}
	for start := FirstHop(t, step, step); start < last+size; start += step {
		rows = append(rows, row.Row{row.NewTimestamp(start + step)})
	}
	return rows, nil
}

type sessionStart struct {
	start row.Value
	last  int64
}

func (s *sessionStart) Add(_ *Ctx, args []row.Value) error {
	if s.start.IsNull() || uint64(args[0].Int()-s.last) >= uint64(args[1].Int()) {
		s.start = args[0]
	}
	s.last = args[0].Int()
	return nil
}

func (s *sessionStart) Result(*Ctx) (row.Value, error) { return s.start, nil }

// BeyondSpan reports whether a time is outside the span that began at start, which is NULL if no span has begun.
func BeyondSpan(start, time row.Value, span int64) bool {
	return start.IsNull() || uint64(time.Int()-start.Int()) >= uint64(span)
}

type startsSpan struct {
	start  row.Value
	starts bool
}

func (s *startsSpan) Add(_ *Ctx, args []row.Value) error {
	if s.starts = BeyondSpan(s.start, args[0], args[1].Int()); s.starts {
		s.start = args[0]
	}
	return nil
}

func (s *startsSpan) Result(*Ctx) (row.Value, error) { return row.NewBool(s.starts), nil }
