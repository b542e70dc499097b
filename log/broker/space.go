package broker

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// diskCheckInterval is how often the free space of the disk is measured. At 500 MB/s it shrinks by 25 MB in between.
const diskCheckInterval = 50 * time.Millisecond

// diskMonitor watches the free disk space, and refuses appends once it falls below a reserve. Appends that free space (log.Append.Reserve) still
// pass. The reserve is needed because acknowledged appends are written to the segments and the views only later.
type diskMonitor struct {
	opts    *Options
	fullErr atomic.Pointer[errs.Error]
	// changed is called when the disk has become full, or has room again. It may be nil.
	changed func()
}

// run watches the disk until ctx ends.
func (s *diskMonitor) run(ctx context.Context) {
	s.refresh()
	for clock.Sleep(ctx, diskCheckInterval) {
		s.refresh()
	}
}

// measure returns the free space and the size of the reserve. ok is false if the file system does not report its usage.
func (s *diskMonitor) measure() (free, reserve limit.Bytes, ok bool) {
	u, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	if err != nil {
		return 0, 0, false
	}
	return limit.Bytes(u.AvailBytes), s.reserve(limit.Bytes(u.TotalBytes)), true
}

// checkForNewLog returns an error if the volume is too full for a new log to accept any append.
func (s *diskMonitor) checkForNewLog() error {
	free, reserve, ok := s.measure()
	if !ok || free >= reserve {
		return nil
	}
	e := errs.New(errs.Unavailable, "a new data directory needs %v free on the volume of %s, which has %v", reserve, s.opts.Dir, free).
		WithHint("Free space there, or choose another directory with --data, and start again.")
	e.State = codes.DiskFull
	return e
}

func (s *diskMonitor) refresh() {
	free, reserve, ok := s.measure()
	if !ok {
		return
	}
	var e *errs.Error
	if free < reserve {
		e = errs.New(errs.Unavailable, "the disk is full: %v are free, and %v are reserved for the stores", free, reserve).
			WithHint("Free space on the volume of the data directory, DROP a table, TRUNCATE one that has keep_topic = false, or shorten a retention; no restart is needed.")
		e.State = codes.DiskFull
	}
	if before := s.fullErr.Swap(e); (before == nil) != (e == nil) && s.changed != nil {
		s.changed()
	}
}

// CheckRoom returns an error if this node, or too many members of its cluster for a majority, lack the disk space for an append.
func (b *Broker) CheckRoom() error {
	if err := b.space.check(); err != nil || b.member == nil {
		return err
	}
	const freesSpace = false
	return b.member.node.CheckRoom(freesSpace)
}

// resourceError returns the client's error for a full disk or a lack of file descriptors. format has one %w for err.
func resourceError(dir, format string, err error) *errs.Error {
	if vfs.NoDescriptors(err) {
		return errs.New(errs.Unavailable, "out of file descriptors: "+format, err).
			WithHint("Raise the limit (ulimit -n) or close other files; no restart is needed.")
	}
	e := errs.New(errs.Unavailable, "the disk is full: "+format, err).
		WithHint("Free space on the volume of %s; no restart is needed.", dir)
	e.State = codes.DiskFull
	return e
}

// reserve returns the free space below which appends are refused, for a disk of the given total size. Unless Options.Reserve is set, that is a
// fiftieth of the disk, at least 64 MiB and at most 1 GiB.
func (s *diskMonitor) reserve(total limit.Bytes) limit.Bytes {
	if s.opts.Reserve != 0 {
		return max(s.opts.Reserve, 0)
	}
	return min(max(total/50, 64*limit.MiB), limit.GiB)
}

// spares returns how many released journal files are kept for reuse. They may take at most 1/32 of the volume, because a user cannot free their
// space by dropping data.
func (s *diskMonitor) spares() int {
	u, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	if err != nil {
		return spareFiles
	}
	return int(min(max(u.TotalBytes/32/uint64(s.opts.JournalFileSize), 1), spareFiles))
}

// keptForMembers returns how many bytes of journal from before its last checkpoint a cluster member keeps for members that lag. That is a sixteenth
// of the volume, and at most 1 GiB.
func (s *diskMonitor) keptForMembers() limit.Bytes {
	u, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	if err != nil {
		return limit.GiB
	}
	return min(limit.Bytes(u.TotalBytes/16), limit.GiB)
}

// check returns the error for appends while the free space is below the reserve, and otherwise nil.
func (s *diskMonitor) check() error {
	if e := s.fullErr.Load(); e != nil {
		return e
	}
	return nil
}

// Room returns how many bytes may be written to the volume before appends are refused. It is negative while they are refused.
func (b *Broker) Room() limit.Bytes {
	free, reserve, ok := b.space.measure()
	if !ok {
		return math.MaxInt64
	}
	return free - reserve
}
