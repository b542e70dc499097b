package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/server/bench"
)

// A quantity is one field of a benchmark's result.
type quantity struct {
	of func(*bench.Figures) float64
	// isRate is set if more is better.
	isRate bool
}

var (
	eventRate   = quantity{func(f *bench.Figures) float64 { return f.EventsPerSecond }, true}
	rate        = quantity{func(f *bench.Figures) float64 { return f.QPS }, true}
	seconds     = quantity{func(f *bench.Figures) float64 { return f.Seconds }, false}
	p50         = quantity{func(f *bench.Figures) float64 { return f.P50 }, false}
	p99         = quantity{func(f *bench.Figures) float64 { return f.P99 }, false}
	longest     = quantity{func(f *bench.Figures) float64 { return f.Longest }, false}
	cpu         = quantity{func(f *bench.Figures) float64 { return f.CPU }, false}
	cpuEach     = quantity{func(f *bench.Figures) float64 { return f.CPUEach }, false}
	cpuPerEvent = quantity{func(f *bench.Figures) float64 { return f.CPUPerEvent }, false}
	written     = quantity{func(f *bench.Figures) float64 { return f.BytesPerEvent }, false}
	memory      = quantity{func(f *bench.Figures) float64 { return f.PeakRSS }, false}
	size        = quantity{func(f *bench.Figures) float64 { return f.Size }, false}
	amount      = quantity{func(f *bench.Figures) float64 { return f.MiB }, false}
)

// own, peer and ratio are the three figures of a quantity in a case. Each is zero if it was not measured.
func (q quantity) own(c bench.Case) float64 { return q.of(&c.Figures) }

func (q quantity) peer(c bench.Case) float64 {
	if c.Peer == nil {
		return 0
	}
	return q.of(c.Peer)
}

func (q quantity) ratio(c bench.Case) float64 {
	if q.peer(c) == 0 {
		return 0
	}
	return q.own(c) / q.peer(c)
}

// percentWritten is the part of a state's size that a checkpoint has added.
func percentWritten(c bench.Case) float64 { return 100 * c.Ratio }

// A sample has one figure from each repetition of a run, in ascending order.
type sample []float64

// sample fails for a figure that the case lacks, so that a change of a benchmark cannot leave a cell empty unnoticed.
func (all reports) sample(run, name string, figure func(bench.Case) float64) (sample, error) {
	cases, err := all.cases(run, name)
	if err != nil {
		return nil, err
	}
	var s sample
	for _, c := range cases {
		s = append(s, figure(c))
	}
	slices.Sort(s)
	if s.median() == 0 {
		return nil, fmt.Errorf("case %q of the report %q lacks a figure", name, run)
	}
	return s, nil
}

func (s sample) median() float64 { return s[(len(s)-1)/2] }

// withRange prints the median and, if there are several figures, the lowest and the highest.
func (s sample) withRange() string {
	if len(s) == 1 {
		return formatNumber(s[0])
	}
	return fmt.Sprintf("%s (%s–%s)", formatNumber(s.median()), formatNumber(s[0]), formatNumber(s[len(s)-1]))
}

// formatNumber prints a positive number with two significant digits, or three from 100 on. The machines are too noisy for more.
func formatNumber(f float64) string {
	digits := 2
	if f >= 100 {
		digits = 3
	}
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(f, 'e', digits-1, 64), 64)
	decimals := max(0, digits-1-int(math.Floor(math.Log10(rounded)+1e-9)))
	text := strconv.FormatFloat(rounded, 'f', decimals, 64)
	if strings.Contains(text, ".") {
		return text
	}
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}
