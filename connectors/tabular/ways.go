package tabular

import (
	"fmt"
	"slices"
)

// points are the ways to read a number: by the sign before its fraction. Those of dates are the orders.
var points = []byte{'.', ','}

// witness is a value that shows something, and where it is. The zero witness is none.
type witness struct {
	at    int64
	value string
}

func (w *witness) keepFirst(at int64, value string) {
	if w.at == 0 {
		*w = witness{at, excerpt(value)}
	}
}

// ways collects what a column's values say about the ways to read them as numbers, or as dates.
type ways struct {
	// foreign is a value that no way reads.
	foreign witness
	// against are, for each way, a value that only other ways read.
	against [3]witness
	// between are, for each pair of ways, a value that they read differently, and their readings.
	between  [3][3]witness
	readings [3][3][2]string
}

// see notes what each way made of a value; "": it failed.
func (w *ways) see(at int64, value string, read []string) {
	if !slices.ContainsFunc(read, func(s string) bool { return s != "" }) {
		w.foreign.keepFirst(at, value)
		return
	}
	for i, a := range read {
		if a == "" {
			w.against[i].keepFirst(at, value)
			continue
		}
		for j := i + 1; j < len(read); j++ {
			if b := read[j]; b != "" && b != a && w.between[i][j].at == 0 {
				w.between[i][j].keepFirst(at, value)
				w.readings[i][j] = [2]string{a, b}
			}
		}
	}
}

// convention is how a file writes its numbers, or its dates.
type convention struct {
	option string
	names  []string // of the ways, as the option has them
	told   int      // -1: the option is not set
	// shown are the ways that some column proves.
	shown [3]bool
}

// unclear is a value that the options do not settle.
type unclear struct {
	witness
	fault, hint string
	// mixed is set if no way reads the whole column.
	mixed bool
}

// learn notes the way that a column proves, if any.
func (c *convention) learn(w *ways) {
	if left := c.left(w); len(left) == 1 {
		c.shown[left[0]] = true
	}
}

// left are the ways that read all of a column.
func (c *convention) left(w *ways) (out []int) {
	for way := range c.names {
		if w.against[way].at == 0 {
			out = append(out, way)
		}
	}
	return out
}

// choose returns the way to read a column: the one that was told, else any if they agree, else the one that the other columns prove.
func (c *convention) choose(w *ways) (int, *unclear) {
	if c.told >= 0 {
		if against := w.against[c.told]; against.at > 0 {
			return 0, &unclear{witness: against, fault: fmt.Sprintf("does not fit %s %s", c.option, c.names[c.told]),
				hint: "Correct the value or the option, or give the column the type text."}
		}
		return c.told, nil
	}
	left := c.left(w)
	if len(left) == 0 {
		last := slices.MaxFunc(w.against[:], func(a, b witness) int { return int(a.at - b.at) })
		return 0, &unclear{last, "has another format than the values above it", "Write all values in one format.", true}
	}
	proven := slices.DeleteFunc(slices.Clone(left), func(way int) bool { return !c.shown[way] })
	if len(proven) == 1 {
		return proven[0], nil
	}
	for n, i := range left {
		for _, j := range left[n+1:] {
			if w.between[i][j].at > 0 {
				return 0, &unclear{witness: w.between[i][j], fault: fmt.Sprintf("can be read as %s or as %s", w.readings[i][j][0], w.readings[i][j][1]),
					hint: fmt.Sprintf("Choose one: %s %s or %s %s", c.option, c.names[i], c.option, c.names[j])}
			}
		}
	}
	return left[0], nil
}
