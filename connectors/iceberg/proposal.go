package iceberg

import (
	"context"
	"slices"
	"time"

	"github.com/apache/iceberg-go/table"
	"github.com/google/uuid"
)

// A failed commit proves nothing. A proxy may have delivered the request twice, so that the answer is the refusal of the repetition, and a
// request without an answer may take effect later. Only the table's metadata says whether a snapshot refers to the commit's files.

// requestLife is how long after its failure a commit may still be on its way to the catalog.
const requestLife = 20 * answerTimeoutDefault

// proposal is a commit that has failed, with the files that only its snapshot refers to.
type proposal struct {
	table              uuid.UUID
	snapshot, sequence int64
	failed             time.Time
	files              []string
}

// outcome is what a table's metadata shows of a proposal.
type outcome int

const (
	// pending: the table lacks the snapshot, and can still get it.
	pending outcome = iota
	committed
	// rejected: the table has never had the snapshot, and never will.
	rejected
	// unknown: the table may have had the snapshot, and may have kept its files when it expired.
	unknown
)

// outcomeIn relies on the sequence numbers of a table: they rise, and no two snapshots have the same.
func (p *proposal) outcomeIn(meta table.Metadata) outcome {
	switch {
	case meta.TableUUID() != p.table:
		return unknown
	case meta.SnapshotByID(p.snapshot) != nil:
		return committed
	case slices.ContainsFunc(meta.Snapshots(), func(s table.Snapshot) bool { return s.SequenceNumber == p.sequence }):
		return rejected
	case meta.LastSequenceNumber() >= p.sequence:
		return unknown
	case time.Since(p.failed) > requestLife:
		return rejected
	}
	return pending
}

// reconcile follows the failed commit of a snapshot. It returns the table if the snapshot has become its current one all the same, and
// otherwise nil.
func (c *commit) reconcile(ctx context.Context, s *table.Snapshot) *table.Table {
	now, err := c.lake.catalog.LoadTable(ctx, c.table.Identifier())
	if err == nil && now.CurrentSnapshot() != nil && now.CurrentSnapshot().SnapshotID == s.SnapshotID {
		return now
	}
	p := proposal{table: c.table.Metadata().TableUUID(), snapshot: s.SnapshotID, sequence: s.SequenceNumber, failed: time.Now()}
	for _, u := range c.uploads {
		p.files = append(p.files, u.path)
	}
	c.proposals = append(c.proposals, p)
	return nil
}

// removeRejected removes the files of the proposals that c.table shows to be rejected. What it cannot remove is an orphan file.
func (c *commit) removeRejected() {
	c.proposals = slices.DeleteFunc(c.proposals, func(p proposal) bool {
		outcome := p.outcomeIn(c.table.Metadata())
		if outcome == rejected {
			for _, path := range p.files {
				_ = c.fs.Remove(path)
				c.alive()
			}
		}
		return outcome != pending
	})
}
