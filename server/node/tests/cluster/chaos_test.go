package cluster_test

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const registers = 3

// registerOp reads a register, or sets it to a value that no other operation has. With a from, it does so only if the register has that value.
type registerOp struct {
	register    int
	write       bool
	value, from int64
}

// registerResult is the value read, or whether a write has changed a row. Its zero value is an unknown outcome.
type registerResult struct {
	known, changed bool
	value          int64
}

var registerModel = porcupine.NondeterministicModel{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		parts := make([][]porcupine.Operation, registers)
		for _, op := range history {
			i := op.Input.(registerOp).register
			parts[i] = append(parts[i], op)
		}
		return parts
	},
	Init: func() []any { return []any{int64(-1)} },
	Step: func(state, input, output any) []any {
		op, result := input.(registerOp), output.(registerResult)
		applies := op.from == 0 || op.from == state
		switch {
		case !op.write && result.value == state, op.write && !applies && !result.changed:
			return []any{state}
		case op.write && applies && result.changed:
			return []any{op.value}
		case op.write && applies && !result.known:
			return []any{state, op.value}
		}
		return nil
	},
}

// registerClients write on the leader, and read with miracledb.read = latest on every member.
type registerClients struct {
	began  time.Time
	values atomic.Int64
	mu     sync.Mutex
	ops    []porcupine.Operation
	// refused are the writes that have certainly failed. They only help to explain an anomaly.
	refused []porcupine.Operation
	// written counts the acknowledged writes.
	written atomic.Int64
}

func (r *registerClients) run(ctx context.Context, dsn string, writes bool) {
	seen := [registers]int64{}
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		conn, err := pgx.Connect(ctx, dsn+"&miracledb.read=latest")
		for err == nil && ctx.Err() == nil && !conn.IsClosed() {
			op := registerOp{register: seeded.For("chaos").IntN(registers), write: writes && seeded.For("chaos").IntN(3) > 0, value: r.values.Add(1)}
			if seeded.For("chaos").IntN(2) == 0 {
				op.from = seen[op.register]
			}
			if result := r.do(ctx, conn, op); result.known && !op.write {
				seen[op.register] = result.value
			}
			time.Sleep(15 * time.Millisecond)
		}
		if err == nil {
			_ = conn.Close(context.Background())
		}
	}
}

func (r *registerClients) do(ctx context.Context, conn *pgx.Conn, op registerOp) (result registerResult) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	call := time.Since(r.began)
	var err error
	var source string
	if op.write {
		var tag pgconn.CommandTag
		tag, err = conn.Exec(ctx, "UPDATE registers SET v = $2 WHERE id = $1 AND $3::bigint IN (0, v)", op.register, op.value, op.from)
		result.changed = tag.RowsAffected() == 1
	} else {
		source = []string{"registers", "register_view"}[seeded.For("chaos").IntN(2)]
		err = conn.QueryRow(ctx, "SELECT v FROM "+source+" WHERE id = $1", op.register).Scan(&result.value)
	}
	returned := time.Since(r.began)
	r.mu.Lock()
	defer r.mu.Unlock()
	detail := fmt.Sprint(conn.PgConn().Conn().RemoteAddr(), " ", source, " ", err)
	switch result.known = err == nil; {
	case err == nil && op.write:
		r.written.Add(1)
	case err != nil && !op.write:
		return result
	case err != nil && nodetest.OutcomeOf(err) == nodetest.Failed:
		r.refused = append(r.refused, porcupine.Operation{Input: op, Output: result, Call: int64(call), Return: int64(returned), Metadata: detail})
		return result
	case err != nil:
		result.changed, returned = false, math.MaxInt64 // it may take effect at any later time
	}
	r.ops = append(r.ops, porcupine.Operation{Input: op, Output: result, Call: int64(call), Return: int64(returned), Metadata: detail})
	return result
}

// explain lists the operations around the first one that makes a history illegal.
func (r *registerClients) explain(history []porcupine.Operation) (text string) {
	byReturn := slices.SortedFunc(slices.Values(history), func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) })
	first := sort.Search(len(byReturn)-1, func(i int) bool {
		var prefix []porcupine.Operation
		for j, op := range byReturn {
			if j > i { // a write that is still running may have taken effect
				op.Output, op.Return = registerResult{}, math.MaxInt64
			}
			if j <= i || op.Call <= byReturn[i].Return && op.Input.(registerOp).write {
				prefix = append(prefix, op)
			}
		}
		return porcupine.CheckOperationsTimeout(registerModel.ToModel(), prefix, 10*time.Second) == porcupine.Illegal
	})
	illegal := byReturn[first]
	all := slices.SortedFunc(slices.Values(slices.Concat(r.ops, r.refused)), func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	all = slices.DeleteFunc(all, func(op porcupine.Operation) bool {
		return op.Input.(registerOp).register != illegal.Input.(registerOp).register
	})
	at := slices.IndexFunc(all, func(op porcupine.Operation) bool { return op.Input == illegal.Input })
	for _, op := range all[max(at-20, 0):min(at+10, len(all))] {
		text += fmt.Sprintf("\n%v to %v: %+v gives %+v at %v", time.Duration(op.Call), time.Duration(op.Return), op.Input, op.Output, op.Metadata)
	}
	return fmt.Sprintf("from %+v on:%s", illegal.Input, text)
}

// history leaves out the writes of unknown outcome whose value nobody has read: they can take effect last, and would only lengthen the search.
func (r *registerClients) history() []porcupine.Operation {
	read, lost := map[int64]bool{}, map[int64]bool{}
	for _, op := range r.ops {
		if in, out := op.Input.(registerOp), op.Output.(registerResult); !in.write {
			read[out.value] = true
		}
	}
	for _, op := range r.ops {
		if in := op.Input.(registerOp); !op.Output.(registerResult).known && !read[in.value] {
			lost[in.value] = true
		}
	}
	// Such a write may be why a conditional one has changed nothing, so those that ended after it began prove nothing either.
	first := [registers]int64{math.MaxInt64, math.MaxInt64, math.MaxInt64}
	for _, op := range r.ops {
		if in := op.Input.(registerOp); lost[in.value] {
			first[in.register] = min(first[in.register], op.Call)
		}
	}
	return slices.DeleteFunc(slices.Clone(r.ops), func(op porcupine.Operation) bool {
		in, out := op.Input.(registerOp), op.Output.(registerResult)
		return lost[in.value] || in.write && out.known && !out.changed && op.Return >= first[in.register]
	})
}

// partition cuts links in one of several ways, and returns once a majority has a leader again.
func partition(t *testing.T, cluster *nodetest.Cluster, kind int) {
	leader := cluster.Leader(t)
	others := cluster.Others(leader)
	switch kind % 5 {
	case 0:
		cluster.Isolate(leader)
	case 1: // the leader sends, and hears nothing
		cluster.Cut(others[0], leader)
		cluster.Cut(others[1], leader)
	case 2:
		leader.Signal(syscall.SIGSTOP)
		defer leader.Signal(syscall.SIGCONT)
	case 3: // one member sees both sides
		cluster.Cut(leader, others[0])
		cluster.Cut(others[0], leader)
		time.Sleep(5 * time.Second)
		return
	case 4:
		cluster.Isolate(others[0])
		time.Sleep(3 * time.Second)
		return
	}
	nodetest.Until(t, "another leader", func() bool {
		return slices.ContainsFunc(others, func(m *nodetest.Member) bool { return m.View().Leads })
	})
}

// Kafka and SQL clients run through kills of the leader and partitions. Neither history has an anomaly, and the members end with equal rows.
func TestClusterChaos(t *testing.T) {
	t.Parallel()
	kills, partitions := 4, 3
	if testenv.Conformance() {
		kills, partitions = 50, 20
	}
	const transactors = 2
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: smallFiles})
	nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE registers (id int PRIMARY KEY, v bigint)", "INSERT INTO registers VALUES (0, -1), (1, -1), (2, -1)",
		"CREATE MATERIALIZED VIEW register_view AS SELECT id, max(v) v FROM registers GROUP BY id",
		fmt.Sprintf("CREATE TABLE j (v bigint) WITH (append_only, partitions = %d)", fixture.WorkloadPartitions),
		"CREATE MATERIALIZED VIEW j_sums AS SELECT v % 10 digit, count(*), sum(v) FROM j GROUP BY 1")
	j, r := &fixture.Workload{T: t, Pause: 10 * time.Millisecond}, &registerClients{began: time.Now()}
	brokers := &nodetest.Process{Kafka: strings.Join(cluster.Brokers(), ",")}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() { j.Produce(ctx, brokers) })
	load.Go(func() { j.Consume(ctx, brokers) })
	for i := range transactors {
		load.Go(func() {
			for ctx.Err() == nil {
				j.Transact(ctx, brokers, fmt.Sprintf("t%d", i))
			}
		})
	}
	for _, m := range cluster.Members {
		load.Go(func() { r.run(ctx, cluster.DSN(), true) })
		load.Go(func() { r.run(ctx, m.DSN(), false) })
	}
	underLoad := func() {
		before := r.written.Load()
		j.UnderLoad()
		nodetest.Until(t, "writes of registers", func() bool { return r.written.Load() > before+10 })
	}
	cuts := 0
	for _, fault := range rand.New(rand.NewPCG(1, 2)).Perm(kills + partitions) {
		underLoad()
		if fault < kills {
			leader := cluster.Leader(t)
			leader.Kill()
			if fault%2 == 0 { // the others go on without it
				underLoad()
			}
			leader.Start(t)
			leader.Await(t)
			continue
		}
		partition(t, cluster, cuts)
		cuts++
		time.Sleep(time.Duration(seeded.For("chaos").IntN(1500)) * time.Millisecond)
		cluster.Heal()
	}
	underLoad()
	stop()
	load.Wait()

	j.Finish(brokers, transactors)
	j.Check()
	history := r.history()
	t.Logf("%d kills, %d partitions; Kafka's writes by status: %v; %d of %d operations on registers checked", kills, partitions, j.Wrote(), len(history), len(r.ops))
	if result := porcupine.CheckOperationsTimeout(registerModel.ToModel(), history, 5*time.Minute); result != porcupine.Ok {
		t.Errorf("the history of the registers is %s %s", result, r.explain(history))
	}
	// The checker must be able to fail: here a late read returns the first value.
	stale := porcupine.Operation{Input: registerOp{}, Output: registerResult{known: true, value: -1}, Call: int64(time.Since(r.began)), Return: math.MaxInt64}
	if porcupine.CheckOperationsTimeout(registerModel.ToModel(), append(history, stale), 5*time.Minute) != porcupine.Illegal {
		t.Error("a stale read is accepted")
	}
}

// smallFiles makes checkpoints and new journal files frequent.
var smallFiles = nodetest.NewVariant("small files", func(c *node.Config) { c.Log.JournalFileSize, c.Log.SegmentSize = 256*limit.KiB, limit.MiB })
