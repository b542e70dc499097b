package cluster_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

var (
	faultSeed   = flag.Uint64("seed", 1, "the seed of TestBadMinority")
	faultRounds = flag.Int("rounds", 2*len(memberFaults), "how many times TestBadMinority harms a minority")
)

// victim is a member that a fault is about to harm.
type victim struct {
	*nodetest.Member
	t       *testing.T
	cluster *nodetest.Cluster
	random  *rand.Rand
}

var memberFaults = []struct {
	name string
	harm func(victim)
}{
	{"kill", func(v victim) { v.Kill() }},
	{"freeze", func(v victim) { v.Signal(syscall.SIGSTOP) }},
	{"partition", func(v victim) { v.cluster.Isolate(v.Member) }},
	{"one-way partition", func(v victim) {
		for _, other := range v.cluster.Others(v.Member) {
			v.cluster.Cut(other, v.Member)
		}
	}},
	{"fast clock", func(v victim) { setMachine(v.t, v.Member, "720h") }},
	{"slow clock", func(v victim) { setMachine(v.t, v.Member, "-720h") }},
	{"full disk", func(v victim) { setMachine(v.t, v.Member, "full") }},
	{"flipped bit in the log", func(v victim) { v.flip("log/partitions/*/*.log") }},
	{"flipped bit in a store", func(v victim) { v.flip(fixture.Choose(v.random, "tables/*.sst", "views/*.sst", "columnar/segments/*")) }},
}

func (v victim) flip(pattern string) {
	if !flipBit(v.t, v.random, v.Member, pattern) {
		v.t.Errorf("the %v has no file %s", v, pattern)
	}
}

// numberWriters write each number once over HTTP, each writer through one member.
type numberWriters struct {
	last, acknowledged atomic.Int64
	// outcomes has the nodetest.Outcome of each number, and schemas the registry's answer by subject.
	outcomes, schemas sync.Map
}

func (w *numberWriters) run(ctx context.Context, m *nodetest.Member) {
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		n := w.last.Add(1)
		route, body := "POST /v1/query", fmt.Sprintf(`{"sql": "INSERT INTO numbers VALUES (%d)"}`, n)
		if n%2 == 0 {
			route, body = "POST /v1/append", fmt.Sprintf(`{"records": [{"topic": "numbers", "value": {"n": %d}}]}`, n)
		}
		switch answer := askDirectly(nil, "http://"+m.HTTP, route, body); {
		case strings.HasPrefix(answer, "200 "):
			w.outcomes.Store(n, nodetest.Acknowledged)
			w.acknowledged.Add(1)
		case strings.Contains(answer, `"code"`) && !strings.Contains(answer, "08007") && !strings.Contains(answer, "57P01"):
			w.outcomes.Store(n, nodetest.Failed)
		}
		if subject := fmt.Sprint("s", n); n%20 == 0 {
			schema := fmt.Sprintf(`{"schema": "{\"type\": \"fixed\", \"name\": \"%s\", \"size\": 1}"}`, subject)
			var id int
			if _, err := fmt.Sscanf(askDirectly(nil, "http://"+m.HTTP, "POST /registry/subjects/"+subject+"/versions", schema), `200 {"id":%d`, &id); err == nil {
				w.schemas.Store(subject, id)
			}
		}
	}
}

// check compares a member's rows and schemas with the answers, and returns the number of rows.
func (w *numberWriters) check(t *testing.T, m *nodetest.Member) int {
	stored := map[int64]int{}
	for _, text := range strings.Fields(nodetest.Text(t, m.Connect(t), fixture.ReadsLatest+"; SELECT n FROM numbers")) {
		n, _ := strconv.ParseInt(text, 10, 64)
		stored[n]++
	}
	for n := range w.last.Load() + 1 {
		if outcome, _ := w.outcomes.Load(n); stored[n] > 1 || outcome == nodetest.Acknowledged && stored[n] == 0 || outcome == nodetest.Failed && stored[n] > 0 {
			t.Errorf("the %v has number %d, with outcome %v, %d times", m, n, outcome, stored[n])
		}
	}
	for subject, id := range w.schemas.Range {
		wantParts(t, fixture.MustAsk(t, m.HTTP, "GET", fmt.Sprint("/registry/schemas/ids/", id), ""), fmt.Sprintf(`\"%s\"`, subject))
	}
	return len(stored)
}

// Any minority is harmed in every way, while clients of every protocol work through all members. The majority keeps taking writes, no
// history has an anomaly, and all members become sound and equal without an operator. The seed decides the faults, not their timing.
func TestBadMinority(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("make conformance: it takes several minutes")
	}
	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters), func(t *testing.T) {
			t.Logf("to repeat: MIRACLEDB_CONFORMANCE=1 go test ./server/node/tests/cluster -run %s -seed %d -rounds %d", t.Name(), *faultSeed, *faultRounds)
			runBadMinority(t, nodetest.StartCluster(t, nodetest.ClusterOptions{Voters: voters, Variant: faultyMachine}))
		})
	}
}

func runBadMinority(t *testing.T, cluster *nodetest.Cluster) {
	nodetest.Exec(t, cluster.Connect(t), "CREATE TABLE registers (id int PRIMARY KEY, v bigint)", "INSERT INTO registers VALUES (0, -1), (1, -1), (2, -1)",
		"CREATE MATERIALIZED VIEW register_view AS SELECT id, max(v) v FROM registers GROUP BY id",
		fmt.Sprintf("CREATE TABLE j (v bigint) WITH (append_only, partitions = %d)", fixture.WorkloadPartitions),
		"CREATE TABLE numbers (n int) WITH (append_only, retention = '7 days')",
		"CREATE TABLE filler AS SELECT n, md5(n::text), now() AS at FROM generate_series(1, 1000) n",
		"CREATE MATERIALIZED VIEW recent AS SELECT * FROM filler WHERE at > now() - interval '1 day'")
	j, r, w := &fixture.Workload{T: t, Pause: 30 * time.Millisecond}, &registerClients{began: time.Now()}, &numberWriters{}
	brokers := &nodetest.Process{Kafka: strings.Join(cluster.Brokers(), ",")}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer stop()
	load.Go(func() { j.Produce(ctx, brokers) })
	load.Go(func() { j.Consume(ctx, brokers) })
	load.Go(func() {
		for ctx.Err() == nil {
			j.Transact(ctx, brokers, "t0")
		}
	})
	for _, m := range cluster.Members {
		load.Go(func() { r.run(ctx, m.LeaderDSN(), true) })
		load.Go(func() { r.run(ctx, m.DSN(), false) })
		load.Go(func() { w.run(ctx, m) })
	}
	awaitWrites := func() {
		bySQL, byHTTP := r.written.Load(), w.acknowledged.Load()
		nodetest.Until(t, "writes", func() bool { return r.written.Load() > bySQL+20 && w.acknowledged.Load() > byHTTP+20 })
	}
	feed := &numberFeed{relation: "numbers", seen: map[int]int{}}
	random := rand.New(rand.NewPCG(*faultSeed, uint64(len(cluster.Members))))
	awaitSound(t, cluster)
	feed.readUntil(t, cluster.Leader(t), int(w.acknowledged.Load())+5)
	for _, round := range random.Perm(*faultRounds) {
		j.UnderLoad()
		harmMinority(t, cluster, random, round, awaitWrites)
		awaitSound(t, cluster)
		feed.readUntil(t, fixture.Choose(random, cluster.Members...), int(w.acknowledged.Load()))
	}
	stop()
	load.Wait()

	j.Finish(brokers, 1)
	j.Check()
	if history := r.history(); porcupine.CheckOperationsTimeout(registerModel.ToModel(), history, 5*time.Minute) != porcupine.Ok {
		t.Errorf("the history of the registers is not linearizable %s", r.explain(history))
	}
	for _, m := range cluster.Members {
		feed.readUntil(t, m, w.check(t, m))
		nodetest.Expect(t, m.Connect(t), "SELECT count(*) FROM recent", "1000")
	}
	for n, times := range feed.seen {
		if times != 1 {
			t.Errorf("the subscriber got number %d %d times", n, times)
		}
	}
	t.Logf("acknowledged: %d by SQL, %d by HTTP; Kafka's writes by status: %v", r.written.Load(), w.acknowledged.Load(), j.Wrote())
}

// harmMinority harms the largest minority, calls meanwhile, and removes the causes. Each fault hits the leader in one round, and a follower in another.
func harmMinority(t *testing.T, cluster *nodetest.Cluster, random *rand.Rand, round int, meanwhile func()) {
	leader := cluster.Leader(t)
	members := cluster.Others(leader)
	random.Shuffle(len(members), func(a, b int) { members[a], members[b] = members[b], members[a] })
	if round/len(memberFaults)%2 == 0 {
		members = slices.Insert(members, 0, leader)
	}
	defer cluster.Heal()
	fault := memberFaults[round%len(memberFaults)]
	for _, m := range members[:len(cluster.Members)/2] {
		t.Logf("%s: %s on the %v, leader: %t", time.Now().Format(time.TimeOnly), fault.name, m, m == leader)
		fault.harm(victim{m, t, cluster, rand.New(rand.NewPCG(random.Uint64(), 0))})
		killed := !m.Running()
		defer func() {
			setMachine(t, m, "")
			if m.Signal(syscall.SIGCONT); killed {
				m.Start(t)
			}
		}()
		fault = fixture.Choose(random, memberFaults...)
	}
	time.Sleep(time.Duration(1000+random.IntN(3000)) * time.Millisecond)
	meanwhile()
}
