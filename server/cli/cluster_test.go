package cli

import (
	"bytes"
	"context"
	"crypto/x509/pkix"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/connectors/fault"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// programEnv makes the test binary the program itself.
const programEnv = "MIRACLEDB_CLITEST_PROGRAM"

// served is a process of `miracledb serve`.
type served struct {
	cmd               *exec.Cmd
	cluster, http, pg string
	output            bytes.Buffer // until done is closed it belongs to the process
	done              chan struct{}
}

// launch starts a member at a cluster address, or with "" at a new one.
func launch(t *testing.T, data, cluster string, flags ...string) *served {
	t.Helper()
	s := &served{cluster: cluster, http: testenv.FreeAddress(t), pg: testenv.FreeAddress(t), done: make(chan struct{})}
	if cluster == "" {
		s.cluster = testenv.FreeAddress(t)
	}
	s.cmd = exec.Command(os.Args[0], append([]string{"serve", "--data", data, "--cluster", s.cluster, "--http", s.http, "--pg", s.pg, "--kafka", "127.0.0.1:0"}, flags...)...)
	s.cmd.Env, s.cmd.Stdout, s.cmd.Stderr, s.cmd.WaitDelay = append(os.Environ(), programEnv+"=1"), &s.output, &s.output, time.Second
	if err := s.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(s.done)
		_ = s.cmd.Wait()
	}()
	t.Cleanup(func() {
		if s.end(syscall.SIGKILL); t.Failed() {
			t.Logf("%v has printed:\n%s", s.cmd.Args[1:], &s.output)
		}
	})
	return s
}

func (s *served) end(signal syscall.Signal) {
	_ = s.cmd.Process.Signal(signal)
	<-s.done
}

// refused waits until the process ends by itself, with an error that has all the texts.
func (s *served) refused(t *testing.T, texts ...string) {
	t.Helper()
	select {
	case <-s.done:
	case <-time.After(2 * time.Minute):
		t.Fatalf("%v is not refused", s.cmd.Args[1:])
	}
	_, last, _ := strings.Cut(s.output.String(), "miracledb: ")
	if s.cmd.ProcessState.ExitCode() != 1 || !containsAll(last, append(texts, "\nhint: ")) {
		t.Fatalf("%v; want an error with %q", s.cmd.ProcessState, texts)
	}
}

func containsAll(text string, parts []string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

func clusterArgs(address string, args ...any) []string {
	return append(strings.Fields("cluster "+fmt.Sprintln(args...)), "--server", "http://"+address)
}

// says runs a command, which must end with a status and print all the texts.
func says(t *testing.T, args []string, status int, texts ...string) {
	t.Helper()
	if code, out, told := call(t, args...); code != status || !containsAll(out+told, texts) {
		t.Fatalf("%v: exit status %d, want %d and %q:\n%s%s", args, code, status, texts, out, told)
	}
}

func awaitStatus(t *testing.T, address, what string, holds func(httpapi.ClusterStatus) bool) (s httpapi.ClusterStatus) {
	t.Helper()
	nodetest.Until(t, what, func() bool {
		code, out, _ := call(t, clusterArgs(address, "status --json")...)
		s = httpapi.ClusterStatus{}
		return code == 0 && json.Unmarshal([]byte(out), &s) == nil && holds(s)
	})
	return s
}

// healthy is the status of n voters that need no attention.
func healthy(n int) func(httpapi.ClusterStatus) bool {
	return func(s httpapi.ClusterStatus) bool {
		return s.Leader != 0 && len(s.Members) == n && len(s.Warnings) == 0 &&
			!slices.ContainsFunc(s.Members, func(m httpapi.ClusterMember) bool { return m.Role == raft.RoleLearner || m.Age == nil })
	}
}

func warns(texts ...string) func(httpapi.ClusterStatus) bool {
	return func(s httpapi.ClusterStatus) bool { return containsAll(fmt.Sprint(s.Warnings), texts) }
}

func page(t *testing.T, address, path string) string {
	t.Helper()
	resp, err := http.Get("http://" + address + path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, _ := io.ReadAll(resp.Body)
	return string(body)
}

func TestClusterCommands(t *testing.T) {
	c := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	byID := map[uint64]*nodetest.Member{}
	for _, m := range c.Members {
		byID[m.View().Self] = m
	}
	nodetest.Exec(t, c.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM t", "INSERT INTO t VALUES (1), (2)",
		"CREATE SEQUENCE s", "SELECT nextval('s')")
	s := awaitStatus(t, byID[2].HTTP, "three healthy members", healthy(3))
	if m := s.Members[2]; s.Leader != 1 || s.Self != 2 || m.ID != 3 || m.Role != "follower" || m.Addresses.PG != byID[3].PG || m.Position == "" {
		t.Fatalf("%+v", s)
	}
	says(t, clusterArgs(byID[3].HTTP, "status"), 0, "member 1 leads in term", "leader", byID[2].Kafka)
	says(t, clusterArgs(byID[3].HTTP, "check"), 0, "are equal on 3 members")

	// The asked member is the old leader, the new one, and neither.
	says(t, clusterArgs(byID[1].HTTP, "transfer", 2), 0, "member 2 leads")
	says(t, clusterArgs(byID[3].HTTP, "transfer", 3), 0, "member 3 leads")
	says(t, clusterArgs(byID[2].HTTP, "transfer", 1), 0, "member 1 leads")
	says(t, clusterArgs(byID[2].HTTP, "transfer", 1), 0, "member 1 leads")
	nodetest.Expect(t, c.Connect(t), "SELECT nextval('s')", "2")
	says(t, clusterArgs(byID[2].HTTP, "transfer", 9), 1, "no member 9")
	says(t, clusterArgs(byID[2].HTTP, "remove", 9), 1, "no member 9")
	if metrics := page(t, byID[2].HTTP, "/metrics"); !containsAll(metrics, []string{fmt.Sprintf("\nmiracledb_cluster_term %d\n", byID[2].View().Term), "\nmiracledb_cluster_leader 1\n",
		"\nmiracledb_cluster_elections_total ", `miracledb_cluster_members{role="follower"} 2`, `miracledb_cluster_member_up{member="3"} 1`, `miracledb_cluster_member_lag_seconds{member="1"} `}) {
		t.Fatal(metrics)
	}

	byID[3].Kill()
	awaitStatus(t, byID[1].HTTP, "a warning", warns("member 3 is not reachable", "miracledb cluster remove 3"))
	if health := page(t, byID[1].HTTP, "/v1/health"); !strings.Contains(health, "member 3 is not reachable") {
		t.Error(health)
	}
	says(t, clusterArgs(byID[1].HTTP, "check"), 1, "are equal on 2 members", "member 3 was not compared")
	says(t, clusterArgs(byID[1].HTTP, "transfer", 3), 1, "member 3 is not reachable")
	byID[3].Start(t)
	awaitStatus(t, byID[1].HTTP, "three healthy members", healthy(3))
	if out := must(t, clusterArgs(byID[1].HTTP, "transfer")...); strings.HasPrefix(out, "member 1 ") {
		t.Fatal(out)
	}

	leader := c.Leader(t)
	id := leader.View().Self
	says(t, clusterArgs(leader.HTTP, "remove", id), 0, fmt.Sprint("member ", id, " is removed"))
	if code := leader.Wait(t); code != 1 {
		t.Errorf("the removed member has ended with status %d", code)
	}
	leader.Retire()
	launch(t, leader.Data, leader.Cluster).refused(t, fmt.Sprint("member ", id, " was removed from the cluster"), "empty data directory")
	awaitStatus(t, byID[1].HTTP, "a warning", warns("two voters"))
	nodetest.Expect(t, c.Connect(t), "TABLE v", "2")
}

func TestClusterCommandsWithoutACluster(t *testing.T) {
	data, stop := server(t)
	for _, command := range []string{"status", "check", "transfer", "remove 1"} {
		says(t, strings.Fields("cluster "+command), 1, "not a member of a cluster", "--cluster")
	}
	for _, command := range []string{"remove", "remove 0", "remove db2", "transfer 1 2", "reset"} {
		says(t, strings.Fields("cluster "+command), 2)
	}
	says(t, []string{"cluster", "reset", "--data", data}, 1, "another miracledb is using")
	stop()
	says(t, []string{"cluster", "reset", "--data", data}, 1, "does not belong to a member")
	missing := filepath.Join(t.TempDir(), "missing")
	says(t, []string{"cluster", "reset", "--data", missing}, 1, "there is no log")
	if _, err := os.Stat(missing); err == nil {
		t.Error("reset has created a directory")
	}
}

func TestWrongDirectoriesAreRefused(t *testing.T) {
	c := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	leader, m := c.Members[0], c.Members[2]
	id := m.View().Self
	remove := fmt.Sprint("miracledb cluster remove ", id)
	m.Stop(t)
	stale := filepath.Join(t.TempDir(), "stale")
	if err := os.CopyFS(stale, os.DirFS(m.Data)); err != nil {
		t.Fatal(err)
	}
	m.Start(t)
	nodetest.Exec(t, c.Connect(t), "CREATE TABLE t AS SELECT 1 AS id")
	m.Await(t)
	must(t, clusterArgs(m.HTTP, "check")...)
	m.Retire()

	launch(t, stale, m.Cluster).refused(t, "less than it acknowledged", "older copy", remove)
	launch(t, t.TempDir(), m.Cluster, "--join", leader.Cluster).refused(t, "whose data this directory does not have", remove)
	founded := t.TempDir()
	founder := launch(t, founded, m.Cluster)
	if founder.refused(t, "has founded another cluster", remove); strings.Contains(founder.output.String(), "serving as leader") {
		t.Error("a wiped member has led before it was refused")
	}
	launch(t, founded, "", "--join", leader.Cluster).refused(t, "belongs to another cluster", "empty data directory")

	older, err := peers.Open(peers.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = older.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	self := log.Member{Addresses: log.Addresses{Cluster: testenv.FreeAddress(t)}, Version: "older", Level: c.Members[1].View().Members[0].Level - 1}
	if _, err := raft.Join(ctx, older, []string{c.Members[1].Cluster}, self, "nonce"); err == nil || !strings.Contains(err.Error(), "older than the cluster") {
		t.Errorf("an older program joins: %v", err)
	}

	// The hint leads to a whole cluster.
	must(t, clusterArgs(leader.HTTP, "remove", id)...)
	c.Add(t, false)
	if s := awaitStatus(t, leader.HTTP, "three healthy members", healthy(3)); s.Members[2].ID != 4 {
		t.Errorf("%+v", s)
	}
}

func TestClusterOverTLS(t *testing.T) {
	ours, theirs := testenv.NewAuthority(t), testenv.NewAuthority(t)
	flags := func(signer, trusted *testenv.Authority, name string, more ...string) []string {
		cert, key := signer.Issue(pkix.Name{CommonName: name})
		return append(more, "--cluster-tls-cert", cert, "--cluster-tls-key", key, "--cluster-tls-ca", trusted.File)
	}
	first := launch(t, t.TempDir(), "", flags(ours, ours, "first")...)
	awaitStatus(t, first.http, "the first member", healthy(1))
	launch(t, t.TempDir(), "", flags(theirs, ours, "stranger", "--join", first.cluster)...).refused(t, "refuses this node's certificate", "--cluster-tls-ca")
	launch(t, t.TempDir(), "", flags(ours, theirs, "doubter", "--join", first.cluster)...).refused(t, "its certificate is not valid here")
	launch(t, t.TempDir(), "", "--join", first.cluster).refused(t, "it requires TLS", "--cluster-tls-cert")

	second := launch(t, t.TempDir(), "", flags(ours, ours, "second", "--join", first.cluster, "--follow", "--history", "2h")...)
	s := awaitStatus(t, second.http, "one warning", func(s httpapi.ClusterStatus) bool {
		return len(s.Warnings) == 1 && warns("--history differs between members: on 1 it is 1h0m0s, on 2 it is 2h0m0s")(s)
	})
	if len(s.Members) != 2 || s.Members[1].Role != raft.RoleLearner || s.Members[1].Version != version() {
		t.Errorf("%+v", s)
	}
	says(t, clusterArgs(second.http, "check"), 0, "equal on 2 members")
	says(t, clusterArgs(second.http, "transfer", 2), 1, "--follow")
	says(t, clusterArgs(second.http, "remove", 1), 1, "the only voter")
}

func TestLostMajority(t *testing.T) {
	c := nodetest.StartCluster(t, nodetest.ClusterOptions{})
	nodetest.Exec(t, c.Connect(t), "CREATE TABLE t (id int PRIMARY KEY)", "INSERT INTO t VALUES (1), (2)")
	survivor := c.Members[1]
	must(t, clusterArgs(survivor.HTTP, "check")...)
	c.Members[0].Retire()
	c.Members[2].Retire()
	awaitStatus(t, survivor.HTTP, "a warning", warns("no leader", "miracledb cluster reset", "member 1 is not reachable"))
	says(t, clusterArgs(survivor.HTTP, "remove", 1), 1, "no leader", "miracledb cluster reset")

	survivor.Retire()
	says(t, []string{"cluster", "reset", "--data", survivor.Data}, 0, "warning: acknowledged writes after position", "without --join")
	reset := launch(t, survivor.Data, survivor.Cluster)
	awaitStatus(t, reset.http, "a new cluster", healthy(1))
	says(t, []string{"sql", "--pg", reset.pg, "SET miracledb.as_of = '1/9999'; TABLE t"}, 1, "not in this log's history")
	if answer := page(t, reset.http, "/v1/wait?position=1/9999"); !strings.Contains(answer, "not in this log's history") {
		t.Error(answer)
	}
	launch(t, c.Members[0].Data, c.Members[0].Cluster).refused(t, "the cluster was reset", "empty data directory")

	joined := launch(t, t.TempDir(), c.Members[0].Cluster, "--join", reset.cluster)
	awaitStatus(t, joined.http, "a second voter", warns("two voters"))
	must(t, "sql", "--pg", reset.pg, "INSERT INTO t VALUES (3)")
	says(t, clusterArgs(joined.http, "check"), 0, "equal on 2 members")
	nodetest.Until(t, "the new member to take queries", func() bool {
		code, _, _ := call(t, "sql", "--pg", joined.pg, "SELECT 1")
		return code == 0
	})
	if out := must(t, "sql", "--pg", joined.pg, "SELECT sum(id) * 111 FROM t"); !strings.Contains(out, "666") {
		t.Error(out)
	}
}

// A member whose role changes twice in quick succession refuses the requests that have waited for the role in between.
func TestTransferOutlastsAChangeOfRole(t *testing.T) {
	var requests, transfers atomic.Int32
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1)%2 == 1 {
			w.Header().Set("Retry-After", "1")
			fault.Write(w, log.Recovering(make(chan struct{})))
			return
		}
		if r.Method == http.MethodPost {
			transfers.Add(1)
		}
		_ = json.NewEncoder(w).Encode(httpapi.ClusterStatus{Leader: 1 + uint64(transfers.Load())})
	}))
	defer member.Close()
	says(t, clusterArgs(member.Listener.Addr().String(), "transfer", 2), 0, "member 2 leads")
}
