package expr

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// reading is one value of a series at its time in microseconds.
type reading struct {
	at    int64
	value float64
}

const readingBytes = 16

// compare orders by time and then by value, so that no result depends on the order of arrival.
func (r reading) compare(o reading) int {
	if r.at != o.at {
		return cmp.Compare(r.at, o.at)
	}
	return row.Compare(row.NewFloat(r.value), row.NewFloat(o.value))
}

// since is the number of microseconds from an earlier reading.
func (r reading) since(earlier reading) float64 { return float64(uint64(r.at - earlier.at)) }

// readings collects a series for the aggregates that look at neighbours in time.
type readings struct {
	list     []reading
	unsorted bool
	// total is the sum over the first summed pairs of neighbours: a window frame that grows in order adds only its new pairs.
	total  float64
	summed int
}

// add leaves out readings without a value or without a finite time.
func (s *readings) add(at, value row.Value) error {
	if at.IsNull() || value.IsNull() || at.IsInf() != 0 {
		return nil
	}
	if len(s.list) >= maxCollected/readingBytes {
		return errCollected
	}
	r := reading{at.Int(), value.Float()}
	s.unsorted = s.unsorted || len(s.list) > 0 && r.compare(s.list[len(s.list)-1]) < 0
	s.list = append(s.list, r)
	return nil
}

func (s *readings) Take(keep func(row.Row) error) error {
	for _, r := range s.list {
		if err := keep(row.Row{row.NewInt(r.at), row.NewFloat(r.value)}); err != nil {
			return err
		}
	}
	*s = readings{list: s.list[:0]}
	return nil
}

func (s *readings) SortTypes() []row.Type { return []row.Type{row.T(row.Int8), row.T(row.Float8)} }

// sortedReadings are n readings in order: in list, or with the executor that took them.
type sortedReadings struct {
	n     int
	list  []reading
	taken func(item, column int) row.Value
}

func (s *sortedReadings) get(i int) reading {
	if s.taken == nil {
		return s.list[i]
	}
	return reading{s.taken(i, 0).Int(), s.taken(i, 1).Float()}
}

// sorted returns the n readings in order. If the executor has taken them (Collector), taken reads them. If it is nil, they are in s.list.
func (s *readings) sorted(n int, taken func(item, column int) row.Value) sortedReadings {
	if s.unsorted {
		slices.SortFunc(s.list, reading.compare)
		s.unsorted, s.total, s.summed = false, 0, 0
	}
	return sortedReadings{n, s.list, taken}
}

// per is the sum of term over all neighbours, divided by the time that they span in units of microseconds; NULL when they span none.
func (s *readings) per(list sortedReadings, unit float64, term func(a, b reading) float64) row.Value {
	if list.n == 0 || list.get(0).at == list.get(list.n-1).at {
		return row.Null
	}
	for ; s.summed+1 < list.n; s.summed++ {
		s.total += term(list.get(s.summed), list.get(s.summed+1))
	}
	return row.NewFloat(s.total / (list.get(list.n-1).since(list.get(0)) / unit))
}

// counterRate is rate(value, time): the increase per second of a counter that starts again from zero whenever it falls.
type counterRate struct{ readings }

func newRate([]row.Type, row.Type) Accumulator { return &counterRate{} }

func (r *counterRate) Add(_ *Ctx, args []row.Value) error {
	return r.add(args[1], args[0])
}

func (r *counterRate) Result(ctx *Ctx) (row.Value, error) { return r.ResultOf(ctx, len(r.list), nil) }

func (r *counterRate) ResultOf(_ *Ctx, n int, at func(item, column int) row.Value) (row.Value, error) {
	return r.per(r.sorted(n, at), float64(microsPerSecond), func(a, b reading) float64 {
		if b.value < a.value {
			return b.value
		}
		return b.value - a.value
	}), nil
}

// timeWeight is time_weight(method, time, value): the area under the series divided by its duration.
type timeWeight struct {
	readings
	linear bool
}

func newTimeWeight([]row.Type, row.Type) Accumulator { return &timeWeight{} }

// LinearWeight reads the method of time_weight: true for 'linear', false for 'locf', else 22023.
func LinearWeight(method row.Value) (bool, error) {
	linear := strings.EqualFold(method.Str(), "linear")
	if !linear && !strings.EqualFold(method.Str(), "locf") {
		return false, errs.SQL(codes.InvalidParameterValue, "the method of time_weight must be 'linear' or 'locf'")
	}
	return linear, nil
}

func (w *timeWeight) Add(_ *Ctx, args []row.Value) (err error) {
	if w.linear, err = LinearWeight(args[0]); err != nil {
		return err
	}
	return w.add(args[1], args[2])
}

func (w *timeWeight) Result(ctx *Ctx) (row.Value, error) { return w.ResultOf(ctx, len(w.list), nil) }

func (w *timeWeight) ResultOf(_ *Ctx, n int, at func(item, column int) row.Value) (row.Value, error) {
	return w.per(w.sorted(n, at), 1, func(a, b reading) float64 {
		if w.linear {
			return (a.value + b.value) / 2 * b.since(a)
		}
		return a.value * b.since(a)
	}), nil
}

// lttb is lttb(time, value, resolution): a JSON array of the readings that keep the shape of the series in a chart.
type lttb struct {
	readings
	timeType   row.Type
	resolution int
}

func newLTTB(args []row.Type, _ row.Type) Accumulator { return &lttb{timeType: args[0]} }

func (l *lttb) Add(_ *Ctx, args []row.Value) error {
	if l.resolution = int(args[2].Int()); l.resolution < 3 {
		return errs.SQL(codes.InvalidParameterValue, "the resolution of lttb must be at least 3")
	}
	return l.add(args[0], args[1])
}

func (l *lttb) Result(ctx *Ctx) (row.Value, error) { return l.ResultOf(ctx, len(l.list), nil) }

func (l *lttb) ResultOf(_ *Ctx, n int, at func(item, column int) row.Value) (row.Value, error) {
	if n == 0 {
		return row.Null, nil
	}
	var text []byte
	var err error
	utc := &Ctx{} // a view has no session, and gives the same text
	for _, r := range largestTriangles(l.sorted(n, at), l.resolution) {
		if text, err = appendJSON(utc, append(text, `,{"time":`...), l.timeType, row.NewTimestamp(r.at), compactStyle); err != nil {
			return row.Null, err
		}
		if text, err = appendJSON(utc, append(text, `,"value":`...), row.T(row.Float8), row.NewFloat(r.value), compactStyle); err != nil {
			return row.Null, err
		}
		if text = append(text, '}'); len(text) > maxText {
			return row.Null, errTooLarge
		}
	}
	return jsonb("[" + string(text[1:]) + "]")
}

// largestTriangles is Steinarsson's Largest-Triangle-Three-Buckets. It keeps both ends, cuts the rest into n-2 runs, and keeps of
// each run the reading that makes the largest triangle with the one kept before and the mean of the next run.
func largestTriangles(list sortedReadings, n int) []reading {
	kept := []reading{list.get(0)}
	if n = min(n, list.n); n == 1 {
		return kept
	}
	edge := func(run int) int { return min(1+run*(list.n-2)/(n-2), list.n) }
	for run := range n - 2 {
		from, next, end := kept[run], edge(run+1), edge(run+2)
		var x, y float64
		for i := next; i < end; i++ {
			r := list.get(i)
			x += r.since(from) / float64(end-next)
			y += (r.value - from.value) / float64(end-next)
		}
		area := func(r reading) float64 { return math.Abs(x*(r.value-from.value) - y*r.since(from)) }
		best := list.get(edge(run))
		for i := edge(run) + 1; i < next; i++ {
			if r := list.get(i); cmp.Less(area(best), area(r)) {
				best = r
			}
		}
		kept = append(kept, best)
	}
	return append(kept, list.get(list.n-1))
}
