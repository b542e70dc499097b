package ivm

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// memorySplicer keeps stored images in memory, and counts how many it has spliced.
type memorySplicer struct {
	bytes.Buffer
	spliced int
}

func (s *memorySplicer) Store(write func(io.Writer) error) (processors.Saved, error) {
	var image bytes.Buffer
	err := write(&image)
	return image.Bytes(), err
}

func (s *memorySplicer) Has(saved processors.Saved) bool { return saved != nil }

func (s *memorySplicer) Splice(saved processors.Saved) error {
	s.spliced++
	_, err := s.Write(saved)
	return err
}

// stepped takes a tick with some workers, and returns the change of the view's rows and faults, and how often it has overflowed.
// inParts gives each table's change a step of its own.
func stepped(t *testing.T, p *Program, tk tick, number, workerCount int, inParts bool) (change bag, overflows int) {
	change, schema := bag{}, outputSchema(p)
	add := func(b processors.Batch) {
		for i := range b.Len() {
			change.add(row.RowAt(b.Rows, i, schema, nil), p.Output, b.Weight(i))
		}
	}
	ctx := processors.WithAccount(t.Context(), &limit.Account{Pool: &limit.Pool{Size: limit.GiB}})
	ctx = processors.WithFaults(ctx, func(f processors.Fault) error {
		change[fmt.Sprint("fault ", f.Operator, f.Identity)] += f.Weight
		return nil
	})
	ctx = processors.WithOverflow(ctx, processors.Overflow{Bytes: 500, Take: func(b processors.Batch) error { add(b); overflows++; return nil }})
	ctx = processors.WithWorkers(ctx, func(tasks int, do func(int) error) error {
		return workers.EachOn(workerCount, tasks, func(_, task int) error { return do(task) })
	}, 0)
	inputs := map[delta.RelationID]delta.Delta{streamS.ID: {Rows: record(streamS, tk.rows[streamS.ID])}}
	for _, rel := range []*catalog.Relation{tableL, tableR} {
		inputs[rel.ID] = delta.Delta{Rows: record(rel, tk.rows[rel.ID]), Weights: tk.weights[rel.ID]}
	}
	step := func(inputs map[delta.RelationID]delta.Delta, to int) {
		out, err := p.Circuit.Step(ctx, inputs, delta.Position{Epoch: 1, Sequence: uint64(to)})
		if err != nil {
			t.Fatal(err, errs.StackOf(err))
		}
		add(batchOf(out))
	}
	if inParts {
		p.BeginParts(func(delta.RelationID) circuit.Change { return circuit.Transient })
		for _, id := range []delta.RelationID{tableR.ID, tableL.ID} {
			step(map[delta.RelationID]delta.Delta{id: inputs[id]}, number)
			delete(inputs, id)
		}
		p.EndParts()
	}
	step(inputs, number+1)
	maps.DeleteFunc(change, func(_ string, weight int64) bool { return weight == 0 })
	return change, overflows
}

func outputSchema(p *Program) *row.Schema {
	schema := &row.Schema{}
	for _, c := range p.Output {
		schema.Columns = append(schema.Columns, row.Column{Name: c.Name, Type: c.Type})
	}
	return schema
}

// divided counts how often the ways of dividing work were taken.
type divided struct{ overflows, spliced int }

// compare steps a plan whole and divided. The divided circuit is partitioned when it has state, saved during a step, and restored later.
func (d *divided) compare(t *testing.T, n plan.Node, seed uint64, inherits bool) {
	var disk *evicting
	compile := func() *Program {
		p, err := Compile(t.Context(), n, Options{View: 50})
		if err != nil {
			t.Fatal(err)
		}
		disk.use(p)
		return p
	}
	whole, p, saved, rows := compile(), compile(), &memorySplicer{}, bag{}
	for i, tk := range randomTicks(rand.New(rand.NewPCG(seed, 9)), 16, 14) {
		p.SetSizes(circuit.Sizes{Piece: []limit.Bytes{0, 60, 300}[seed%3], Partition: limit.Bytes(i / 3)})
		var saving errgroup.Group
		if operators := p.Partitioned(); i%4 == 0 {
			saving.Go(func() error {
				return processors.InTurn(len(operators), func(k int) error { return operators[k].SaveImages(t.Context(), saved) })
			})
		}
		got, overflows := stepped(t, p, tk, i, 1+3*((i+int(seed))%2), i%3 == 1)
		want, _ := stepped(t, whole, tk, i, 1, false)
		if err := saving.Wait(); err != nil || !maps.Equal(got, want) {
			t.Fatalf("seed %d, tick %d: %v\n%v\nwant\n%v\n%s", seed, i, err, got, want, Explain(p))
		}
		for r, weight := range want {
			rows[r] += weight
		}
		maps.DeleteFunc(rows, func(_ string, weight int64) bool { return weight == 0 })
		switch old := p; {
		case i == 7 && inherits:
			p = compile()
			refill(t, p, old, true, func(id delta.RelationID) []row.Row { return tk.after[id] }, outputSchema(p), rows)
		case i == 11:
			disk = newEvicting(t, seed)
			disk.use(p)
		case i%4 == 2:
			p = compile()
			if err := cmp.Or(old.Circuit.Checkpoint(saved), p.Circuit.Restore(saved)); err != nil {
				t.Fatal(err)
			}
			disk.restored(p, old)
		}
		disk.sometimes(p)
		d.overflows += overflows
	}
	d.spliced += saved.spliced
}

func TestDividedCircuitsEqualWholeCircuits(t *testing.T) {
	var d divided
	run := func(name string, n plan.Node, inherits bool) {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(3) {
				d.compare(t, n, seed, inherits)
			}
		})
	}
	for name, q := range testPlans() {
		if q.class != Recompute {
			run(name, q.node, true)
		}
	}
	l, r := scan(tableL), scan(tableR)
	pairs := &plan.Join{Kind: plan.Full, Left: l, Right: r, LeftKeys: []expr.Expr{name(l, "k")}, RightKeys: []expr.Expr{name(r, "k")},
		Eq: []*expr.Func{expr.Lookup("=", row.Text, row.Text)}}
	pairs.Cols = slices.Concat(l.Cols, r.Cols)
	pairs.Cond = call(">", call("/", at(pairs, 2), name(pairs, "v")), num(0))
	counts := aggregate(pairs, []expr.Expr{name(pairs, "v")}, agg("count"))
	run("faults of pairs and groups", project(counts, call("/", big(6), call("%", at(counts, 1), big(3)))), false)
	run("faults of rows", aggregate(l, []expr.Expr{call("/", num(6), name(l, "v"))}, agg("count")), false)
	if d.overflows == 0 || d.spliced == 0 {
		t.Errorf("%+v", d)
	}
}

func TestSelections(t *testing.T) {
	s := scan(streamS)
	k, v := call("=", name(s, "k"), str("a")), call("=", num(3), name(s, "v"))
	fallible := call(">", call("/", num(1), name(s, "v")), num(0))
	and := func(conds ...expr.Expr) plan.Node { return filter(s, &expr.And{Args: conds}) }
	twice := &plan.SetOperation{Kind: plan.Union, All: true, Left: filter(s, k), Right: s}
	twice.Cols = s.Cols
	for n, want := range map[plan.Node]string{
		and(k, fallible):                         "[{3 1 [] [a]}]",
		and(fallible, k):                         "[]",
		and(call("<", name(s, "id"), big(9)), v): "[{3 2 [3] []}]",
		filter(s, &expr.Or{Args: []expr.Expr{v, call("=", name(s, "v"), num(1)), v}}): "[{3 2 [1 3] []}]",
		filter(s, &expr.Or{Args: []expr.Expr{v, k}}):                                  "[]",
		twice: "[]",
	} {
		p, err := Compile(t.Context(), n, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(p.Selections); got != want {
			t.Errorf("%s, want %s in\n%s", got, want, Explain(p))
		}
	}
}
