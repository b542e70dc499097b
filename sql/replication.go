package sql

import (
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
)

// LSN is a place in the log as PostgreSQL's clients know it. Each append takes LSNsPerAppend numbers, so that its changes can have numbers
// of their own: Debezium finds by them where to resume within a transaction.
type LSN uint64

// LSNsPerAppend is the distance between the LSNs of two consecutive appends.
const LSNsPerAppend = 1 << 12

// LSNOf returns the LSN that follows the changes of the append at a Position.
func LSNOf(p delta.Position) LSN { return LSN(p.Sequence * LSNsPerAppend) }

// Sequence returns the sequence number of the last append that ends at or before l.
func (l LSN) Sequence() uint64 { return uint64(l) / LSNsPerAppend }

func (l LSN) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

// Walsender runs the commands of logical replication (PostgreSQL 55.4) in a Session.
type Walsender interface {
	// IdentifySystem returns the number of the database system, and the end of its log.
	IdentifySystem() (system uint64, end delta.Position, err error)
	// CreateSlot returns the LSN after which the new slot's changes begin, and with ExportSnapshot the name of the snapshot there.
	CreateSlot(ctx context.Context, o SlotOptions) (start LSN, snapshot string, err error)
	// DropSlot fails with 55006 if the slot is in use, unless wait is set.
	DropSlot(ctx context.Context, name string, wait bool) error
	// StartReplication sends a slot's changes until ctx ends or an error occurs.
	StartReplication(ctx context.Context, r ReplicationRequest, to WALStream) error
}

// SlotOptions define a new replication slot.
type SlotOptions struct {
	Name, Plugin string
	// Temporary slots end with their session.
	Temporary, TwoPhase bool
	Snapshot            SnapshotAction
}

// SnapshotAction says what becomes of the snapshot at which a new slot begins.
type SnapshotAction string

// The actions. UseSnapshot makes it the snapshot of the session's transaction.
const (
	NoSnapshot     SnapshotAction = "nothing"
	ExportSnapshot SnapshotAction = "export"
	UseSnapshot    SnapshotAction = "use"
)

// ReplicationRequest is a START_REPLICATION with the options of pgoutput.
type ReplicationRequest struct {
	// Command is its text.
	Command string
	Slot    string
	// Start is the LSN before which the client needs no commit.
	Start        LSN
	Publications []string
	Binary       bool
}

// WALStream is the connection to a subscriber.
type WALStream interface {
	// Begin starts the stream. Another goroutine then calls report with each status update, until StartReplication has returned.
	Begin(report func(Feedback)) error
	// Send buffers a message of the output plugin.
	Send(at LSN, message []byte) error
	// Reach sends what is buffered, and tells the subscriber that it has all transactions up to an LSN.
	Reach(end LSN) error
}

// Feedback is a subscriber's status update.
type Feedback struct {
	Written, Flushed, Applied LSN
	Received                  time.Time
}
