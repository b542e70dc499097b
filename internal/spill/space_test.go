package spill

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// disk is a Space on a file system in memory. While full is set, no File or table of a Map can be written.
type disk struct {
	vfs.FS
	t     *testing.T
	space *Space
	full  atomic.Bool
	// size is that of the volume, which holds only the Space.
	size limit.Bytes
}

// newDisk checks at the test's end that all structures have returned their files and memory.
func newDisk(t *testing.T, o Options) *disk {
	d := &disk{t: t, size: limit.GiB}
	d.FS = vfs.WithErrors(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if d.full.Load() && (op.Kind == errorfs.OpFileWriteAt || op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst")) {
			return &fs.PathError{Op: "write", Path: op.Path, Err: syscall.ENOSPC}
		}
		return nil
	}))
	o.FS, o.Dir = d, "spill"
	var err error
	d.space, err = Open(o)
	must(t, err)
	t.Cleanup(func() {
		if files := d.files(); !t.Failed() && (len(files) > 0 || d.space.Bytes() != 0 || d.space.Memory() != 0) {
			t.Errorf("%q, %v on disk and %v of memory are left", files, d.space.Bytes(), d.space.Memory())
		}
	})
	return d
}

func (d *disk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: uint64(d.size), AvailBytes: uint64(d.size - d.space.Bytes())}, nil
}

func (d *disk) files() []string {
	paths, _ := vfs.Matching(d, "spill", "*")
	return paths
}

// waiting returns the Space of an owner who frees the disk when a write fails.
func (d *disk) waiting() *Space {
	return d.space.With(Terms{Retry: func(write func() error) error {
		for {
			if err := write(); !vfs.Scarce(err) {
				return err
			}
			d.full.Store(false)
		}
	}})
}

func (d *disk) flip(path string, offset int64) {
	f, err := d.OpenReadWrite(path, vfs.WriteCategory)
	must(d.t, err)
	b := []byte{0}
	_, err = f.ReadAt(b, offset)
	must(d.t, err)
	_, err = f.WriteAt([]byte{b[0] ^ 0x10}, offset)
	must(d.t, errors.Join(err, f.Close()))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantState(t *testing.T, err error, state string) {
	t.Helper()
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || string(e.State) != state || vfs.Scarce(err) != (state == "53100") || e.Kind == errs.Corrupt {
		t.Fatalf("got %v, want SQLSTATE %s", err, state)
	}
}

func TestOpenEmptiesTheDirectory(t *testing.T) {
	d := newDisk(t, Options{})
	must(t, d.MkdirAll("spill/map-1", 0o700))
	_, err := Open(Options{FS: d, Dir: "spill"})
	must(t, err)
}

// fill appends until the File is refused, and returns the error.
func fill(f *File, most limit.Bytes) (err error) {
	for block := make([]byte, 64<<10); err == nil && f.Size() < int64(most); {
		_, err = f.Append(block)
	}
	return err
}

func TestFullDiskPolicy(t *testing.T) {
	var d *disk
	reserve := limit.Bytes(0)
	d = newDisk(t, Options{Room: func() limit.Bytes { return d.size - d.space.Bytes() - reserve }})
	d.size = 20 * limit.MiB
	for _, c := range []struct {
		name          string
		space         *Space
		reserve, most limit.Bytes
		state         string
	}{
		{"half of the free space", d.space, 0, 10 * limit.MiB, "53100"},
		{"the reserve", d.space, 17 * limit.MiB, 3 * limit.MiB, "53100"},
		{"a user's limit", d.space.With(Terms{Limit: limit.MiB}), 0, limit.MiB, "53400"},
	} {
		reserve = c.reserve
		f := c.space.NewFile("f")
		wantState(t, fill(f, d.size), c.state)
		if got := d.space.Bytes(); got > c.most || got < c.most-128*limit.KiB {
			t.Errorf("%s: the file stopped at %v, want %v", c.name, got, c.most)
		}
		f.Close()
	}
	reserve = d.size + 1
	_, err := d.space.NewMap()
	wantState(t, err, "53100")
	f := d.waiting().NewFile("f") // The reserve is for the work that cannot fail.
	must(t, fill(f, limit.MiB))
	f.Close()
}

// A File equals a list of blocks under appends, replacements and truncations, though some writes fail.
func TestFileEqualsList(t *testing.T) {
	d, random := newDisk(t, Options{}), rand.New(rand.NewPCG(5, 0))
	f := d.space.NewFile("f")
	defer f.Close()
	var blocks []Block
	var model [][]byte
	var buffer []byte
	for step := range 3000 {
		data := bytes.Repeat([]byte{byte(step)}, random.IntN(40))
		d.full.Store(random.IntN(4) == 0)
		switch n := random.IntN(len(blocks) + 1); {
		case n < len(blocks) && step%50 == 0:
			f.Truncate(blocks[n].Offset)
			blocks, model = blocks[:n], model[:n]
		case n < len(blocks) && step%5 == 0 && blocks[n].End() <= f.Flushed():
			data = bytes.Repeat([]byte{byte(step)}, blocks[n].Size)
			if f.Replace(blocks[n], data) == nil {
				model[n] = data
			}
		case step%2 == 0:
			blocks, model = append(blocks, f.Add(data)), append(model, data)
		default:
			if b, err := f.Append(data); err == nil {
				blocks, model = append(blocks, b), append(model, data)
			}
		}
		r := Reader{File: f, End: f.Flushed(), Ahead: random.IntN(100)}
		for i := 0; i < len(blocks) && blocks[i].End() <= f.Flushed(); i++ {
			next, err := r.Next()
			must(t, err)
			buffer, err = f.Read(blocks[i], buffer)
			must(t, err)
			if !bytes.Equal(next, model[i]) || !bytes.Equal(buffer, model[i]) {
				t.Fatalf("step %d, block %d: read %x and %x, want %x", step, i, next, buffer, model[i])
			}
		}
		if _, err := r.Next(); err != io.EOF {
			t.Fatalf("step %d: %v after the last block", step, err)
		}
	}
}

func TestEveryDamagedByteIsReported(t *testing.T) {
	d := newDisk(t, Options{})
	f := d.space.NewFile("f")
	defer f.Close()
	first := f.Add([]byte("first"))
	f.Add(make([]byte, 40))
	must(t, f.Flush())
	for offset := range first.End() {
		d.flip(f.path, offset)
		_, err := f.Read(first, nil)
		wantState(t, err, "58030")
		_, err = (&Reader{File: f, End: f.Flushed()}).Next()
		wantState(t, err, "58030")
		d.flip(f.path, offset)
	}
	_, err := f.Read(Block{Offset: first.End() + HeaderBytes}, nil) // Zeros are no empty block.
	wantState(t, err, "58030")
}

// A Map that is several times its memory fails on a full disk, loses nothing by that, and is counted.
func TestMapOnAFullDisk(t *testing.T) {
	d, random := newDisk(t, Options{Memory: limit.MiB}), rand.NewChaCha8([32]byte{})
	m, err := d.space.NewMap()
	must(t, err)
	model, refusals := map[string][]byte{}, 0
	d.full.Store(true)
	for i := range 3000 {
		key, value := fmt.Append(nil, i%2500), make([]byte, 2000)
		_, _ = random.Read(value)
		for err := m.Put(key, value); err != nil; err = m.Put(key, value) {
			wantState(t, err, "53100")
			d.full.Store(false)
			refusals++
		}
		model[string(key)] = value
	}
	must(t, m.Commit())
	for i := range 3000 {
		key := fmt.Append(nil, i)
		got, found, err := m.Get(key)
		if want, known := model[string(key)]; err != nil || found != known || !bytes.Equal(got, want) {
			t.Fatalf("key %s is wrong: %v, %v", key, found, err)
		}
	}
	if refusals == 0 || d.space.Bytes() < 2*limit.MiB || d.space.Memory() != leastMapMemory {
		t.Errorf("%d refusals, %v on disk, %v of memory", refusals, d.space.Bytes(), d.space.Memory())
	}
	must(t, m.Close())
}
