package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMemoryFlag(t *testing.T) {
	for _, size := range []string{"much", "1MB", "-1GB"} {
		if code, _, fault := call(t, "serve", "--data", t.TempDir(), "--memory", size); code == 0 || !strings.Contains(fault, "--memory") {
			t.Errorf("--memory %s: exit status %d: %s", size, code, fault)
		}
	}
}

// residentMB is the resident memory of a process and its children.
func residentMB(pid string) (mb int) {
	statm, _ := os.ReadFile("/proc/" + pid + "/statm")
	if f := strings.Fields(string(statm)); len(f) > 1 {
		pages, _ := strconv.Atoi(f[1])
		mb = pages * os.Getpagesize() / 1e6
	}
	lists, _ := filepath.Glob("/proc/" + pid + "/task/*/children")
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		for child := range strings.FieldsSeq(string(children)) {
			mb += residentMB(child)
		}
	}
	return mb
}

// serveProcess runs the program, and returns its process id and a function that opens a connection.
func serveProcess(t *testing.T, flags ...string) (pid string, connect func() *pgx.Conn) {
	port, err := testenv.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	pg := fmt.Sprint("127.0.0.1:", port)
	cmd := exec.Command(testenv.Build(t, "../..", "./cmd/miracledb"),
		append([]string{"serve", "--data", t.TempDir(), "--pg", pg, "--kafka", "127.0.0.1:0", "--http", "127.0.0.1:0"}, flags...)...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return strconv.Itoa(cmd.Process.Pid), func() *pgx.Conn {
		for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
			c, err := pgx.Connect(t.Context(), "postgres://miracledb@"+pg+"/miracledb?sslmode=disable")
			if err == nil {
				return c
			}
			if time.Since(began) > time.Minute {
				t.Fatal(err)
			}
		}
	}
}

// Eight sorts of 200 MB each, two of them forced into the row executor, run beside a view that outgrows its memory.
func TestSortsAndViewWithinBudget(t *testing.T) {
	if !testenv.Conformance() {
		t.Skip("takes a minute: set MIRACLEDB_CONFORMANCE=1")
	}
	const rows = 200_000
	pid, connect := serveProcess(t, "--memory", "1GB")
	c, writer := connect(), connect()
	nodetest.Exec(t, c, "CREATE TABLE t (id int PRIMARY KEY, s text)", fmt.Sprintf("INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, %d) i", rows),
		"CREATE TABLE events (id int) WITH (append_only)",
		"CREATE MATERIALIZED VIEW growing AS SELECT count(*) FROM (SELECT DISTINCT id || repeat('x', 450) FROM events) d")
	var work sync.WaitGroup
	for i := range 8 {
		sorter := connect()
		query := fmt.Sprintf("SELECT length(wide) FROM (SELECT %s AS wide FROM t ORDER BY 1 OFFSET %d) sorted", "s"+strings.Repeat(" || s", 31), rows-1)
		nodetest.Exec(t, sorter, "SET miracledb.route = "+[]string{"analytic", "row"}[i/6])
		work.Go(func() {
			if got, err := nodetest.TextErr(t.Context(), sorter, query); got != "1024" {
				t.Errorf("sort %d: %q, %v", i, got, err)
			}
		})
	}
	work.Go(func() {
		for from := 0; from < 1_000_000; from += 20_000 {
			if _, err := writer.Exec(t.Context(), fmt.Sprintf("INSERT INTO events SELECT generate_series(%d, %[1]d + 19999); REFRESH MATERIALIZED VIEW growing", from)); err != nil {
				t.Error(err)
			}
		}
	})
	done, peak := make(chan struct{}), 0
	go func() { work.Wait(); close(done) }()
	for running := true; running; {
		select {
		case <-done:
			running = false
		case <-time.After(100 * time.Millisecond):
		}
		peak = max(peak, residentMB(pid))
		nodetest.Expect(t, c, "SELECT id FROM t WHERE id = 7", "7")
	}
	nodetest.Eventually(t, c, "SELECT state, state_disk_bytes > 0, error FROM miracledb_views", "live|t|")
	nodetest.Expect(t, writer, "TABLE growing", "1000000")
	if t.Logf("the server and its engine had at most %d MB resident", peak); peak >= 1300 {
		t.Error("that is over 1.3 GB")
	}
}
