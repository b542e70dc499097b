package jsonrow

import (
	"slices"
	"strconv"
)

// DistinctNames returns the names under which a result's columns are the keys of one JSON object. Of equal names the last is kept, because
// that is the value which parsers keep. The others get their column's number: a, a becomes a_1, a.
func DistinctNames[C any](columns []C, name func(C) string) []string {
	names, last := make([]string, len(columns)), make(map[string]int, len(columns))
	for i, c := range columns {
		names[i] = name(c)
		last[names[i]] = i
	}
	for i := range slices.Backward(names) {
		for owner, taken := last[names[i]]; taken && owner != i; owner, taken = last[names[i]] {
			names[i] += "_" + strconv.Itoa(i+1)
		}
		last[names[i]] = i
	}
	return names
}
