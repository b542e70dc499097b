package op

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/arrays"
	"github.com/miracledb/miracledb/processors"
)

// This file is the second phase of an Aggregate's step. It computes the results of the touched groups, compares them with the rows that
// were emitted before, and emits the difference. A group whose result fails has no row, and is reported as a fault (faults.go).

// failedResult marks, in Aggregate.emitted, a group whose result has failed. Such a group has a fault instead of an output row.
var failedResult = arenaSpan{length: 1}

// countFitting returns how many leading groups can be emitted at once, so that their old and new results take about size bytes. It always
// allows the first group. It assumes that the result of a Fold is as large as all its values, which is true of string_agg.
func (a *Aggregate) countFitting(groups []uint32, size int) int {
	room := float64(size)
	for n, g := range groups {
		words := a.words[int(g)*a.stride:]
		room -= float64(a.emitted[g].length)
		for i, acc := range a.accs {
			if f, ok := acc.(*fold); ok {
				room -= float64(words[0]) * f.values.MeanKeyLen(uint32(words[a.states[i].offset]))
			}
		}
		if room < 0 {
			return max(n, 1)
		}
	}
	return len(groups)
}

// emit puts out the touched groups' changes and removes the groups that are empty.
func (a *Aggregate) emit() (processors.Batch, error) {
	// present lists the groups that have a result, and gone those without rows. The first word of a group counts its rows.
	var present, gone []uint32
	a.groups.Touch(a.touched...)
	for _, g := range a.touched {
		if a.words[int(g)*a.stride] != 0 || len(a.spec.Keys) == 0 {
			present = append(present, g)
		} else {
			gone = append(gone, g)
		}
		if a.emitted[g] == failedResult { // The old fault is retracted, and reported again below if the group still fails.
			a.emitted[g] = arenaSpan{}
			if err := a.report(processors.Fault{Weight: -1}, a.groups.Key(g), nil); err != nil {
				return processors.Batch{}, err
			}
		}
	}
	// A key that its rows write in several ways, such as 1.0 and 1.00, may now have to be shown in another of them.
	a.oldSpellings = a.spellings.choose(present, a.outputKeys, &a.bytes, func(g uint32) int64 { return a.words[int(g)*a.stride] })
	defer func() { a.oldSpellings = nil }()
	var failed []uint32
	cols, err := a.resultsOf(present)
	if err != nil {
		if present, failed, err = a.withoutFailing(present, err); err == nil {
			cols, err = a.resultsOf(present)
		}
	}
	if err != nil {
		return processors.Batch{}, err
	}
	defer releaseColumns(cols)
	old, changed := a.diffResults(present, cols)
	for _, g := range slices.Concat(gone, failed) {
		if a.emitted[g].ref != 0 {
			old = append(old, g)
		}
	}
	out := a.buildOutput(old, present, changed, cols)
	a.storeEmitted(old, present, changed, gone)
	for _, g := range failed {
		a.emitted[g] = failedResult
	}
	return out, nil
}

// resultsOf computes the aggregates' results for some groups, one column per aggregate.
func (a *Aggregate) resultsOf(groups []uint32) ([]arrow.Array, error) {
	cols := make([]arrow.Array, 0, len(a.accs))
	for i, acc := range a.accs {
		col, err := acc.result(&a.states[i], groups)
		if err != nil {
			releaseColumns(cols)
			return nil, err
		}
		cols = append(cols, col)
	}
	return cols, nil
}

func releaseColumns(cols []arrow.Array) {
	for _, c := range cols {
		c.Release()
	}
}

// withoutFailing reports the groups whose results fail, and separates them from the others.
func (a *Aggregate) withoutFailing(groups []uint32, cause error) (good, failed []uint32, err error) {
	err = a.isolate(0, len(groups), cause, func(from, to int) error {
		cols, err := a.resultsOf(groups[from:to])
		releaseColumns(cols)
		if err == nil {
			good = append(good, groups[from:to]...)
		}
		return err
	}, func(i int, cause error) error {
		failed = append(failed, groups[i])
		cols, schema := a.decodeOutputKeys(groups[i:i+1], 0)
		key := newRecord(schema, cols, 1)
		defer key.Release()
		return a.report(processors.Fault{Weight: 1, Row: a.describe(key, 0)}, a.groups.Key(groups[i]), cause)
	})
	return good, failed, err
}

// diffResults compares the new results in cols with the emitted results. It returns the groups whose old row must be retracted, and the
// indexes in present of the groups that get a new row.
func (a *Aggregate) diffResults(present []uint32, cols []arrow.Array) (old []uint32, changed []int32) {
	a.outCodec.Encode(cols, 0, len(present), &a.results)
	for i, g := range present {
		if e := a.emitted[g]; e.ref != 0 {
			if string(a.bytes.At(e.ref, int(e.length))) == string(a.results.Row(i)) && a.oldSpellings[g] == nil {
				continue
			}
			old = append(old, g)
		}
		changed = append(changed, int32(i))
	}
	return old, changed
}

// decodeOutputKeys decodes the output keys of groups. Equal keys may be written differently, such as 1.0 and 1.00, and groups[:retracted] get the
// form that they showed before this step.
func (a *Aggregate) decodeOutputKeys(groups []uint32, retracted int) ([]arrow.Array, *arrow.Schema) {
	if a.outputKeyCodec == nil {
		return a.keyCodec.Decode(len(groups), func(i int) []byte { return a.groups.Key(groups[i]) }), a.keyCodec.Schema()
	}
	return a.outputKeyCodec.Decode(len(groups), func(i int) []byte {
		if before := a.oldSpellings[groups[i]]; before != nil && i < retracted {
			return before
		}
		p := a.outputKeys[groups[i]]
		return a.bytes.At(p.ref, int(p.length))
	}), a.outputKeyCodec.Schema()
}

// buildOutput builds the output: retractions of the emitted rows of the groups in old, then the new row of present[i] for each i in changed.
func (a *Aggregate) buildOutput(old, present []uint32, changed []int32, cols []arrow.Array) processors.Batch {
	n := len(old) + len(changed)
	if n == 0 {
		return processors.Batch{}
	}
	groups := make([]uint32, 0, n)
	groups = append(groups, old...)
	for _, i := range changed {
		groups = append(groups, present[i])
	}
	out, _ := a.decodeOutputKeys(groups, len(old))
	olds := a.outCodec.Decode(len(old), func(i int) []byte {
		p := a.emitted[old[i]]
		return a.bytes.At(p.ref, int(p.length))
	})
	for i, col := range cols {
		now := Take(col, changed)
		both, err := arrays.Concatenate([]arrow.Array{olds[i], now})
		if err != nil { // only for differing types
			panic(err)
		}
		now.Release()
		olds[i].Release()
		out = append(out, both)
	}
	b := processors.Batch{Rows: newRecord(a.schema, out, n)}
	if len(old) > 0 {
		b.Weights = make([]int64, n)
		for i := range b.Weights {
			b.Weights[i] = 1
			if i < len(old) {
				b.Weights[i] = -1
			}
		}
	}
	return b
}

// storeEmitted remembers what buildOutput has emitted for the same arguments, and deletes the groups in gone.
func (a *Aggregate) storeEmitted(old, present []uint32, changed []int32, gone []uint32) {
	for _, g := range old {
		freeSpan(&a.bytes, &a.emitted[g])
	}
	for _, i := range changed {
		b := a.results.Row(int(i))
		a.emitted[present[i]] = arenaSpan{a.bytes.Add(b), uint32(len(b))}
	}
	for _, g := range gone {
		a.freeGroup(g)
		a.groups.Delete(g)
	}
}
