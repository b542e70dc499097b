package upgrade_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const moduleRoot = "../../../.."

// previousRelease is the only one whose cluster upgrades one member at a time.
const previousRelease = "5c19dcb8bcea"

// buildRelease returns the program of a commit: the one that MIRACLEDB_RELEASED_COMMIT names, or else a build from the Git history.
func buildRelease(t *testing.T, commit string) string {
	if program := os.Getenv("MIRACLEDB_RELEASED_" + commit); program != "" {
		return program
	}
	if !testenv.Conformance() {
		t.Skip("make conformance: it compiles an earlier release")
	}
	source := t.TempDir()
	archive := filepath.Join(source, "source.tar")
	testenv.Need(t, "the Git history", exec.Command("git", "-C", moduleRoot, "archive", "--output", archive, commit).Run())
	fixture.MustSucceed(t, exec.Command("tar", "-C", source, "-xf", archive).Run())
	return testenv.Build(t, source, "./cmd/miracledb")
}

// member is a process of a real program. Its directory and addresses stay the same when the program changes.
type member struct {
	data, cluster, pg, kafka, http string
	join                           string
	flags                          []string
	process                        *exec.Cmd
}

func newMember(t *testing.T) *member {
	m := &member{data: filepath.Join(t.TempDir(), "data")}
	for _, address := range []*string{&m.cluster, &m.pg, &m.kafka, &m.http} {
		port, err := testenv.FreePort()
		fixture.MustSucceed(t, err)
		*address = fmt.Sprint("127.0.0.1:", port)
	}
	return m
}

func (m *member) start(t *testing.T, program string) {
	args := []string{"serve", "--data", m.data, "--memory", "1GiB", "--cluster", m.cluster, "--pg", m.pg, "--http", m.http}
	args = append(args, m.flags...)
	if m.kafka != "" {
		args = append(args, "--kafka", m.kafka)
	}
	if m.join != "" {
		args = append(args, "--join", m.join)
	}
	process := exec.Command(program, args...)
	process.Stderr, process.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	fixture.MustSucceed(t, process.Start())
	m.process = process
	t.Cleanup(func() {
		_ = process.Process.Kill() // it may have been stopped before
		_ = process.Wait()
	})
	nodetest.Until(t, "the member at "+m.cluster, func() bool {
		status, _ := fixture.Ask(m.http, "GET", "/readyz", "")
		return status == http.StatusOK
	})
}

func (m *member) stop(t *testing.T) {
	fixture.MustSucceed(t, m.process.Process.Signal(syscall.SIGTERM))
	fixture.MustSucceed(t, m.process.Wait())
}

// writer writes the ids 1, 2, 3 and so on, and repeats each id until it is acknowledged.
type writer struct {
	table        string
	write        func(ctx context.Context, id int64) error
	acknowledged atomic.Int64
}

func (w *writer) run(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		if w.write(ctx, w.acknowledged.Load()+1) == nil {
			w.acknowledged.Add(1)
		}
	}
}

// executeOnLeader runs a statement on a new connection to whichever member leads.
func executeOnLeader(ctx context.Context, members []*member, statement string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	hosts := []string{members[0].pg, members[1].pg, members[2].pg}
	c, err := pgx.Connect(ctx, "postgres://miracledb@"+strings.Join(hosts, ",")+"/miracledb?sslmode=disable&target_session_attrs=read-write")
	if err != nil {
		return err
	}
	defer func() { _ = c.Close(ctx) }()
	_, err = c.Exec(ctx, statement)
	return err
}

// A cluster of the released program takes the new program one member at a time, while SQL, HTTP and a Kafka producer write. Each member leads at
// each stage, and changes definitions that the members of the other release must follow.
func TestRollingUpgradeFromTheRelease(t *testing.T) {
	released, current := buildRelease(t, previousRelease), testenv.Build(t, moduleRoot, "./cmd/miracledb")
	members := []*member{newMember(t), newMember(t), newMember(t)}
	members[1].join, members[2].join = members[0].cluster, members[0].cluster
	for _, m := range members {
		m.start(t, released)
	}
	define := func(statement string) {
		t.Helper()
		fixture.MustSucceed(t, executeOnLeader(t.Context(), members, statement))
	}
	define(`CREATE TABLE inserted (id bigint PRIMARY KEY, n bigserial); CREATE TABLE produced (id bigint PRIMARY KEY);
		CREATE TABLE posted (id bigint PRIMARY KEY); CREATE MATERIALIZED VIEW counts AS SELECT count(*) FROM produced`)
	producer := fixture.NewKafkaClient(t, members[0].kafka, kgo.SeedBrokers(members[0].kafka, members[1].kafka, members[2].kafka), kgo.MetadataMinAge(100*time.Millisecond))
	writers := []*writer{
		{table: "inserted", write: func(ctx context.Context, id int64) error {
			return executeOnLeader(ctx, members, fmt.Sprintf("INSERT INTO inserted (id) VALUES (%d) ON CONFLICT DO NOTHING", id))
		}},
		{table: "posted", write: func(_ context.Context, id int64) error { // a follower forwards it
			body := fmt.Sprintf(`{"sql": "INSERT INTO posted VALUES (%d) ON CONFLICT DO NOTHING"}`, id)
			if status, answer := fixture.Ask(members[id%3].http, "POST", "/v1/query", body); status != http.StatusOK {
				return errors.New(answer)
			}
			return nil
		}},
		{table: "produced", write: func(ctx context.Context, id int64) error {
			return producer.ProduceSync(ctx, &kgo.Record{Topic: "produced", Value: fmt.Appendf(nil, `{"id": %d}`, id)}).FirstErr()
		}},
	}
	define(`CREATE TABLE events (k text, event text, id bigint) WITH (append_only, partitions = 4, key = 'k', event_id = 'event');
		CREATE TABLE timed (id bigint, ts timestamptz) WITH (append_only, partitions = 2, event_time = 'ts', watermark = '1 second');
		CREATE MATERIALIZED VIEW windows WITH (emit = 'on_window_close') AS SELECT window_start, count(*) FROM tumble(timed, ts, '1 second') GROUP BY 1`)
	writers = append(writers, &writer{table: "(SELECT id FROM events GROUP BY id HAVING count(*) = 5) whole", write: func(ctx context.Context, id int64) error {
		return executeOnLeader(ctx, members, fmt.Sprintf("INSERT INTO events (k, event, id) SELECT n %% 3, concat(%[1]d, '.', n), %[1]d FROM generate_series(1, 5) n", id))
	}}, &writer{table: "(SELECT DISTINCT id FROM timed) once", write: func(ctx context.Context, id int64) error {
		// The releases differ on a silent partition and on an event from the future, but all members must close the same windows.
		at := time.Now().Add(time.Duration(id%50/49) * 2 * time.Minute).Format(time.RFC3339Nano)
		return producer.ProduceSync(ctx, &kgo.Record{Topic: "timed", Key: []byte("k"), Value: fmt.Appendf(nil, `{"id": %d, "ts": %q}`, id, at)}).FirstErr()
	}})
	ctx, stopWriting := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	defer writing.Wait()
	defer stopWriting()
	for _, w := range writers {
		writing.Go(func() { w.run(ctx) })
	}
	for stage, upgraded := range members {
		upgraded.stop(t)
		upgraded.start(t, current)
		for leader := 1; leader <= len(members); leader++ {
			nodetest.Until(t, fmt.Sprint("the transfer to member ", leader), func() bool {
				return exec.Command(current, "cluster", "transfer", fmt.Sprint(leader), "--server", "http://"+members[leader-1].http).Run() == nil
			})
			awaitProgress(t, writers)
			define(fmt.Sprintf(`CREATE TABLE t%[1]d_%[2]d (id int PRIMARY KEY, v int); INSERT INTO t%[1]d_%[2]d VALUES (1, 1), (2, 2);
				CREATE UNIQUE INDEX ON t%[1]d_%[2]d (v) WHERE v > 0; TRUNCATE t%[1]d_%[2]d; INSERT INTO t%[1]d_%[2]d VALUES (2, 1)`, stage, leader))
		}
		if out, err := exec.Command(current, "cluster", "check", "--server", "http://"+upgraded.http).CombinedOutput(); err != nil {
			t.Fatalf("with %d upgraded members: %v\n%s", stage+1, err, out)
		}
	}
	stopWriting()
	writing.Wait()
	for _, m := range members {
		checkRows(t, m, writers)
	}
}

func awaitProgress(t *testing.T, writers []*writer) {
	for _, w := range writers {
		before := w.acknowledged.Load()
		nodetest.Until(t, "writes to "+w.table, func() bool { return w.acknowledged.Load() >= before+20 })
	}
}

// checkRows compares a member's rows with what was acknowledged.
func checkRows(t *testing.T, m *member, writers []*writer) {
	c, err := pgx.Connect(t.Context(), "postgres://miracledb@"+m.pg+"/miracledb?sslmode=disable")
	fixture.MustSucceed(t, err)
	defer func() { _ = c.Close(t.Context()) }()
	for _, w := range writers {
		acknowledged := fmt.Sprint(w.acknowledged.Load())
		nodetest.Eventually(t, c, "SELECT count(*) FROM "+w.table+" WHERE id <= "+acknowledged, acknowledged)
	}
	nodetest.Eventually(t, c, "SELECT (TABLE counts) = (SELECT count(*) FROM produced), count(*) = count(DISTINCT n) FROM inserted", "t|t")
	for stage := range 3 {
		for leader := 1; leader <= 3; leader++ {
			nodetest.Eventually(t, c, fmt.Sprintf("SELECT * FROM t%d_%d WHERE v > 0", stage, leader), "2|1")
		}
	}
}

func TestReleaseRefusesAnUpgradedDirectory(t *testing.T) {
	released, s := buildRelease(t, previousRelease), nodetest.Start(t)
	s.Stop(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	const free = "127.0.0.1:0"
	out, _ := exec.CommandContext(ctx, released, "serve", "--data", s.Data, "--pg", free, "--kafka", free, "--http", free).CombinedOutput()
	if !strings.Contains(string(out), "Start a newer miracledb") {
		t.Errorf("the release says: %s", out)
	}
}
