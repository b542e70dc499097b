package expr

import (
	"math"

	"github.com/miracledb/miracledb/internal/row"
)

// percentile is percentile_cont and percentile_disc: its Add takes the direct argument, then the ordered value.
type percentile struct {
	fraction   row.Value
	list       []row.Value
	continuous bool
}

func (p *percentile) Add(_ *Ctx, args []row.Value) error {
	p.fraction = args[0]
	if !args[1].IsNull() {
		p.list = append(p.list, args[1])
	}
	return nil
}

func (p *percentile) Take(keep func(row.Row) error) error {
	list := p.list
	p.list = nil
	for i := range list {
		if err := keep(list[i : i+1]); err != nil {
			return err
		}
	}
	return nil
}

func (p *percentile) SortTypes() []row.Type { return nil }

func (p *percentile) Result(ctx *Ctx) (row.Value, error) {
	return p.ResultOf(ctx, len(p.list), func(i, _ int) row.Value { return p.list[i] })
}

func (p *percentile) ResultOf(_ *Ctx, n int, sorted func(item, column int) row.Value) (row.Value, error) {
	if p.fraction.Kind() == row.KindFloat && n == 0 {
		return row.Null, CheckFraction(p.fraction.Float())
	}
	if n == 0 || p.fraction.IsNull() {
		return row.Null, nil
	}
	at := func(f row.Value) (row.Value, error) {
		if f.IsNull() {
			return row.Null, nil
		}
		if err := CheckFraction(f.Float()); err != nil {
			return row.Null, err
		}
		if !p.continuous {
			return sorted(max(int(math.Ceil(f.Float()*float64(n)))-1, 0), 0), nil
		}
		pos := f.Float() * float64(n-1)
		lo, hi := sorted(int(math.Floor(pos)), 0), sorted(int(math.Ceil(pos)), 0)
		part := pos - math.Floor(pos)
		if part == 0 {
			return lo, nil
		}
		if lo.Kind() == row.KindInterval {
			diff, err := intervalSub(hi, lo)
			if err != nil {
				return row.Null, err
			}
			if diff, err = intervalMul(diff, row.NewFloat(part)); err != nil {
				return row.Null, err
			}
			return intervalAdd(lo, diff)
		}
		return row.NewFloat(lo.Float() + (hi.Float()-lo.Float())*part), nil
	}
	return mapElements(p.fraction, at)
}

func newPercentile(continuous bool) aggregate {
	return func([]row.Type, row.Type) Accumulator { return &percentile{continuous: continuous} }
}

// mode is the most frequent value of the ordered ones, the first of equals.
type mode struct {
	t                 row.Type
	best, run         row.Value
	bestCount, runLen int
}

func (m *mode) Add(_ *Ctx, args []row.Value) error {
	v := args[len(args)-1]
	if v.IsNull() {
		return nil
	}
	if m.runLen > 0 && row.CompareTyped(m.t, v, m.run) == 0 {
		m.runLen++
	} else {
		m.run, m.runLen = v, 1
	}
	if m.runLen > m.bestCount {
		m.best, m.bestCount = m.run, m.runLen
	}
	return nil
}

func (m *mode) Result(*Ctx) (row.Value, error) { return m.best, nil }
