package segment

import (
	"math"
	"sort"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/record"
)

// offsets is a cursor over consecutive batches of a file that checks their base offsets, which their CRCs do not cover. The caller parses
// each batch with batchAt, and then moves on with pass.
type offsets struct {
	store *Store
	file  *file
	size  int64 // the bytes of the file that may be read
	// next is the least offset that the next batch may have.
	next int64
}

// batchAt decodes the header that begins p, which was read at the byte position at, and returns it with the batch's length. A gap in the
// offsets before the batch may come from compaction or from damage, so the batch must then end before its successor begins.
func (o *offsets) batchAt(p []byte, at int64) (record.Batch, int64, error) {
	b, n, err := o.file.batchAt(p, at, o.size)
	if err != nil || b.BaseOffset == o.next {
		return b, n, err
	}
	end, err := o.baseAt(p[min(n, int64(len(p))):], at+n)
	if err == nil && (b.BaseOffset < o.next || b.LastOffset() >= end) {
		err = o.file.damage(at, at+offsetEnd, errs.New(errs.Corrupt, "offset %d is not between %d and %d", b.BaseOffset, o.next, end-1))
	}
	return b, n, err
}

// pass moves on to the offset after b.
func (o *offsets) pass(b record.Batch) { o.next = b.LastOffset() + 1 }

// baseAt returns the base offset of the batch at a position. p may already hold its header. At the file's end it returns an offset above
// all those of the file.
func (o *offsets) baseAt(p []byte, at int64) (_ int64, err error) {
	if at >= o.size {
		return o.store.endOf(o.file), nil
	}
	if len(p) < record.HeaderSize {
		if p, err = o.file.readAt(nil, at, record.HeaderSize); err != nil {
			return 0, err
		}
	}
	b, _, err := o.file.batchAt(p, at, o.size)
	return b.BaseOffset, err
}

// endOf returns an offset above all those of a file.
func (s *Store) endOf(f *file) int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	files := s.mu.segments
	switch i := sort.Search(len(files), func(i int) bool { return files[i].state.Base > f.state.Base }); {
	case i == 0 || files[i-1] != f: // compaction has replaced the file
		return math.MaxInt64
	case i < len(files):
		return files[i].state.Base
	}
	return s.mu.end
}
