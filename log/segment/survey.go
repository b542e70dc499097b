package segment

import (
	"context"

	"github.com/miracledb/miracledb/log/record"
)

// Survey is what is known of the real timestamps of a file's records. Retention and seeks by time need their maximum, but a batch's header
// only claims it, and earlier releases stored that claim unchecked. The zero Survey covers nothing.
type Survey struct {
	// Size is the number of bytes, from the file's start, whose records are known. Newest is their highest timestamp.
	Size, Newest int64
	// Misdated is set if a header among them claims a lower maximum than its records have. The index then cannot be used to find a time.
	Misdated bool
}

// add extends the bytes whose timestamps are known over the next batches.
func (v *Survey) add(size int, newest int64) {
	if v.Size == 0 || newest > v.Newest {
		v.Newest = newest
	}
	v.Size += int64(size)
}

func (f *file) surveyed() Survey {
	f.times.Lock()
	defer f.times.Unlock()
	return f.times.Survey
}

// noteChecked takes the timestamps of appended batches from their headers, which are known to be right, if the timestamps of all earlier
// bytes are known.
func (f *file) noteChecked(position int64, size int, newest int64) {
	f.times.Lock()
	defer f.times.Unlock()
	if f.times.Size == position {
		f.times.add(size, newest)
	}
}

// survey returns the real timestamps of the file's first size bytes. It reads the records whose timestamps are not known yet.
func (f *file) survey(ctx context.Context, size int64) (v Survey, err error) {
	if v = f.surveyed(); v.Size >= size {
		return v, nil
	}
	f.surveying.Lock() // a concurrent caller waits, and then uses the result
	defer f.surveying.Unlock()
	var it record.Iterator
	v = f.surveyed()
	err = f.scan(v.Size, size, func(b record.Batch) error {
		newest := newestOf(&it, b)
		v.add(len(b.Bytes), newest)
		v.Misdated = v.Misdated || newest > b.MaxTimestamp
		return ctx.Err()
	})
	f.times.Lock()
	defer f.times.Unlock()
	if v.Size > f.times.Size {
		f.times.Survey = v
	}
	return v, err
}

// newestOf returns the highest timestamp of a batch's records. For a batch that cannot be decoded it returns the header's.
func newestOf(it *record.Iterator, b record.Batch) int64 {
	newest, err := it.Newest(b)
	if err != nil {
		return b.MaxTimestamp
	}
	return newest
}

// Survey finds the real MaxTimestamp of the file that begins at base. It reads only batches that were not checked when they were appended,
// and each of them once. Errors: Corrupt, and the context's.
func (s *Store) Survey(ctx context.Context, base int64) error {
	f, size := s.find(base)
	if f == nil {
		return nil
	}
	defer f.release()
	_, err := f.survey(ctx, size)
	return err
}
