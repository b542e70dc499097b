package external

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// bulkTime bounds how long a bulk is sent: the cluster aborts a transaction that lasts transactionTimeout.
const bulkTime = transactionTimeout * 5 / 6

// bulk implements log.Bulk. It gathers its batches in a file without a name. Its commit sends them all in one Kafka transaction.
type bulk struct {
	log        *Log
	ctx        context.Context
	file       *os.File
	out        *bufio.Writer
	encoder    *gob.Encoder
	size       int64
	partitions []log.Partition
}

// BeginBulk implements log.Log. ctx bounds the wait for the commit.
func (l *Log) BeginBulk(ctx context.Context) (log.Bulk, error) {
	f, err := os.CreateTemp(l.opts.Dir, "bulk-")
	if err != nil {
		return nil, errs.New(errs.Unavailable, "a large transaction needs a file: %w", err)
	}
	k := &bulk{log: l, ctx: ctx, file: f, out: bufio.NewWriter(f)}
	k.encoder = gob.NewEncoder(k.out)
	return k, os.Remove(f.Name())
}

// Piece implements log.Bulk.
func (k *bulk) Piece() int { return maxBatch }

// Write implements log.Bulk.
func (k *bulk) Write(_ context.Context, batches []log.PartitionBatch) error {
	for _, b := range batches {
		if !slices.Contains(k.partitions, b.Partition) {
			k.partitions = append(k.partitions, b.Partition)
		}
	}
	return k.encoder.Encode(batches)
}

// Flush implements log.Bulk. The records become durable with the commit.
func (k *bulk) Flush(context.Context) (err error) {
	if err = k.out.Flush(); err == nil {
		k.size, err = k.file.Seek(0, io.SeekCurrent)
	}
	return err
}

// Commit implements log.Bulk. It waits as Submit does.
func (k *bulk) Commit(a log.Append) (*log.Ticket, error) {
	it, err := inspect(a)
	if err != nil {
		return nil, err
	}
	it.bulk, it.alone = k, true
	return k.log.enqueue(k.ctx, it)
}

// Abort implements log.Bulk.
func (k *bulk) Abort(context.Context) error {
	if err := k.file.Close(); !errors.Is(err, os.ErrClosed) {
		return err
	}
	return nil
}

// sendBulk sends and orders the pieces of a bulk, and keeps none of them in memory.
func (t *transaction) sendBulk(ctx context.Context, k *bulk) error {
	it, began := t.items[0], time.Now()
	in := gob.NewDecoder(bufio.NewReader(io.NewSectionReader(k.file, 0, k.size)))
	for {
		var batches []log.PartitionBatch
		err := in.Decode(&batches)
		if err == io.EOF {
			clear(it.offsets)
			return nil
		}
		if err == nil && time.Since(began) > bulkTime {
			err = errs.New(errs.Limit, "the transaction is too large: the Kafka cluster has not accepted its %d bytes within %v", k.size, bulkTime).
				WithHint("Write the rows in several transactions.")
		}
		if err != nil {
			it.refuse(err)
		}
		if !it.check() {
			return errWithdrawn
		}
		if err := t.send(ctx, batches, nil); err != nil {
			return err
		}
		for _, s := range t.sendings {
			if t.last[s.partition] == nil {
				t.fence(s.partition, s.base) // Foreign records behind our first batch must not be ordered before it.
			}
		}
		for _, s := range t.sendings {
			if err := t.orderBefore(ctx, s); err != nil {
				return err
			}
			if err := t.orderPiece(ctx, s); err != nil {
				return err
			}
			s.batch = nil
		}
		t.sendings = nil
	}
}
