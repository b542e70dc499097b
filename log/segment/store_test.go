package segment

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log/record"
)

type written struct {
	bytes   []byte
	base    int64
	records int32
	maxTime int64
	place   Place
}

func fill(t testing.TB, s *Store, rng *rand.Rand, from int64, n int) []written {
	t.Helper()
	var out []written
	for i := range n {
		var b record.Builder
		w := written{base: from, maxTime: noTimestamp}
		for range 1 + rng.IntN(5) {
			ts := 1000 + rng.Int64N(1000) + from
			w.maxTime = max(w.maxTime, ts)
			b.Add(ts, nil, bytes.Repeat([]byte{byte(i)}, rng.IntN(3000)))
		}
		w.records = int32(b.Count())
		w.bytes, _ = b.Build()
		record.SetBaseOffset(w.bytes, from)
		var err error
		w.place, err = s.Append(Batch{Bytes: w.bytes, Base: from, Records: w.records, MaxTimestamp: w.maxTime, Sequence: uint64(from) * 10})
		if err != nil {
			t.Fatal(err)
		}
		from += int64(w.records)
		out = append(out, w)
	}
	return out
}

func check(t *testing.T, s *Store, all []written) {
	t.Helper()
	for _, w := range all {
		for off := w.base; off < w.base+int64(w.records); off++ {
			p, err := s.Read(off, 1, nil)
			if err != nil || !bytes.Equal(p, w.bytes) {
				t.Fatalf("offset %d: %v, %d bytes of %d", off, err, len(p), len(w.bytes))
			}
			seq, ok := s.Sequence(off)
			if !ok || seq > uint64(w.base)*10 || uint64(w.base)*10-seq >= SequenceStride {
				t.Fatalf("offset %d: sequence %d, %v", off, seq, ok)
			}
		}
		p, err := s.ReadPlace(w.base, w.place.Position, int64(len(w.bytes)))
		if err != nil || !bytes.Equal(p, w.bytes) {
			t.Fatalf("place of %d: %v", w.base, err)
		}
	}
	for ms := int64(900); ms < 2100+s.End(); ms += 37 {
		want := int64(-1)
	scan:
		for _, w := range all {
			b, _, _ := record.Parse(w.bytes)
			var it record.Iterator
			it.Reset(b)
			for it.Next() {
				if it.Record().Timestamp >= ms {
					want = it.Record().Offset
					break scan
				}
			}
		}
		got, _, ok, err := s.OffsetForTime(ms, 0)
		if err != nil || ok != (want >= 0) || ok && got != want {
			t.Fatalf("time %d: offset %d, %v, %v; want %d", ms, got, ok, err, want)
		}
	}
	s.Check(func(err error) { t.Error(err) }, func(record.Batch) {})
}

func TestStore(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	fs := vfs.NewMem()
	opts := Options{FS: fs, Dir: "p/0", SegmentSize: 200 * limit.KiB}
	s, err := Open(opts, State{})
	if err != nil {
		t.Fatal(err)
	}
	all := fill(t, s, rng, 0, 150)
	s.Flush()
	check(t, s, all)
	if err := s.Sync(); err != nil {
		t.Fatal(err)
	}
	synced, kept := s.State(), len(all)
	if len(synced.Segments) < 3 {
		t.Fatalf("%d segments", len(synced.Segments))
	}
	all = append(all, fill(t, s, rng, s.end, 50)...)
	s.Flush()
	check(t, s, all)
	s.Close()

	// Recovery: the state that was synced, then other batches than the first time.
	if s, err = Open(opts, synced); err != nil {
		t.Fatal(err)
	}
	check(t, s, all[:kept])
	all = append(all[:kept:kept], fill(t, s, rng, synced.End, 70)...)
	s.Flush()
	check(t, s, all)
	s.Sync()
	synced = s.State()
	s.Close()

	// A lost index is made again.
	names, _ := fs.List("p/0")
	for _, name := range names {
		if name[len(name)-6:] == ".index" {
			fs.Remove("p/0/" + name)
		}
	}
	if s, err = Open(opts, synced); err != nil {
		t.Fatal(err)
	}
	p, err := s.Read(all[100].base, 1, nil)
	if err != nil || !bytes.Equal(p, all[100].bytes) {
		t.Fatalf("after the index was lost: %v", err)
	}
	s.Close()
}

func TestReadLimit(t *testing.T) {
	s, _ := Open(Options{FS: vfs.NewMem(), Dir: "p"}, State{})
	all := fill(t, s, rand.New(rand.NewPCG(3, 3)), 0, 300)
	s.Flush()
	for _, limit := range []int{1, 5000, 100_000} {
		var got []byte
		next := int64(0)
		for next < s.End() {
			p, err := s.Read(next, limit, nil)
			if err != nil {
				t.Fatal(err)
			}
			if len(p) > limit && limit > 5000 {
				t.Fatalf("%d bytes over the limit %d", len(p), limit)
			}
			for rest := p; len(rest) > 0; {
				var b record.Batch
				if b, rest, err = record.Parse(rest); err != nil {
					t.Fatal(err)
				}
				next = b.LastOffset() + 1
			}
			got = append(got, p...)
		}
		var want []byte
		for _, w := range all {
			want = append(want, w.bytes...)
		}
		if !bytes.Equal(got, want) {
			t.Fatal("other bytes")
		}
	}
}

// A section of a file is what Read gives, from any offset and of any size; there is none of a file without a descriptor, of little, of
// batches that are better read, or of what is damaged.
func TestSection(t *testing.T) {
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(3, 4))
	s, err := Open(Options{FS: vfs.Default, Dir: dir, SegmentSize: 2 * limit.MiB}, State{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	all := fill(t, s, rng, 0, 4000)
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	memory, given := func(n int) []byte { return make([]byte, n) }, 0
	for range 300 {
		offset, size := rng.Int64N(s.End()), 1+rng.IntN(3<<20)
		want, err := s.Read(offset, size, nil)
		if err != nil {
			t.Fatal(err)
		}
		section, ok := s.Section(offset, size, memory)
		if !ok {
			if len(want) >= leastSection {
				t.Errorf("no section of %d bytes from %d on", len(want), offset)
			}
			continue
		}
		given++
		got := make([]byte, section.Size)
		if _, err := unix.Pread(int(section.File), got, section.At); err != nil {
			t.Fatal(err)
		}
		section.Close()
		last := int64(0)
		for b := range record.Batches(want) {
			last = b.LastOffset()
		}
		if !bytes.Equal(got, want) || section.End != last+1 {
			t.Errorf("from %d on %d bytes to offset %d, want %d to %d", offset, len(got), section.End, len(want), last+1)
		}
	}
	if given < 100 {
		t.Errorf("%d sections", given)
	}
	w := all[len(all)/2]
	f, _ := s.find(w.base)
	if err := f.release(); err != nil {
		t.Fatal(err)
	}
	flipped := []byte{w.bytes[70] ^ 1}
	if _, err := f.open.WriteAt(flipped, int64(w.place.Position)+70); err != nil {
		t.Fatal(err)
	}
	if _, ok := s.Section(w.base, 1<<20, memory); ok {
		t.Error("a section with a damaged batch")
	}
}

func TestDamage(t *testing.T) {
	fs := vfs.NewMem()
	opts := Options{FS: fs, Dir: "p"}
	s, _ := Open(opts, State{})
	all := fill(t, s, rand.New(rand.NewPCG(5, 5)), 0, 50)
	s.Flush()
	s.Sync()
	state := s.State()
	name := s.current().name()
	s.Close()
	f, _ := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	w := all[25]
	f.WriteAt([]byte{w.bytes[70] ^ 1}, int64(w.place.Position)+70)
	s, err := Open(opts, state)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Read(w.base, 1, nil); !errs.Is(err, errs.Corrupt) {
		t.Fatalf("read of a damaged batch: %v", err)
	}
	if _, err := s.ReadPlace(w.base, w.place.Position, int64(len(w.bytes))); !errs.Is(err, errs.Corrupt) {
		t.Fatalf("read of a damaged place: %v", err)
	}
	if _, err := s.Read(all[24].base, 1, nil); err != nil {
		t.Fatalf("the batch before: %v", err)
	}
	found := ""
	s.Check(func(err error) { found += err.Error() }, func(record.Batch) {})
	if want := fmt.Sprintf("bytes %d", w.place.Position); !bytes.Contains([]byte(found), []byte(want)) {
		t.Fatalf("found %q, want %q", found, want)
	}
	state.Segments[0].Size += 1 << 20
	if _, err := Open(opts, state); !errs.Is(err, errs.Corrupt) {
		t.Fatalf("short file: %v", err)
	}
}

func FuzzIndex(f *testing.F) {
	p := encodeIndexHeader(5)
	p = indexEntry{1, 2, 3, 4}.append(p)
	f.Add(p)
	f.Fuzz(func(t *testing.T, p []byte) {
		entries, err := decodeIndex(p, 5)
		if err == nil && len(entries) != (len(p)-indexHeaderSize)/indexEntrySize {
			t.Fatal("entries lost")
		}
	})
}

// Who has found a segment reads it to its end, though its file was closed at a checkpoint and has gone since.
func TestReaderOfRemoved(t *testing.T) {
	for name, remove := range map[string]func(s *Store) error{
		"retired": func(s *Store) error { return s.Retire(s.End(), math.MaxUint64).Remove() },
		"dropped": func(s *Store) error {
			gone, err := s.Drop()
			return errors.Join(err, gone.Remove())
		},
	} {
		s, err := Open(Options{FS: vfs.Default, Dir: filepath.Join(t.TempDir(), "p")}, State{})
		if err != nil {
			t.Fatal(err)
		}
		fill(t, s, rand.New(rand.NewPCG(1, 2)), 0, 10)
		if err := errors.Join(s.Flush(), s.Sync()); err != nil {
			t.Fatal(err)
		}
		f, size := s.find(0)
		if n := s.Open(); n != 0 {
			t.Errorf("%s: %d files are open", name, n)
		}
		if err := remove(s); err != nil {
			t.Fatal(err)
		}
		if p, err := f.read(&offsets{store: s, file: f, size: size}, 0, 1<<20, nil); err != nil || len(p) == 0 {
			t.Errorf("%s: %d bytes, %v", name, len(p), err)
		}
		if err := f.release(); err != nil || f.open != nil {
			t.Errorf("%s: still open, %v", name, err)
		}
	}
}

// An index that was damaged once is as good as it was after any number of starts.
func TestDamagedIndexIsMadeAgain(t *testing.T) {
	fs := vfs.NewMem()
	opts := Options{FS: fs, Dir: "p"}
	s, _ := Open(opts, State{})
	all := fill(t, s, rand.New(rand.NewPCG(5, 5)), 0, 200)
	s.Flush()
	s.Sync()
	state, name, want := s.State(), s.current().indexName(), len(s.current().entries)
	s.Close()
	index, _ := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	index.WriteAt([]byte{0xff}, indexHeaderSize+indexEntrySize+9)
	index.Close()
	for start := range 3 {
		s, err := Open(opts, state)
		if err != nil {
			t.Fatal(err)
		}
		last := all[len(all)-1]
		if p, err := s.Read(last.base, 1, nil); err != nil || !bytes.Equal(p, last.bytes) {
			t.Fatalf("start %d: %v", start, err)
		}
		if got := len(s.current().entries); got < want/2 {
			t.Fatalf("start %d: %d index entries, there were %d", start, got, want)
		}
		if start == 1 { // more of it
			all = append(all, fill(t, s, rand.New(rand.NewPCG(6, 6)), s.End(), 50)...)
			s.Flush()
		}
		if err := s.Sync(); err != nil {
			t.Fatal(err)
		}
		state = s.State()
		s.Close()
	}
}

// faultyDisk cannot write batches, and tells that once to each who has their file open, as Linux does.
type faultyDisk struct {
	vfs.FS
	fault error
	told  func() // who writes out of it, the first time
}

func (d *faultyDisk) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, opts...)
	return &faultyFile{f, d, !strings.HasSuffix(name, ".log")}, err
}

func (d *faultyDisk) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name, category, opts...)
	return &faultyFile{f, d, !strings.HasSuffix(name, ".log")}, err
}

type faultyFile struct {
	vfs.File
	disk  *faultyDisk
	knows bool
}

func (f *faultyFile) tell() error {
	if f.knows {
		return nil
	}
	f.knows = true
	return f.disk.fault
}

func (f *faultyFile) SyncTo(int64) (bool, error) {
	err := f.tell()
	if told := f.disk.told; err != nil && told != nil {
		f.disk.told = nil
		told()
	}
	return false, err
}

func (f *faultyFile) SyncData() error { return f.tell() }

// What the disk could not write is an error of the next Sync, also when that comes while WriteOut is told of it: the journal would be
// given up else.
func TestWriteOutHidesNoFault(t *testing.T) {
	disk := &faultyDisk{FS: vfs.NewMem()}
	s, err := Open(Options{FS: disk, Dir: "p"}, State{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	p := make([]byte, 3<<20)
	if _, err := s.Append(Batch{Bytes: p, Records: 1}); err != nil {
		t.Fatal(err)
	}
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	synced := errors.New("it was not synced")
	disk.fault, disk.told = syscall.EIO, func() { synced = s.Sync() }
	s.WriteOut()
	if !errors.Is(synced, syscall.EIO) {
		t.Fatalf("Sync: %v", synced)
	}
}
