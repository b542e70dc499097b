package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// withoutLinks answers as Linux does for FAT.
type withoutLinks struct{ FS }

func (withoutLinks) Link(old, name string) error {
	return &os.LinkError{Op: "link", Old: old, New: name, Err: syscall.EPERM}
}

func (fs withoutLinks) Unwrap() FS { return fs.FS }

func TestAFileSystemWithoutHardLinks(t *testing.T) {
	fs, dir := osFS{withoutLinks{Default}}, t.TempDir()
	first, second, final := filepath.Join(dir, "first"), filepath.Join(dir, "second"), filepath.Join(dir, "final")
	if err := errors.Join(Replace(fs, first, []byte("1")), Replace(fs, second, []byte("2"))); err != nil {
		t.Fatal(err)
	}
	if err := LinkInto(fs, filepath.Join(dir, "copies"), first); err != nil {
		t.Error(err)
	}
	if err := RenameNew(fs, first, final); err != nil {
		t.Error(err)
	}
	if err := RenameNew(fs, second, final); !errors.Is(err, os.ErrExist) {
		t.Errorf("renaming to an existing name returns %v", err)
	}
	for name, want := range map[string]string{"copies/first": "1", "final": "1", "second": "2", "first": ""} {
		if got, _ := ReadFile(fs, filepath.Join(dir, name)); string(got) != want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

// unlockable opens files whose descriptors flock refuses.
type unlockable struct{ FS }

type unlockableFile struct{ File }

func (unlockableFile) Fd() uintptr { return 1 << 30 }

func (fs unlockable) OpenReadWrite(name string, c DiskWriteCategory, o ...OpenOption) (File, error) {
	f, err := fs.FS.OpenReadWrite(name, c, o...)
	return unlockableFile{f}, err
}

func TestOnlyAHeldLockIsErrLocked(t *testing.T) {
	name := filepath.Join(t.TempDir(), "LOCK")
	if _, err := Flock(unlockable{Default}, name); !errors.Is(err, syscall.EBADF) {
		t.Errorf("a failed flock returns %v", err)
	}
	held, err := Flock(Default, name)
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	if _, err := Flock(Default, name); !errors.Is(err, ErrLocked) {
		t.Errorf("a held lock returns %v", err)
	}
}
