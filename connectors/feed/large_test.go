package feed

import (
	"bytes"
	"errors"
	"strconv"
	"testing"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
)

// openShare returns a share that must be empty when the test ends.
func openShare(t *testing.T, size limit.Bytes) *share {
	space, err := spill.Open(spill.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	s := newShare(size, space)
	t.Cleanup(func() {
		if l := &s.large; l.bytes != 0 || l.exempt != 0 || len(l.texts)+len(s.files.mu.byHash) != 0 || s.used.Load() != 0 || space.Bytes() != 0 {
			t.Errorf("the share still counts %d bytes, %d exempt and %v on disk", l.bytes, l.exempt, space.Bytes())
		}
	})
	return s
}

func encode(t *testing.T, batches []*Batch) []byte {
	var out bytes.Buffer
	for _, b := range batches {
		if err := b.Write(&out, sized); err != nil {
			t.Fatal(err)
		}
	}
	return out.Bytes()
}

// stallRows admits rows of one letter until the test ends, and checks what their subscriber is sent.
func stallRows(t *testing.T, s *share, id int, letter byte, rows, size int) error {
	create := func() []*Batch {
		b := NewBatch()
		for i := range rows {
			b.Add(&Frame{Type: "change", ID: strconv.Itoa(id), Token: strconv.Itoa(i),
				Before: bytes.Repeat([]byte{letter}, size/2), After: bytes.Repeat([]byte{^letter}, size/2)})
		}
		return []*Batch{b, NewBatch(&Frame{Type: "commit"})}
	}
	batches, release, err := s.admit(create(), nil)
	if err != nil {
		return err
	}
	t.Cleanup(release)
	if !bytes.Equal(encode(t, batches), encode(t, create())) {
		t.Errorf("subscriber %d is sent other bytes", id)
	}
	return nil
}

func TestBatchesBeyondTheShareAreSentFromFiles(t *testing.T) {
	for _, test := range []struct{ rows, size int }{{1, 1 << 20}, {1, 128 << 10}, {3, 100_001}, {1000, 200}, {10, 40_000}} {
		s := openShare(t, limit.MiB)
		for i := range 40 {
			if err := stallRows(t, s, i, byte(i), test.rows, test.size); err != nil {
				t.Fatal(err)
			}
		}
		if used := s.used.Load(); used > 4<<20 {
			t.Errorf("%v: the sends hold %d bytes", test, used)
		}
	}
}

func TestSubscribersOfARowShareItsFile(t *testing.T) {
	s := openShare(t, limit.MiB)
	for i := range 10 {
		if err := stallRows(t, s, i, byte(min(i, 1)), 1, 1<<20); err != nil {
			t.Fatal(err)
		}
	}
	if size := s.files.space.Bytes(); size/limit.MiB != 1 {
		t.Errorf("the files have %v, want one row", size)
	}
}

func TestTheFilesOfSubscribersAreBounded(t *testing.T) {
	s := openShare(t, 4*limit.MiB/diskFactor)
	var err error
	for i := range 6 {
		err = stallRows(t, s, i, byte(i), 1, 1<<20)
	}
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.State != codes.OutOfMemory {
		t.Errorf("got %v, want 53200", err)
	}
}
