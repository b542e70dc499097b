package raft

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/journal"
)

// write is a vote and entries that must be durable before the messages in then may be sent.
type write struct {
	vote    journal.Vote // zero if unchanged
	entries []*pb.Entry
	commit  uint64
	// changes says that the committed entries up to the index decided change the members, so that the commit index itself must be durable.
	changes bool
	decided uint64
	then    []*pb.Message
	began   int
}

// disk writes the core's writes to the journal in order, and syncs them together. It has no goroutine of its own: Node.writeLoop drives it.
type disk struct {
	log   *journal.Log
	queue []*write
	// voted and appended are the progress of the first write in the queue, so that a retry repeats nothing.
	voted    bool
	appended int
	done     int    // writes that wait for the sync
	commit   uint64 // the commit index of the last write
	unsynced bool   // something was written since the last sync
	unmarked bool   // a sync or a higher commit index is not recorded in the journal yet
}

// flush writes the queue. After an error for lack of space or descriptors it may be called again.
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

// sync returns how many writes have become durable. A new commit index alone costs no sync: the next entry carries it, or the empty one
// that mark writes.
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

// mark records in the journal how far it is synced and committed. It is called when the journal falls idle.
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

// noRoom reports whether a failed write may succeed later. A failed sync is final, whatever its cause.
func noRoom(err error) bool { return vfs.Scarce(err) && !errs.Is(err, errs.Unavailable) }
