package dist

import (
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"math"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

func TestTicketsKnowEveryExpression(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../expr/expr.go", nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok && f.Name.Name == "Type" {
			name := "expr." + f.Recv.List[0].Type.(*ast.StarExpr).X.(*ast.Ident).Name
			if !slices.ContainsFunc(variants, func(v reflect.Type) bool { return v.String() == name }) {
				t.Errorf("%s is missing from variants", name)
			}
		}
	}
}

var integers = &Part{Plan: &plan.Values{Output: plan.Output{Cols: []plan.Column{{Type: row.T(row.Int8)}}}}}

func TestTicketRoundTrip(t *testing.T) {
	record := row.RecordOf([]row.Field{{Name: "a", Type: row.T(row.Int8)}})
	exprs := []expr.Expr{expr.Apply("+", expr.Bigint(math.MinInt64), &expr.Param{N: 1, Typ: row.T(row.Int8)}), &expr.Record{Fields: []expr.Expr{expr.Bigint(1)}, Typ: record},
		&expr.Subquery{Plan: &plan.Aggregate{Input: integers.Plan, Sets: [][]int{{}, nil}}, Typ: row.T(row.Numeric).WithTypMod(9)}}
	task := &Task{Plan: &plan.Project{Input: integers.Plan, Exprs: exprs}, Params: []row.Value{row.NewText("é"), row.Null}, Zone: "UTC", Style: row.Style{Digits: -3}}
	b, err := encodeTask(task)
	if err != nil {
		t.Fatal(err)
	}
	snap := catalog.New().Current()
	if got, err := decodeTask(b, snap); err != nil || !reflect.DeepEqual(got, task) {
		t.Errorf("decoded %+v: %v", got, err)
	}
	for n := range b {
		if _, err := decodeTask(b[:n], snap); err == nil {
			t.Errorf("the first %d of %d bytes were decoded", n, len(b))
		}
	}
}

// node is a Cluster whose task gives the index of its shard, without end if endless is set.
type node struct {
	*Cluster
	log.ShardMember
	endless  atomic.Bool
	produced atomic.Int64
	running  atomic.Int32
}

type shardRows struct {
	*node
	ctx  context.Context
	done bool
}

func (r *shardRows) Next() ([]row.Row, error) {
	if r.done {
		return nil, io.EOF
	}
	r.done = !r.endless.Load()
	r.produced.Add(1)
	return []row.Row{{row.NewInt(int64(r.ShardMember.Shard.Index))}}, r.ctx.Err()
}

func (r *shardRows) Close() error { r.running.Add(-1); return nil }
func (*shardRows) Effort() Effort { return Effort{} }

func at(sequence uint64) log.Position { return log.Position{Epoch: 1, Sequence: sequence} }

// publish gives the node a version without stores, which is never closed.
func (n *node) publish(t *testing.T, sequence uint64) Version {
	if err := n.o.Versions.Publish(n.o.Versions.Prepare(&version.Version{At: at(sequence), Catalog: n.o.Catalog.Current()}, nil), true); err != nil {
		t.Fatal(err)
	}
	v, err := n.o.Versions.Acquire(t.Context(), at(sequence))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func startNodes(t *testing.T, shards ...log.Shard) (nodes []*node) {
	for _, shard := range shards {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		p, err := peers.Open(peers.Options{Listener: l})
		if err != nil {
			t.Fatal(err)
		}
		n := &node{ShardMember: log.ShardMember{Shard: shard, Serving: true}}
		n.Addresses.Cluster = l.Addr().String()
		n.Cluster = Open(Options{Shard: shard, Peers: p, Versions: &views.Latest[*version.Version]{Keep: time.Hour}, Catalog: catalog.New(),
			Members: func() (list []log.ShardMember) {
				for _, other := range nodes {
					m := other.ShardMember
					m.Self = other == n
					list = append(list, m)
				}
				return list
			},
			Work: func(ctx context.Context, _ Version, _ *Task) (Rows, error) {
				n.running.Add(1)
				return &shardRows{node: n, ctx: ctx}, nil
			}})
		go func() { _ = p.Run(t.Context()) }()
		t.Cleanup(func() { _, _ = n.Close(), p.Close() })
		nodes = append(nodes, n)
	}
	return nodes
}

// ask returns the shards that answer at a version.
func (n *node) ask(t *testing.T, v Version) (string, error) {
	cut := n.At(v.Value.At)
	defer cut.Release()
	var shards []string
	rows, err := cut.Run(t.Context(), v, integers, Task{}, func(s Share) { shards = append(shards, s.Shard.String()) })
	if err == nil {
		err = rows.Close()
	}
	return strings.Join(shards, " "), err
}

func shard(index, count int32) log.Shard { return log.Shard{Index: index, Count: count} }

func TestWorkersHaveTheVersion(t *testing.T) {
	nodes := startNodes(t, shard(1, 2), shard(2, 2), shard(1, 3), shard(2, 3), shard(3, 3))
	for _, n := range nodes[1:4] {
		n.publish(t, 5)
		n.publish(t, 7)
	}
	v := nodes[0].publish(t, 5)
	if got, err := nodes[0].ask(t, v); got != "1/2 2/2" {
		t.Errorf("while shard 3/3 is behind: %s: %v", got, err)
	}
	nodes[4].publish(t, 5)
	for deadline := time.Now().Add(time.Minute); ; {
		if got, err := nodes[0].ask(t, v); got == "1/3 2/3 3/3" {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("once it has caught up: %s: %v", got, err)
		}
	}
	_, err := nodes[0].ask(t, nodes[0].publish(t, 6))
	if passed, ok := errors.AsType[*Passed](err); !ok || passed.Newest != at(7) {
		t.Errorf("at a position that no worker has: %v", err)
	}
}

func TestWorkerOfAnotherShardIsNotUsed(t *testing.T) {
	nodes := startNodes(t, shard(1, 2), shard(1, 2))
	nodes[1].ShardMember.Shard = shard(2, 2) // the list of members is out of date
	nodes[1].publish(t, 1)
	_, err := nodes[0].ask(t, nodes[0].publish(t, 1))
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.State != "57P03" || !strings.Contains(e.Detail, "it has shard 1/2") {
		t.Errorf("got %v", err)
	}
}

func TestWorkerOfAnotherReleaseIsNotUsed(t *testing.T) {
	n := startNodes(t, shard(1, 2))[0]
	n.publish(t, 1)
	r := n.request(shard(1, 2), at(1))
	r.Dialect++
	if _, _, err := (&worker{c: n.Cluster}).acquireExactly(t.Context(), r.encode()); err == nil || !strings.Contains(err.Error(), "query plans differ") {
		t.Errorf("got %v", err)
	}
}

func TestUnreadWorkerWaitsAndIsCancelled(t *testing.T) {
	nodes := startNodes(t, shard(1, 2), shard(2, 2))
	worker := nodes[1]
	worker.endless.Store(true)
	worker.publish(t, 1)
	cut := nodes[0].At(at(1))
	defer cut.Release()
	rows, err := cut.Run(t.Context(), nodes[0].publish(t, 1), integers, Task{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	const most = 1 << 20 // rows of 8 bytes
	for before := int64(-1); before != worker.produced.Load(); time.Sleep(200 * time.Millisecond) {
		if before = worker.produced.Load(); before > most {
			t.Fatalf("the worker has sent %d rows that nobody reads", before)
		}
	}
	if err := rows.Close(); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); worker.running.Load() > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the worker still runs")
		}
	}
}
