package ivm

import (
	"context"
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// The contract of all operators: a view's rows and faults follow from the appends alone. They depend neither on how the appends are divided
// into steps, pieces and partitions, nor on where a checkpoint or an eviction comes.

// contractQuery is a line of testdata/contract.sql.
type contractQuery struct {
	text   string
	node   plan.Node
	timing catalog.Timing
}

func readContractQueries(t *testing.T) (queries []contractQuery) {
	text, err := os.ReadFile("testdata/contract.sql")
	if err != nil {
		t.Fatal(err)
	}
	stream := *streamS
	stream.Partitions = 2
	stream.Options = map[string]string{"event_time": "ts", "watermark": "3 seconds"}
	current := stream
	current.Mapping, current.Options = catalog.CurrentMapping, map[string]string{"event_time": "ts", "watermark": "3 seconds", "idle_timeout": "2 seconds"}
	for line := range strings.Lines(string(text)) {
		q := contractQuery{text: strings.TrimSpace(line)}
		if q.text == "" || strings.HasPrefix(q.text, "--") {
			continue
		}
		sql, expires := strings.CutPrefix(q.text, "expiring: ")
		if expires {
			q.timing.Retention = 20 * time.Second
		}
		sql, q.timing.Final = strings.CutPrefix(sql, "final: ")
		q.node = planOver(t, sql, tableL, tableR, &stream)
		queries = append(queries, q)
		if q.timing.Final {
			q.node = planOver(t, sql, tableL, tableR, &current)
			queries = append(queries, q)
		}
	}
	return queries
}

// timeOfAppend is the commit time of an append.
func timeOfAppend(i int) time.Time { return time.Date(2000, 1, 1, 0, 0, i, 0, time.UTC) }

// endsWait is the Moment.EndsOutage of an append.
func endsWait(i int) bool { return i%13 == 9 }

// txnOfAppend returns what an append does to a transaction. Each stays open for four appends, and every second one is aborted.
func txnOfAppend(i int) (_ Append, ok bool) {
	event := map[int]TxnEvent{2: TxnWrites, 6: TxnCommits, 13: TxnWrites, 17: TxnAborts}[i%22]
	return Append{Relation: streamS.ID, Partition: int32(i / 11 % 2), Txn: event, Producer: int64(i / 11), Time: timeOfAppend(i)}, event != 0
}

// randomAppends is randomTicks whose events are near their commit time. Some are late, and no two have the same time.
func randomAppends(rng *rand.Rand) []tick {
	appends := randomTicks(rng, 40, 4)
	for i, a := range appends {
		for _, event := range a.rows[streamS.ID] {
			event[6] = row.NewTimestamp(timeOfAppend(i-rng.IntN(3)*rng.IntN(4)).UnixMicro() + event[0].Int())
		}
	}
	return appends
}

// contractView is a circuit with the sum of its rows and faults.
type contractView struct {
	contractQuery
	t       *testing.T
	p       *Program
	sizes   circuit.Sizes
	disk    *evicting
	now     relations
	results bag

	awaitsCorrection bool
}

func (v *contractView) compile() {
	var err error
	v.p, err = Compile(v.t.Context(), v.node, Options{View: 50, Final: v.timing.Final, Semantics: catalog.WatermarkSemantics,
		Recompute: func(ctx context.Context, n plan.Node, _ delta.Position, yield func(row.Row) error) error {
			return answer(ctx, n, v.now, yield)
		}})
	if err != nil {
		v.t.Fatal(err)
	}
	v.p.SetSizes(v.sizes)
	v.disk.use(v.p)
}

// step takes appends[from:to] as one step.
func (v *contractView) step(appends []tick, from, to int) {
	inputs, moment := map[delta.RelationID]delta.Delta{}, Moment{Now: timeOfAppend(to - 1), EndsOutage: endsWait(from), AwaitsCorrection: v.awaitsCorrection}
	for _, rel := range []*catalog.Relation{tableL, tableR, streamS} {
		var rows []row.Row
		var weights []int64
		for i := from; i < to; i++ {
			rows = append(rows, appends[i].rows[rel.ID]...)
			if rel.Kind == catalog.Table {
				weights = append(weights, appends[i].weights[rel.ID]...)
			} else if len(appends[i].rows[rel.ID]) > 0 {
				moment.Appends = append(moment.Appends, Append{Relation: rel.ID, Partition: int32(i % 2), End: len(rows), Time: timeOfAppend(i)})
			}
			if txn, ok := txnOfAppend(i); ok && rel == streamS {
				moment.Appends = append(moment.Appends, txn)
			}
		}
		if len(rows) > 0 {
			inputs[rel.ID] = delta.Delta{Relation: rel.ID, Rows: record(rel, rows), Weights: weights}
		}
	}
	ctx := processors.WithAccount(v.t.Context(), &limit.Account{Pool: &limit.Pool{Size: limit.GiB}})
	ctx = processors.WithFaults(ctx, func(f processors.Fault) error {
		v.results[fmt.Sprintf("fault %d %x", f.Operator, f.Identity)] += f.Weight
		return nil
	})
	ctx = processors.WithWorkers(ctx, func(tasks int, do func(int) error) error {
		return workers.EachOn(1+from%3, tasks, func(_, task int) error { return do(task) })
	}, 0)
	v.now = appends[to-1].after
	v.p.At(moment, v.timing)
	out, err := v.p.Circuit.Step(ctx, inputs, delta.Position{Epoch: 1, Sequence: uint64(to)})
	if err != nil {
		v.t.Fatalf("appends %d to %d: %v\n%s", from, to, err, Explain(v.p))
	}
	for i := range out.Len() {
		v.results.add(row.RowAt(out.Rows, i, outputSchema(v.p), nil), v.p.Output, out.Weight(i))
	}
	maps.DeleteFunc(v.results, func(_ string, weight int64) bool { return weight == 0 })
}

func (v *contractView) checkpoint() *memorySplicer {
	var saved memorySplicer
	if err := v.p.Circuit.Checkpoint(&saved); err != nil {
		v.t.Fatal(err)
	}
	return &saved
}

func (v *contractView) restart() {
	old, saved := v.p, v.checkpoint()
	v.compile()
	if err := v.p.Circuit.Restore(saved); err != nil {
		v.t.Fatal(err)
	}
	v.disk.restored(v.p, old)
}

// partition precedes a step. The operators are partitioned once they have state, have images at times, and are evicted near the end.
func (v *contractView) partition(rng *rand.Rand, from int) {
	v.sizes.Partition = limit.Bytes(min(from/4, 1))
	v.p.SetSizes(v.sizes)
	for _, p := range v.p.Partitioned() {
		if rng.IntN(3) == 0 {
			continue
		}
		if err := p.SaveImages(v.t.Context(), &memorySplicer{}); err != nil {
			v.t.Fatal(err)
		}
	}
	if from >= 28 && v.disk == nil {
		v.disk = newEvicting(v.t, rng.Uint64())
		v.disk.use(v.p)
	}
}

// checkContract compares a disturbed circuit with one that takes each append by itself. It adds the operators that have run to met.
func checkContract(t *testing.T, q contractQuery, seed uint64, met map[string]bool) (hadResults bool) {
	rng := rand.New(rand.NewPCG(seed, 11))
	appends := randomAppends(rng)
	plain := &contractView{contractQuery: q, t: t, results: bag{}}
	disturbed := &contractView{contractQuery: q, t: t, results: bag{}, sizes: circuit.Sizes{Piece: []limit.Bytes{0, 60, 300}[seed%3]}}
	if seed%2 == 0 {
		disturbed.disk = newEvicting(t, seed)
	}
	plain.awaitsCorrection, disturbed.awaitsCorrection = seed%4 == 1, seed%4 == 1
	plain.compile()
	disturbed.compile()
	for from, to := 0, 0; from < len(appends); from = to {
		to = min(from+1+rng.IntN(8), len(appends))
		if strings.Contains(q.text, "lookup(") { // The applier ends a step before a table changes behind an event.
			to = from + 1
		}
		for i := from; i < to; i++ {
			if endsWait(i) { // Such an append is a step of its own.
				to = max(i, from+1)
			}
		}
		for i := from; i < to; i++ {
			plain.step(appends, i, i+1)
		}
		if seed%2 == 1 {
			disturbed.partition(rng, from)
		}
		disturbed.step(appends, from, to)
		if !maps.Equal(disturbed.results, plain.results) {
			t.Fatalf("seed %d, after appends %d to %d:\n%v\nwant\n%v\n%s", seed, from, to, disturbed.results, plain.results, Explain(disturbed.p))
		}
		hadResults = hadResults || len(plain.results) > 0
		if from < len(appends)/2 && len(appends)/2 <= to || to == len(appends) {
			noteOperators(reflect.ValueOf(disturbed.p), map[uintptr]bool{}, met)
		}
		disturbed.disk.sometimes(disturbed.p)
		if rng.IntN(3) == 0 {
			disturbed.restart()
		}
		if rng.IntN(4) > 0 { // The next checkpoint has this one's images, and journals.
			disturbed.checkpoint()
		}
	}
	return hadResults
}

// noteOperators adds the names of all types of the package op that a value refers to.
func noteOperators(v reflect.Value, visited map[uintptr]bool, met map[string]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() || visited[v.Pointer()] {
			return
		}
		visited[v.Pointer()] = true
		noteOperators(v.Elem(), visited, met)
	case reflect.Interface:
		noteOperators(v.Elem(), visited, met)
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() >= reflect.Interface; i++ {
			noteOperators(v.Index(i), visited, met)
		}
	case reflect.Struct:
		if strings.HasSuffix(v.Type().PkgPath(), "internal/lsm") { // Its goroutines change it meanwhile.
			return
		}
		if strings.HasSuffix(v.Type().PkgPath(), "processors/op") {
			met[v.Type().Name()] = true
		}
		for _, field := range v.Fields() {
			noteOperators(field, visited, met)
		}
	}
}

func TestOperatorContract(t *testing.T) {
	met, queries, ran := map[string]bool{}, readContractQueries(t), 0
	for i, q := range queries {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Log(q.text)
			hadResults := false
			for seed := range uint64(testenv.Repeats(2, 6, 60)) {
				hadResults = checkContract(t, q, seed, met) || hadResults
			}
			if !hadResults {
				t.Error("the query never has a row")
			}
			ran++
		})
	}
	if ran < len(queries) {
		return
	}
	files, _ := filepath.Glob("../../processors/op/*.go")
	for _, path := range slices.DeleteFunc(files, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		inspectFile(t, path, func(_ string, f *ast.FuncDecl) {
			if f.Name.Name != "Step" || f.Recv == nil {
				return
			}
			if name := strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*"); !met[name] {
				t.Errorf("no query of testdata/contract.sql uses op.%s", name)
			}
		})
	}
}
