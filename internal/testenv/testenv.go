package testenv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/ports"
)

// short reports whether tests run with -short, as `make check` runs them. Such a run installs and starts no outside program.
func short() bool { return testing.Testing() && testing.Short() }

// skipIfShort skips a test that needs something from outside the test binary.
func skipIfShort(t testing.TB, what string) {
	t.Helper()
	if short() {
		t.Skipf("make test: this test needs %s", what)
	}
}

// Need stops the test when err is not nil: what could not be had. Locally it skips, where CI=true it fails. With -short it always skips.
func Need(t testing.TB, what string, err error) {
	t.Helper()
	skipIfShort(t, what)
	if err == nil {
		return
	}
	if os.Getenv("CI") == "true" {
		t.Fatalf("this test needs %s: %v", what, err)
	}
	t.Skipf("this test needs %s: %v", what, err)
}

// CacheDir is the directory that installed components live in.
func CacheDir() (string, error) {
	if dir := os.Getenv("MIRACLEDB_TEST_CACHE"); dir != "" {
		return dir, os.MkdirAll(dir, 0o755)
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	dir = filepath.Join(dir, "miracledb-test")
	return dir, os.MkdirAll(dir, 0o755)
}

// FreePort returns a TCP port of the loopback interface that stays free for the caller.
func FreePort() (int, error) { return ports.Reserve() }

// FreeAddress returns the loopback address with such a port.
func FreeAddress(t testing.TB) string {
	t.Helper()
	address, err := ports.Address()
	if err != nil {
		t.Fatal(err)
	}
	return address
}

// component returns the directory of an installed component, installing it when it is absent. Installations of several
// processes are serialised by a lock file, and a directory is complete when its ".done" file exists.
func component(name string, install func(ctx context.Context, dir string) error) (string, error) {
	cache, err := CacheDir()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(cache, name)
	done := filepath.Join(dir, ".done")
	if _, err := os.Stat(done); err == nil {
		return dir, nil
	}
	if short() {
		return "", fmt.Errorf("%s is not installed in %s and -short forbids installing (go run ./internal/testenv/install)", name, cache)
	}
	lock, err := os.OpenFile(filepath.Join(cache, name+".lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	if _, err := os.Stat(done); err == nil {
		return dir, nil
	}
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 8*time.Minute)
	defer cancel()
	if err := install(ctx, dir); err != nil {
		return "", fmt.Errorf("installing %s: %w", name, err)
	}
	return dir, os.WriteFile(done, nil, 0o644)
}

// run executes a program and gives the end of its output with the error.
func run(ctx context.Context, dir, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), strings.Join(args, " "), err, tail(out, 2000))
	}
	return nil
}

func tail(b []byte, n int) []byte {
	if len(b) > n {
		return b[len(b)-n:]
	}
	return b
}

var errAbsent = errors.New("absent")

// look finds a program, with the package to install when it is absent.
func look(program, pkg string) (string, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return "", fmt.Errorf("%s %w: install %s", program, errAbsent, pkg)
	}
	return path, nil
}
