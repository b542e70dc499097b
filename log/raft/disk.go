package raft

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/journal"
)

// write is what Raft wants durable before some messages leave.
type write struct {
	vote    journal.Vote // zero: unchanged
	entries []*pb.Entry
	commit  uint64
	// changes says that the members have changed up to the entry decided, so that the commit index itself must be durable.
	changes bool
	decided uint64
	then    []*pb.Message
	began   int
}

// disk carries out writes in their order. It has no goroutine of its own.
type disk struct {
	log   *journal.Log
	queue []*write
	// voted and appended are how far the first of the queue has come.
	voted    bool
	appended int
	done     int // writes that wait for the sync
	commit   uint64
	unsynced bool
	unmarked bool
}

// flush writes the queue. After an error for want of space or descriptors it may be called again.
func (d *disk) flush() error {
	for len(d.queue) > 0 {
		w := d.queue[0]
		if w.vote != (journal.Vote{}) && !d.voted {
			if err := d.log.Vote(w.vote); err != nil {
				return err
			}
			d.voted, d.unsynced = true, true
		}
		for ; d.appended < len(w.entries); d.appended++ {
			if err := d.log.Append(record(w.entries[d.appended]), w.commit); err != nil {
				return err
			}
			d.unsynced = true
		}
		if w.changes {
			if err := d.log.Mark(w.commit); err != nil {
				return err
			}
			d.unsynced = true
		}
		d.unmarked, d.commit = d.unmarked || w.commit > d.commit, w.commit
		d.queue[0], d.queue, d.voted, d.appended, d.done = nil, d.queue[1:], false, 0, d.done+1
	}
	return nil
}

// sync returns how many writes have become durable. A new commit index alone costs no sync: the next entry or mark carries it.
func (d *disk) sync() (writes int, err error) {
	if d.unsynced {
		if err := d.log.Sync(); err != nil {
			return 0, err
		}
		d.unsynced, d.unmarked = false, true
	}
	writes, d.done = d.done, 0
	return writes, nil
}

// mark notes what is synced and committed, when the journal falls idle.
func (d *disk) mark() error {
	if !d.unmarked {
		return nil
	}
	err := d.log.Mark(d.commit)
	if noRoom(err) {
		return nil
	}
	d.unmarked = false
	return err
}

// noRoom says that a write may succeed later. A failed sync is final, whatever its cause.
func noRoom(err error) bool { return vfs.Scarce(err) && !errs.Is(err, errs.Unavailable) }
