package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log/anomaly"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const (
	createWritten = "CREATE TABLE written (id int PRIMARY KEY, pad text); CREATE MATERIALIZED VIEW written_count AS SELECT count(*) FROM written"
	insertWritten = "INSERT INTO written VALUES ($1)"
)

// wantWritten stops the writers, and compares what they were told with the table and its view.
func wantWritten(t *testing.T, cluster *nodetest.Cluster, w *nodetest.Writers) {
	t.Helper()
	outcomes, c := w.Stop(), cluster.Connect(t)
	ids := strings.Fields(nodetest.Text(t, c, fixture.ReadsLatest+"; SELECT id FROM written WHERE id >= 0"))
	stored, counts := map[string]bool{}, map[nodetest.Outcome]int{}
	for _, id := range ids {
		stored[id] = true
	}
	for id, outcome := range outcomes {
		if counts[outcome]++; outcome != nodetest.Unknown && stored[strconv.Itoa(id)] != (outcome == nodetest.Acknowledged) {
			t.Errorf("row %d: acknowledged is %v, and stored is not", id, outcome == nodetest.Acknowledged)
		}
	}
	nodetest.Expect(t, c, "SELECT count = (SELECT count(*) FROM written) FROM written_count", "t")
	t.Logf("%d writes acknowledged, %d failed, %d unknown", counts[nodetest.Acknowledged], counts[nodetest.Failed], counts[nodetest.Unknown])
}

func TestLeaderElection(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, cluster.Connect(t), createWritten, "CREATE SEQUENCE s")
	w := cluster.StartWriters(t, 4, insertWritten)
	w.Await(t, 50)
	first := cluster.Leader(t)
	term := first.View().Term
	first.Kill()
	second := cluster.Leader(t)
	if now := second.View().Term; now <= term {
		t.Errorf("term %d follows term %d", now, term)
	}
	w.Await(t, 50)

	// The drivers pass a dead member and a follower.
	hosts := first.PG + "," + cluster.Others(second)[0].PG + "," + second.PG
	for name, command := range map[string]func(*testing.T, string) *exec.Cmd{"libpq": psqlOnLeader, "pgjdbc": jdbcOnLeader} {
		t.Run(name, func(t *testing.T) {
			if out, err := command(t, hosts).CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != "f" {
				t.Errorf("%s, %v", out, err)
			}
		})
	}

	// An orderly stop hands over, and sequences go on without a gap.
	first.Start(t)
	first.Await(t)
	c := cluster.Connect(t)
	drawn := nodetest.Text(t, c, "SELECT nextval('s')")
	cluster.Leader(t).Stop(t)
	wantTerminated(t, c)
	nodetest.Expect(t, cluster.Connect(t), "SELECT nextval('s') - "+drawn, "1")
	w.Await(t, 50)
	wantWritten(t, cluster, w)
}

const writeAndAsk = "INSERT INTO written SELECT least(min(id), 0) - 1 FROM written RETURNING pg_is_in_recovery()"

func psqlOnLeader(t *testing.T, hosts string) *exec.Cmd {
	bin, err := testenv.PostgresBin()
	testenv.Need(t, "psql", err)
	return exec.Command(filepath.Join(bin, "psql"), "-XqAt", "postgresql://miracledb@"+hosts+"/miracledb?target_session_attrs=read-write", "-c", writeAndAsk)
}

func jdbcOnLeader(t *testing.T, hosts string) *exec.Cmd {
	return exec.Command(testenv.Java(t), "-XX:TieredStopAtLevel=1", "-cp", testenv.Pgjdbc(t), "testdata/Query.java",
		"jdbc:postgresql://"+hosts+"/miracledb?user=miracledb&targetServerType=primary", writeAndAsk)
}

func TestLogReplication(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	leader := cluster.Leader(t)
	c, followers := leader.Connect(t), cluster.Others(leader)

	// latest is exact on a follower that is behind, for rows and for definitions.
	cluster.Slow(leader, followers[0], 100*time.Millisecond)
	reader := followers[0].Connect(t)
	nodetest.Exec(t, reader, fixture.ReadsLatest)
	for _, step := range [][3]string{{createWritten, "TABLE written_count", "0"}, {"INSERT INTO written VALUES (-1, 'a')", "SELECT pad FROM written WHERE id = -1", "a"},
		{"ALTER TABLE written ADD n int DEFAULT 7", "TABLE written", "-1|a|7"}, {"INSERT INTO written VALUES (-2)", "TABLE written_count", "2"}} {
		nodetest.Exec(t, c, step[0])
		nodetest.Expect(t, reader, step[1], step[2])
	}
	cluster.Heal()

	// A transaction on a follower cannot delay a rewrite, and must not see an empty table.
	nodetest.Exec(t, c, "CREATE TABLE retyped AS SELECT 1 AS n")
	nodetest.Expect(t, reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE retyped", "1")
	nodetest.Exec(t, c, "ALTER TABLE retyped ALTER n TYPE text")
	nodetest.Expect(t, followers[0].Connect(t), fixture.ReadsLatest+"; SELECT n || 'x' FROM retyped", "1x")
	nodetest.Refused(t, reader, "TABLE retyped", "40001")

	// A follower answers an HTTP write without a redirect.
	resp, err := http.Post("http://"+followers[1].HTTP+"/v1/query", "application/json", strings.NewReader(`{"sql": "INSERT INTO written VALUES (-3)"}`))
	if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK || resp.Request.URL.Host != followers[1].HTTP {
		t.Errorf("a write through a follower: %v, %v", resp, err)
	}

	// One follower is enough, and a member with --follow is none.
	replica := cluster.Add(t, true)
	replica.Await(t)
	followers[0].Kill()
	nodetest.Exec(t, c, "CREATE USER plain", "INSERT INTO written VALUES (-4)")
	nodetest.Expect(t, replica.Connect(t), fixture.ReadsLatest+"; TABLE written_count", "4")
	followers[1].Kill()
	if _, err := c.Exec(t.Context(), "INSERT INTO written VALUES (-5)"); nodetest.OutcomeOf(err) == nodetest.Acknowledged {
		t.Error("a commit without a majority is acknowledged")
	}

	// A member starts without a leader, and says so.
	leader.Restart(t)
	nodetest.Until(t, "the health of a member without a leader", func() bool {
		status, answer := fixture.Ask(leader.HTTP, "GET", "/v1/health", "")
		return status == http.StatusOK && strings.Contains(answer, "has no leader") && strings.Contains(answer, "has not caught up")
	})
	if _, err := pgx.Connect(t.Context(), leader.DSN()+"&user=plain"); fixture.StateOfError(err) != "57P03" {
		t.Errorf("a login without a leader: %v", err)
	}
	followers[0].Start(t)
	nodetest.Expect(t, cluster.Connect(t), "SELECT count(*) FROM written WHERE id > -5", "4")
}

var briefAge = nodetest.NewVariant("brief age", func(c *node.Config) { c.MaxAge = 5 * time.Second })

func TestTermAdvancement(t *testing.T) {
	t.Parallel()
	cluster := nodetest.StartCluster(t, nodetest.ClusterOptions{Variant: briefAge})
	old := cluster.Leader(t)
	open, committing, reading, term := old.Connect(t), old.Connect(t), old.Connect(t), old.View().Term
	nodetest.Exec(t, open, createWritten, "CREATE USER plain", "BEGIN; INSERT INTO written VALUES (1)")
	nodetest.Exec(t, reading, fixture.ReadsLatest)
	cluster.Isolate(old)
	var cutOff sync.WaitGroup
	for c, text := range map[*pgx.Conn]string{committing: "INSERT INTO written VALUES (2)", reading: "TABLE written"} {
		cutOff.Go(func() {
			if _, err := c.Exec(t.Context(), text); !slices.Contains([]string{"08007", "40001", "57P01"}, fixture.StateOfError(err)) {
				t.Errorf("%s on a leader that is cut off: %v", text, err)
			}
		})
	}
	next := cluster.Leader(t)
	nodetest.Exec(t, next.Connect(t), "INSERT INTO written VALUES (3)")
	cutOff.Wait()
	if v := old.View(); next == old || v.Leads || next.View().Term <= term {
		t.Fatalf("after term %d the old leader sees %+v, and the new one %+v", term, v, next.View())
	}
	nodetest.Until(t, "the old leader to refuse logins", func() bool {
		c, err := pgx.Connect(t.Context(), old.DSN()+"&user=plain")
		if err == nil {
			_ = c.Close(t.Context())
		}
		return fixture.StateOfError(err) == "57P03"
	})

	// The old leader wins again, because it alone has the newest commit.
	cluster.Heal()
	old.Await(t)
	next = cluster.Leader(t)
	third := slices.DeleteFunc(cluster.Others(next), func(m *nodetest.Member) bool { return m == old })[0]
	third.Kill()
	nodetest.Exec(t, cluster.Connect(t), "INSERT INTO written VALUES (4)")
	if next != old {
		next.Kill()
	}
	third.Start(t)
	if cluster.Leader(t) != old {
		t.Fatal("a member that lacks a commit leads")
	}
	if _, err := open.Exec(t.Context(), "COMMIT"); err == nil {
		t.Error("a transaction of an earlier term has committed")
	}
	nodetest.Expect(t, old.Connect(t), "SELECT id FROM written ORDER BY 1", "3\n4")
}

// Kafka and SQL clients go on through a leader that is cut off, one that is heard and does not hear, and a follower that is cut off.
func TestNetworkPartitionHeal(t *testing.T) {
	t.Parallel()
	cluster, j := nodetest.StartCluster(t, nodetest.ClusterOptions{}), &fixture.Workload{T: t}
	nodetest.Exec(t, cluster.Connect(t), createWritten)
	admin := j.Client(cluster.Leader(t).Process)
	if _, err := kadm.NewClient(admin).CreateTopic(t.Context(), fixture.WorkloadPartitions, 1, nil, "j"); err != nil {
		t.Fatal(err)
	}
	admin.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	const transactors = 2
	for i := range transactors {
		load.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
				j.Transact(ctx, cluster.Members[i].Process, fmt.Sprint("t", i))
			}
		})
	}
	load.Go(func() { j.Produce(ctx, cluster.Members[1].Process) })
	load.Go(func() { j.Consume(ctx, cluster.Members[2].Process) })
	w := cluster.StartWriters(t, 2, insertWritten)
	for _, partition := range []func(leader *nodetest.Member){
		cluster.Isolate,
		func(leader *nodetest.Member) {
			for _, m := range cluster.Others(leader) {
				cluster.Cut(m, leader)
			}
		},
		func(leader *nodetest.Member) {
			cluster.Isolate(cluster.Others(leader)[0])
			cluster.Slow(leader, cluster.Others(leader)[1], 10*time.Millisecond)
		},
	} {
		j.UnderLoad()
		partition(cluster.Leader(t))
		cluster.Leader(t)
		w.Await(t, 20)
		j.UnderLoad()
		cluster.Heal()
		for _, m := range cluster.Members {
			nodetest.Until(t, "the healed "+m.String(), func() bool { return m.View().Leader != 0 })
		}
	}
	cancel()
	load.Wait()
	wantWritten(t, cluster, w)
	j.Finish(cluster.Leader(t).Process, transactors)
	for _, a := range anomaly.Check(j.Mu.Ops) {
		if a.Kind != anomaly.G0 && a.Kind != anomaly.G1c { // which Kafka's transactions allow
			t.Error(a)
		}
	}
}
