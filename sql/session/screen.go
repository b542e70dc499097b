package session

import (
	"cmp"
	"context"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/ingest"
)

// A record's value may have more than its row. A role that reads a topic by its SELECT alone therefore reads through a
// screen, which ends each read before the first batch with such a record. Batches are never rewritten, so no consumer misses a record unawares.

// LogFor returns the log as a user may read it outside SQL. The caller has checked the user's privilege on the topic.
func (d *Database) LogFor(user string, topic log.TopicID) (log.Log, error) {
	rel, ok := d.o.Catalog.Current().ByTopic(topic)
	if !ok {
		return d.o.Log, nil
	}
	c, err := d.callerIn(auth.DatabaseOf(rel), user)
	if err != nil {
		return nil, err
	}
	return screenedLog{d.o.Log, d, c.Role}, nil
}

// Screen returns the screen for a Kafka client that reads a topic by a grant, or nil if it needs none.
func (d *Database) Screen(who access.Principal, topic log.TopicID) record.Screen {
	return d.screenFor(strings.TrimPrefix(string(who), "User:"), topic)
}

func (d *Database) screenFor(role string, topic log.TopicID) record.Screen {
	rel, ok := d.o.Catalog.Current().ByTopic(topic)
	if !ok || !rel.IsTableOrStream() || d.Guard().ReadsWholeRecords(role, rel) {
		return nil
	}
	return d.screen
}

// screenedLog is a log whose Read returns only what a role may get.
type screenedLog struct {
	log.Log
	db   *Database
	role string
}

func (l screenedLog) Read(ctx context.Context, p log.Partition, offset int64, lim log.ReadLimit) ([]byte, error) {
	batches, err := l.Log.Read(ctx, p, offset, lim)
	if screen := l.db.screenFor(l.role, p.Topic); err == nil && screen != nil {
		return screen(ctx, p, batches)
	}
	return batches, err
}

// screen implements record.Screen.
func (d *Database) screen(ctx context.Context, p log.Partition, batches []byte) ([]byte, error) {
	if len(batches) == 0 {
		return batches, nil
	}
	first, err := record.ParseHeader(batches)
	if err != nil {
		return nil, err
	}
	rejected, err := d.firstRejected(ctx, p.Topic, d.o.Log.End(), p.Index, first.BaseOffset)
	if err != nil {
		return nil, err
	}
	// The batches have been applied by now, so the definition is no older than they are.
	rel, ok := d.o.Catalog.Current().ByTopic(p.Topic)
	if !ok {
		return nil, log.ErrUnknownPartition
	}
	fields, err := ingest.NewFieldChecker(rel, d.o.Codec)
	if err != nil {
		return nil, err
	}
	starts, err := d.findColumnStarts(ctx, rel)
	if err != nil {
		return nil, err
	}
	size := 0
	for b, err := range record.Batches(batches) {
		if err == nil && !b.Control() {
			fields.SetAdded(d.listAddedColumns(starts, len(rel.Columns), p, b.BaseOffset))
			err = d.screenBatch(ctx, fields, p, b, rejected)
		}
		if err != nil && size == 0 {
			return nil, err
		} else if err != nil {
			break
		}
		size += len(b.Bytes)
	}
	return batches[:size], nil
}

// screenBatch fails with 42501 if a batch has more than rows. rejected is the offset of a rejected record.
func (d *Database) screenBatch(ctx context.Context, fields ingest.FieldChecker, p log.Partition, b record.Batch, rejected int64) error {
	var it record.Iterator
	isFromSQL := false
	return it.Each(b.Bytes, func(_ int32, r record.Record) error {
		excess, err := fields.FindExcess(r)
		if excess.MayBeFormer && !isFromSQL {
			isFromSQL = d.isFromSQL(ctx, p, b)
		}
		// A column that was dropped before the grant has closed the whole topic, so the role has been able to select SQL's row.
		if excess.MayBeFormer && isFromSQL {
			excess = ingest.Excess{}
		}
		if r.Offset == rejected {
			excess.What = cmp.Or(excess.What, "been rejected")
		}
		if err != nil || excess.What == "" {
			return err
		}
		return errs.SQL(codes.InsufficientPrivilege, "permission denied for the record at offset %d of partition %d, which has %s", r.Offset, p.Index, excess.What).
			WithHint("SELECT opens only records whose values are rows. Others are for the owner, and for roles with an ACL that allows Read on the topic.")
	})
}

// isFromSQL reports whether a batch is known to be part of a SQL commit.
func (d *Database) isFromSQL(ctx context.Context, p log.Partition, b record.Batch) bool {
	if b.Transactional() {
		return log.IsBulkProducer(b.ProducerID)
	}
	at, err := d.o.Log.PositionOf(p, b.LastOffset())
	if err != nil {
		return false
	}
	entries, err := d.o.Log.ReadFrom(ctx, log.Position{Epoch: at.Epoch, Sequence: at.Sequence - 1}, 1)
	return err == nil && len(entries) > 0 && entries[0].Position == at && entries[0].Txn != 0
}
