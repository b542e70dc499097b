package tidy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/testenv/seeded"
)

// shell is one bash that runs script after script, so variables, functions and background jobs last.
type shell struct {
	script   string // the file with the present script; its output goes beside it
	input    io.Writer
	statuses *bufio.Scanner
	kill     func() // ends the shell and all that it has started
}

// newShellReader is for a page that starts its own servers. Their addresses 127.0.10.N and their ports become the test's own.
func newShellReader(t *testing.T, bin string) *reader {
	t.Helper()
	r := emptyReader(t, bin)
	names := []string{"127.0.10.", seeded.Subnet()}
	for _, port := range []string{":5432", ":7400", ":8080", ":9092"} {
		free, err := testenv.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, port, ":"+strconv.Itoa(free))
	}
	r.says = strings.NewReplacer(names...)

	// When the test's process ends, so does the input, and the trap ends the servers.
	cmd := exec.Command("bash", "-c", `trap 'kill -9 0' EXIT; while read -r _script; do . "$_script" >"$_script.out" 2>&1 </dev/null; echo $?; set +e; done`)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = r.dir, r.env, &syscall.SysProcAttr{Setpgid: true}
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	statuses, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r.shell = &shell{filepath.Join(t.TempDir(), "script"), input, bufio.NewScanner(statuses), func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }}
	t.Cleanup(func() {
		r.shell.kill()
		_ = cmd.Wait() // it was killed
		logs, _ := filepath.Glob(filepath.Join(r.dir, "*.log"))
		for _, name := range logs {
			if text, _ := os.ReadFile(name); t.Failed() {
				t.Logf("%s:\n%s", filepath.Base(name), text)
			}
		}
	})
	return r
}

func (s *shell) output(ctx context.Context, script string) ([]byte, error) {
	defer context.AfterFunc(ctx, s.kill)()
	if err := os.WriteFile(s.script, []byte(script), 0o600); err != nil {
		return nil, err
	}
	if _, err := fmt.Fprintln(s.input, s.script); err != nil {
		return nil, err
	}
	answered := s.statuses.Scan()
	out, err := os.ReadFile(s.script + ".out")
	if !answered {
		return out, errors.Join(errors.New("the shell has ended"), ctx.Err())
	}
	if status := s.statuses.Text(); status != "0" {
		return out, errors.New("exit status " + status)
	}
	return out, err
}
