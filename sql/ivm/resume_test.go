package ivm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// resume replaces the view's circuit by one that goes on from its Progress, after some appends. crossings are those that are stored.
func (v *contractView) resume(appends []tick, latePoints map[uint16][]byte) {
	progress := v.p.TakeProgress()
	maps.Copy(latePoints, progress.LatePoints)
	progress.LatePoints = latePoints
	v.compile()
	v.p.At(Moment{Now: timeOfAppend(len(appends) - 1)}, v.timing)
	v.p.Resume(Resumption{Progress: progress, Expiry: func(*catalog.Relation, int) (int64, bool) { return op.Before, false }})
	ctx := processors.WithAccount(v.t.Context(), &limit.Account{Pool: &limit.Pool{Size: limit.GiB}})
	ctx = processors.WithFaults(ctx, func(processors.Fault) error { return nil })
	read := func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		return yieldColumns(processors.Batch{Rows: record(streamS, appends[len(appends)-1].after[id])}, columns, yield)
	}
	err := v.p.Fill(ctx, delta.Position{Epoch: 1, Sequence: uint64(len(appends))}, read, func(b processors.Batch) error {
		return fmt.Errorf("it emits %d rows without having missed any", b.Len())
	})
	if err != nil {
		v.t.Fatalf("resuming after %d appends: %v", len(appends), err)
	}
}

// A final view that keeps losing its state emits the same rows at the same appends, whichever events were late.
func TestResumingLeavesNoTrace(t *testing.T) {
	for i, q := range readContractQueries(t) {
		if !q.timing.Final || strings.Contains(q.text, "lookup(") {
			continue
		}
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			for seed := range uint64(testenv.Repeats(2, 8, 60)) {
				rng := rand.New(rand.NewPCG(seed, 12))
				appends, latePoints := randomAppends(rng), map[uint16][]byte{}
				plain := &contractView{contractQuery: q, t: t, results: bag{}}
				resumed := &contractView{contractQuery: q, t: t, results: bag{}, sizes: circuit.Sizes{Piece: limit.Bytes(seed % 2 * 100)}}
				plain.compile()
				resumed.compile()
				for at := range appends {
					plain.step(appends, at, at+1)
					resumed.step(appends, at, at+1)
					if !maps.Equal(resumed.results, plain.results) {
						t.Fatalf("%s\nseed %d, after append %d:\n%v\nwant\n%v", q.text, seed, at, resumed.results, plain.results)
					}
					if rng.IntN(4) == 0 {
						resumed.resume(appends[:at+1], latePoints)
					}
				}
			}
		})
	}
}
