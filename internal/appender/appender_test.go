package appender

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(t *testing.T, fs vfs.FS) (file vfs.File, name string) {
	t.Setenv("TMPDIR", "/var/tmp") // The usual directory may be in memory, where there is no direct I/O.
	name = filepath.Join(t.TempDir(), "file")
	must(t, fs.MkdirAll(filepath.Dir(name), 0o700))
	file, err := fs.Create(name, vfs.WriteCategory)
	must(t, err)
	t.Cleanup(func() { file.Close() })
	return file, name
}

// refusing is a file system that accepts O_DIRECT, and then refuses the writes, as one with larger blocks does.
type refusing struct{ vfs.FS }

func (r refusing) OpenReadWrite(name string, category vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	file, err := r.FS.OpenReadWrite(name, category)
	return refusingFile{file}, err
}

type refusingFile struct{ vfs.File }

func (refusingFile) WriteAt([]byte, int64) (int, error) { return 0, syscall.EINVAL }

// A file has the bytes that were written, however they are cut, whichever way they take, and after writes that have failed half done.
func TestAgainstModel(t *testing.T) {
	sizes := []int{1, 100, BlockSize, leastPaddedDirect, LeastDirect, bufferSize, 2 * bufferSize}
	content := make([]byte, 3*bufferSize)
	rand.NewChaCha8([32]byte{}).Read(content)
	for kind, base := range map[string]vfs.FS{"disk": vfs.Default, "refusing": refusing{vfs.Default}, "memory": vfs.NewMem()} {
		for seed, begin := range []func(vfs.FS, string) *Appender{New, NewPadded} {
			random, failing := rand.New(rand.NewPCG(uint64(seed), 1)), false
			fs := vfs.WithErrors(base, errorfs.InjectorFunc(func(op errorfs.Op) error {
				switch {
				case failing && op.Kind == errorfs.OpFileWriteAt && random.IntN(2) == 0:
					return syscall.ENOSPC
				case failing && op.Kind == errorfs.OpOpen:
					return syscall.EMFILE
				}
				return nil
			}))
			file, name := create(t, fs)
			a := begin(fs, name)
			var want []byte
			for step := range 60 {
				n := max(1, sizes[random.IntN(len(sizes))]+random.IntN(3)-1-random.IntN(2)*(len(want)%BlockSize))
				p := content[random.IntN(bufferSize-1):][:n]
				for failing = step%4 == 0; ; failing = false {
					w := a.Begin(file, int64(len(want)), random.IntN(4) == 0)
					w.Write([]byte{^p[0]})
					for piece := range slices.Chunk(p[1:], 1+random.IntN(n)) {
						w.Write(piece)
					}
					if err := w.FinishWith(p[:1]); !errors.Is(err, syscall.ENOSPC) {
						must(t, err)
						break
					}
				}
				failing, want = false, append(want, p...)
				if step%7 == 0 { // a restart
					a.Rest()
					a = begin(fs, name)
				}
				size := int64(len(want))
				if a.isPadded() {
					size = RoundUp(size)
				}
				stat, err := file.Stat()
				must(t, err)
				// A reader follows the writer, so that the page cache has old copies of the blocks that are written next.
				from := max(0, len(want)-n-BlockSize)
				got := make([]byte, int(size)-from)
				_, err = file.ReadAt(got, int64(from))
				if err != nil || stat.Size() != size || !bytes.Equal(got, slices.Concat(want[from:], make([]byte, int(size)-len(want)))) {
					t.Fatalf("%s, padded %v, step %d: the file of %d bytes differs from the %d that were written: %v", kind, a.isPadded(), step, stat.Size(), len(want), err)
				}
			}
			a.Rest()
			must(t, file.SyncData())
			dropPages(file, 0, RoundUp(int64(len(want))))
			if got, err := vfs.ReadFile(fs, name); err != nil || !bytes.HasPrefix(got, want) {
				t.Errorf("%s, padded %v: the disk has other bytes: %v", kind, a.isPadded(), err)
			}
		}
	}
}

func TestFinishedWriterRefuses(t *testing.T) {
	fs := vfs.NewMem()
	file, name := create(t, fs)
	w := New(fs, name).Begin(file, 0, false)
	must(t, w.Finish())
	if _, err := w.Write([]byte("late")); err == nil || w.Finish() == nil || w.FinishWith([]byte("l")) == nil {
		t.Error("a finished Writer is still in use")
	}
}

func TestDemand(t *testing.T) {
	var d Demand
	d.NoteWrite(1 << 40)
	if d.WantsCache() {
		t.Error("nobody has read yet")
	}
	d.NoteRead()
	if d.NoteWrite(cachedAfterRead - 1); !d.WantsCache() {
		t.Error("the reader is forgotten too early")
	}
	if d.NoteWrite(1); d.WantsCache() {
		t.Error("the reader is not forgotten")
	}
}
