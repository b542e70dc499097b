package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/record"
)

// This file verifies segments and repairs them. On a member of a cluster, the broker calls Repair for a damaged file, with a Replica that
// fetches the same offsets from another member. Repair overwrites only the damaged batches, in place.

// These are positions in a batch: the end of its base offset, and its CRC. The CRC covers the bytes from crcEnd on.
const (
	offsetEnd        = 8
	crcStart, crcEnd = 17, 21
)

// Verify reads the file that begins at base, and checks the CRC of each batch, and its offsets, which the CRC does not cover. It calls pace
// with the size of each batch, and stops at its error. Errors: Corrupt.
func (s *Store) Verify(base int64, pace func(size int) error) error {
	f, size := s.find(base)
	if f == nil {
		return nil
	}
	defer f.release()
	at, next, end := int64(0), f.state.Base, s.endOf(f)
	return f.scan(0, size, func(b record.Batch) error {
		if b.BaseOffset < next || b.LastOffset() >= end {
			return f.damage(at, at+offsetEnd, errs.New(errs.Corrupt, "offset %d is not between %d and %d", b.BaseOffset, next, end-1))
		}
		at, next = at+int64(len(b.Bytes)), b.LastOffset()+1
		return pace(len(b.Bytes))
	})
}

// Pad extends the files that are missing or shorter than a State says with zeros, so that Open succeeds and Repair can fill them. Until then
// reads report the zeros as damage. It returns the base of the last such file.
func Pad(opts Options, state State) (base int64, err error) {
	if err := opts.FS.MkdirAll(opts.Dir, 0o700); err != nil {
		return 0, err
	}
	for _, st := range state.Segments {
		name := newFile(&opts, st).name()
		if stat, err := opts.FS.Stat(name); err == nil && stat.Size() >= st.Size {
			continue
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		data, err := opts.FS.OpenReadWrite(name, vfs.WriteCategory)
		if err != nil {
			return 0, err
		}
		base = st.Base
		if st.Size > 0 {
			_, err = data.WriteAt([]byte{0}, st.Size-1)
		}
		if err := errors.Join(err, data.Sync(), data.Close()); err != nil {
			return 0, err
		}
	}
	return base, errors.Join(vfs.SyncDir(opts.FS, opts.Dir), vfs.SyncDir(opts.FS, opts.FS.PathDir(opts.Dir)))
}

// Replica returns another member's verified batches from the one that holds an offset on. original says that compaction has not changed them.
type Replica func(offset int64) (batches []byte, original bool, err error)

// Repair overwrites the damaged batches of the file that begins at base with a replica's. Members store the same bytes for an offset until they
// compact it, which each does by itself. So if either side has compacted, a batch is replaced only if its undamaged part proves that the
// replica's batch is the same.
func (s *Store) Repair(base int64, replica Replica) (err error) {
	f, size := s.find(base)
	if f == nil {
		return nil
	}
	defer f.release()
	// Repair uses its own descriptor, because the kernel reports a failed writeback once to each, and the next checkpoint must still get that
	// error.
	data, err := s.opts.FS.OpenReadWrite(f.name(), vfs.WriteCategory)
	if err != nil {
		return fmt.Errorf("segment %s: %w", f.name(), err)
	}
	defer func() { err = errors.Join(err, data.SyncData(), data.Close()) }()
	r := repairing{file: f, size: size, data: data, replica: replica}
	for at, next := int64(0), f.state.Base; at < size; {
		b, err := r.batchAt(at, next)
		if err != nil {
			return err
		}
		at, next, r.epoch = at+int64(len(b.Bytes)), b.LastOffset()+1, b.LeaderEpoch
	}
	return nil
}

// repairing is the state of one Repair, which walks the local file and the replica's batches in step.
type repairing struct {
	file    *file
	size    int64
	data    vfs.File
	replica Replica
	// theirs is the rest of the replica's last answer.
	theirs   []byte
	original bool
	// epoch is the leader epoch of the batch before.
	epoch int32
}

// batchAt returns the batch at a position, after repairing it if necessary. next is the offset after the previous batch.
func (r *repairing) batchAt(at, next int64) (record.Batch, error) {
	own, damage := r.readOwn(at)
	// The CRC covers neither the offset nor the leader epoch, so a valid batch is trusted only if both continue the previous batch.
	sameEpoch := at > 0 && damage == nil && own.LeaderEpoch == r.epoch
	if sameEpoch && own.BaseOffset == next {
		return own, nil
	}
	intact := damage == nil && own.BaseOffset >= next // a gap or a new epoch is no damage by itself: compaction or a new term causes it too
	theirs, err := r.readTheirs(next)
	if err == nil && at+int64(len(theirs.Bytes)) > r.size {
		err = errs.New(errs.Conflict, "the replica's batch at offset %d does not fit into the file", theirs.BaseOffset)
	}
	// same says that the replica's batch is proven to be the one that belongs here. Without compaction on either side, it always is.
	same := err == nil && r.original && r.file.state.Generation == 0
	if err == nil && !same && damage != nil {
		p, readErr := r.file.readAt(nil, at, int64(len(theirs.Bytes)))
		same = readErr == nil && isDamagedCopy(p, theirs.Bytes)
	} else if same && damage == nil { // only its offset or its epoch can be wrong
		same = bytes.Equal(own.Bytes[crcStart:], theirs.Bytes[crcStart:]) && !bytes.Equal(own.Bytes[:stampEnd], theirs.Bytes[:stampEnd])
	}
	switch {
	case same:
		_, err = r.data.WriteAt(theirs.Bytes, at)
		return theirs, err
	case intact:
		return own, nil
	case err == nil:
		err = errs.New(errs.Conflict, "the replica has compacted offset %d differently", next)
	}
	return own, fmt.Errorf("segment %s: repairing byte %d: %w", r.file.name(), at, err)
}

// isDamagedCopy reports whether damaged bytes were once the intact batch. They must have its base offset, and either its CRC or the bytes
// that the CRC covers.
func isDamagedCopy(damaged, intact []byte) bool {
	if !bytes.Equal(damaged[:offsetEnd], intact[:offsetEnd]) {
		return false
	}
	return bytes.Equal(damaged[crcStart:crcEnd], intact[crcStart:crcEnd]) || bytes.Equal(damaged[crcEnd:], intact[crcEnd:])
}

func (r *repairing) readOwn(at int64) (record.Batch, error) {
	p, err := r.file.readAt(nil, at, min(record.HeaderSize, r.size-at))
	if err != nil {
		return record.Batch{}, err
	}
	b, n, err := r.file.batchAt(p, at, r.size)
	if err == nil {
		p, err = r.file.readAt(p, at, n)
	}
	if err == nil {
		b, _, err = record.Parse(p)
	}
	return b, err
}

// readTheirs returns the replica's first batch from an offset on.
func (r *repairing) readTheirs(offset int64) (b record.Batch, err error) {
	for asked := false; ; {
		if len(r.theirs) == 0 && asked {
			return b, errs.New(errs.NotFound, "the replica has no batch at offset %d", offset)
		}
		if len(r.theirs) == 0 {
			asked = true
			if r.theirs, r.original, err = r.replica(offset); err != nil {
				return b, err
			}
			continue
		}
		var rest []byte
		if b, rest, err = record.Parse(r.theirs); err != nil || b.BaseOffset >= offset {
			return b, err
		}
		r.theirs = rest
	}
}
