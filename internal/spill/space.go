package spill

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"syscall"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// measureEvery is how many bytes are written between two measurements of the volume's free space.
const measureEvery = 4 << 20

const defaultBuffer = 32 * limit.MiB

// Options describe a Space.
type Options struct {
	FS vfs.FS // default: the operating system's
	// Dir belongs to the Space. It is created when it is needed.
	Dir string
	// Memory is shared by all structures. If it is 0, there is no limit.
	Memory limit.Bytes
	// Buffer is the most that one Sorter holds in memory, unless its own options say otherwise. Default 32 MiB.
	Buffer limit.Bytes
	// Room reports how much of the volume's free space lies above the log's reserve. If it is nil, all free space may be used.
	Room func() limit.Bytes
}

// Terms are the limits and callbacks of one user of a Space, such as a query: see With.
type Terms struct {
	// Limit is temp_file_limit. It bounds the user's bytes on disk, with SQLSTATE 53400. If it is 0, there is no bound.
	Limit limit.Bytes
	// Check is called before each read and write of a file, and its error ends a long merge. It may be nil.
	Check func() error
	// Retry runs each write, and may wait and repeat it while vfs.Scarce is true of its error. A user with a Retry may take the log's
	// reserve. If it is nil, a write fails at once.
	Retry func(write func() error) error
}

// Space creates temporary structures. Its methods may be called from any goroutine.
type Space struct {
	volume *volume
	terms  Terms
	// own counts the bytes on disk of the structures that this value has created.
	own atomic.Int64
}

// volume is what a Space shares with those that With derives from it.
type volume struct {
	Options
	pool  *limit.Pool
	names atomic.Uint64
	bytes atomic.Int64
	// allowance is how many bytes may be written before the free space is measured again.
	allowance atomic.Int64
}

// Open removes what an earlier run has left in the directory.
func Open(o Options) (*Space, error) {
	o.FS = vfs.OrDefault(o.FS)
	if o.Buffer == 0 {
		o.Buffer = defaultBuffer
	}
	if err := o.FS.RemoveAll(o.Dir); err != nil {
		return nil, diskError(err)
	}
	v := &volume{Options: o}
	if o.Memory > 0 {
		v.pool = &limit.Pool{Name: "all temporary data", Size: o.Memory}
	}
	return &Space{volume: v}, nil
}

// Refusing returns a Space without a directory. Its structures work in memory, and each write fails with the error that refuse returns.
func Refusing(refuse func() error) *Space {
	return &Space{volume: &volume{Options: Options{FS: vfs.NewMem(), Buffer: defaultBuffer}}, terms: Terms{Check: refuse}}
}

// With returns a Space for one user. It shares the directory, the memory and the count of bytes with s, but not its terms.
func (s *Space) With(t Terms) *Space { return &Space{volume: s.volume, terms: t} }

// Bytes is the size on disk of all users' structures.
func (s *Space) Bytes() limit.Bytes { return limit.Bytes(s.volume.bytes.Load()) }

// Memory is what all users' structures have reserved. It is 0 for a Space whose memory has no limit.
func (s *Space) Memory() limit.Bytes {
	if s.volume.pool == nil {
		return 0
	}
	return s.volume.pool.Used()
}

// newPath returns an unused path in the directory.
func (s *Space) newPath(name string) string {
	v := s.volume
	return v.FS.PathJoin(v.Dir, fmt.Sprint(name, "-", v.names.Add(1)))
}

// count notes that the structures have grown or shrunk on disk.
func (s *Space) count(bytes int64) {
	s.own.Add(bytes)
	s.volume.bytes.Add(bytes)
}

func (s *Space) check() error {
	if s.terms.Check == nil {
		return nil
	}
	return s.terms.Check()
}

// write runs an operation that adds about growth bytes to the disk, if the policy and the terms allow it. The operation must be repeatable.
func (s *Space) write(growth int64, operation func() error) error {
	if err := s.check(); err != nil {
		return err
	}
	if most := s.terms.Limit; most > 0 && s.own.Load()+growth > int64(most) {
		return errs.SQL(codes.ConfigurationLimitExceeded, "temporary file size exceeds temp_file_limit (%dkB)", int64(most/limit.KiB))
	}
	if s.terms.Retry != nil {
		return s.terms.Retry(func() error { return diskError(operation()) })
	}
	if err := s.volume.admit(growth); err != nil {
		return err
	}
	return diskError(operation())
}

// create is write for a new file or directory, before which the free space is always measured.
func (s *Space) create(operation func() error) error {
	v := s.volume
	v.allowance.Store(0)
	return s.write(0, func() error {
		if err := v.FS.MkdirAll(v.Dir, 0o700); err != nil {
			return err
		}
		return operation()
	})
}

// admit refuses bytes that would take the log's reserve, or make the temporary data larger than the free space that is left.
func (v *volume) admit(growth int64) error {
	if v.allowance.Add(-growth) > 0 {
		return nil
	}
	room, spare := int64(math.MaxInt64), int64(math.MaxInt64)
	if v.Room != nil {
		room = int64(v.Room()) - growth
	}
	if usage, err := v.FS.GetDiskUsage(v.FS.PathDir(v.Dir)); err == nil {
		spare = (int64(min(usage.AvailBytes, math.MaxInt64))-v.bytes.Load())/2 - growth
	}
	v.allowance.Store(min(room, spare, measureEvery))
	switch {
	case room < 0:
		return diskFull(syscall.ENOSPC, "the disk is full: its free space is reserved, and cannot take temporary files")
	case spare < 0:
		return diskFull(syscall.ENOSPC, "temporary files take half of the disk's free space").
			WithDetail("All temporary files have %s.", limit.Bytes(v.bytes.Load()))
	}
	return nil
}

func diskFull(cause error, message string) *errs.Error {
	e := errs.New(errs.Unavailable, "%s: %w", message, cause)
	e.State = codes.DiskFull
	return e.WithHint("Free some space, or work on fewer rows at once. Check that every recursive query ends and that every join has its condition.")
}

// diskError gives an error of the file system its SQLSTATE.
func diskError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT):
		return diskFull(err, "could not write to a temporary file")
	}
	e := errs.New(errs.Unavailable, "could not use a temporary file: %w", err)
	e.State = codes.Io
	return e
}
