package testenv

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
)

// built has the programs that this process has built. Even the check that a program is up to date takes seconds.
var built sync.Map

// Build builds a main package ("./cmd/x") of the module in root and gives the program. Tests of several packages that build
// the same one wait for each other, so that it is linked once.
func Build(t testing.TB, root, pkg string) string {
	t.Helper()
	skipIfShort(t, "the program "+pkg)
	root, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	cache, err := CacheDir()
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256([]byte(root)) // another work tree has other programs
	dir := filepath.Join(cache, "build-"+hex.EncodeToString(sum[:6]))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, ".lock"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = lock.Close() }()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	bin := filepath.Join(dir, filepath.Base(pkg))
	if _, ok := built.Load(bin); ok {
		return bin
	}
	linked, next := bin+".linked", bin+".next"
	cmd := exec.Command("go", "build", "-o", linked, pkg) // leaves a file that is up to date alone
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go build %s: %v\n%s", pkg, err, tail(out, 4000))
	}
	// Other tests may be starting the program, so it is replaced at once and never written in place.
	_ = os.Remove(next) // a rename between two names of one file leaves both
	if err := errors.Join(os.Link(linked, next), os.Rename(next, bin)); err != nil {
		t.Fatal(err)
	}
	built.Store(bin, true)
	return bin
}
