package cli

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

// demoRun is a process of `miracledb demo --cluster`.
type demoRun struct {
	cmd  *exec.Cmd
	out  output
	read int // how much of out was looked at
	done chan struct{}
}

func startDemo(t *testing.T, data string) *demoRun {
	t.Helper()
	const free = "127.0.0.1:0"
	d := &demoRun{cmd: exec.Command(os.Args[0], "demo", "--cluster", "--data", data, "--kafka", free, "--pg", free, "--http", free, "--history", "2h"), done: make(chan struct{})}
	d.cmd.Env, d.cmd.Stdout, d.cmd.Stderr, d.cmd.WaitDelay = append(os.Environ(), programEnv+"=1"), &d.out, &d.out, time.Second
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(d.done)
		_ = d.cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = d.cmd.Process.Kill()
		if <-d.done; t.Failed() {
			t.Logf("the demo has printed:\n%s", d.out.String())
		}
	})
	return d
}

// prints waits until the output after the last match matches, and returns the pattern's groups.
func (d *demoRun) prints(t *testing.T, pattern string) (groups []string) {
	t.Helper()
	re := regexp.MustCompile(pattern)
	nodetest.Until(t, pattern, func() bool {
		select {
		case <-d.done:
			t.Fatal("the demo has ended")
		default:
		}
		rest := d.out.String()[d.read:]
		if groups = re.FindStringSubmatch(rest); groups != nil {
			d.read += re.FindStringIndex(rest)[1]
		}
		return groups != nil
	})
	return groups[1:]
}

// serving lists the processes that have a directory in their command line.
func serving(dir string) (lines []string) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, name := range files {
		if line, _ := os.ReadFile(name); strings.Contains(string(line), dir) {
			lines = append(lines, strings.ReplaceAll(string(line), "\x00", " "))
		}
	}
	return lines
}

func TestDemoCluster(t *testing.T) {
	const leads, total = `(node \d) leads\. .* kill -9 (\d+)\n`, `  all +(\d+) `
	number := func(text string) int {
		n, _ := strconv.Atoi(text)
		return n
	}
	data := filepath.Join(t.TempDir(), "data")
	d := startDemo(t, data)
	third := d.prints(t, `^http://(\S+)/cluster `)[0]
	url := d.prints(t, `psql '(\S+)'`)[0]
	first := d.prints(t, leads)
	d.prints(t, total)
	if nodes := serving(filepath.Join(data, "node")); strings.Count(fmt.Sprint(nodes), "--history=2h") != 3 {
		t.Errorf("want three nodes with the demo's flag: %q", nodes)
	}
	if err := syscall.Kill(number(first[1]), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if second := d.prints(t, leads); second[0] == first[0] {
		t.Errorf("%s still leads", first[0])
	}
	after := number(d.prints(t, total)[0])
	nodetest.Until(t, "more flights", func() bool {
		out, _ := exec.Command("psql", url, "-XAtc", "SELECT sum(flights) FROM delay_by_origin").Output()
		return number(strings.TrimSpace(string(out))) > after+500
	})
	d.prints(t, first[0]+" runs again")
	awaitStatus(t, third, "three healthy members", healthy(3))
	says(t, clusterArgs(third, "check"), 0, "equal on 3 members")

	err := d.cmd.Process.Signal(syscall.SIGINT)
	if <-d.done; err != nil || !d.cmd.ProcessState.Success() || !strings.Contains(d.out.String(), "kept in "+data) || serving(data) != nil {
		t.Fatalf("%v, %v; left behind: %q", err, d.cmd.ProcessState, serving(data))
	}

	// It continues on what it has kept, and its nodes do not outlive a kill.
	d = startDemo(t, data)
	if kept := number(d.prints(t, total)[0]); kept <= after {
		t.Errorf("%d flights are left of more than %d", kept, after)
	}
	_ = d.cmd.Process.Kill()
	nodetest.Until(t, "the end of the nodes", func() bool { return serving(data) == nil })
}

func TestDemoClusterRefusals(t *testing.T) {
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = taken.Close() }()
	demo := func(flags string) []string {
		return strings.Fields("demo --cluster --kafka 127.0.0.1:0 --pg 127.0.0.1:0 --http 127.0.0.1:0 " + flags)
	}
	says(t, demo("--follow"), 2, "cannot be used with --follow")
	says(t, demo("--history soon"), 2, "--history")
	says(t, demo("--pg 5432"), 2, "not HOST:PORT")
	says(t, demo("--pg "+taken.Addr().String()), 1, "no free ports from "+taken.Addr().String())
	says(t, demo("--tls-cert missing.pem --tls-key missing.key"), 1, "node 1 has ended", "missing.pem")
	if left, err := os.ReadDir(temporary); len(left) > 0 || err != nil {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
