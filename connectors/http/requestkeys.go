package http

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// The key of a request that writes is a record of log.RequestsTopic, in the same append as the write. So whichever server has the write also
// has the key, after a restart, a failover or a restore.

// maxWrittenKeys is how many keys of writes are remembered. Each takes about 60 bytes of memory, and 100 of the log.
const maxWrittenKeys = 100_000

// requestsConfig keeps more than maxWrittenKeys records for a week.
var requestsConfig = map[string]string{"retention.ms": "604800000", "retention.bytes": "33554432", "segment.bytes": "16777216"}

type (
	// requestKey is a hash of the user, the route and the key of a request, and bodyHash one of its body.
	requestKey [16]byte
	bodyHash   [8]byte
)

// writtenKeys has the keys of the newest requests that may have written.
type writtenKeys struct {
	bodies map[requestKey]bodyHash
	// ring has the keys in the order of their writes. Once it is full, oldest is the index of the first.
	ring   []requestKey
	oldest int
}

func (w *writtenKeys) add(key requestKey, body bodyHash) {
	if _, known := w.bodies[key]; known {
		return
	}
	if len(w.ring) < maxWrittenKeys {
		w.ring = append(w.ring, key)
	} else {
		delete(w.bodies, w.ring[w.oldest])
		w.ring[w.oldest], w.oldest = key, (w.oldest+1)%maxWrittenKeys
	}
	w.bodies[key] = body
}

// loadWithin bounds how long a request waits for the stored keys.
const loadWithin = 10 * time.Second

// load reads the keys that earlier leaders have written, and creates their topic if necessary. It returns the topic's partition.
func (o *once) load(ctx context.Context) (log.Partition, error) {
	if p := o.loaded.Load(); p != nil {
		return *p, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loadWithin)
	defer cancel()
	select {
	case o.loading <- struct{}{}:
		defer func() { <-o.loading }()
	case <-ctx.Done():
		return log.Partition{}, ctx.Err()
	}
	if p := o.loaded.Load(); p != nil {
		return *p, nil
	}
	topic, ok := o.log.Topic(log.RequestsTopic)
	if !ok {
		var err error
		if topic, err = o.createTopic(ctx, log.RequestsTopic, 1, requestsConfig); err != nil {
			return log.Partition{}, err
		}
	}
	p := log.Partition{Topic: topic.ID}
	if err := o.readKeys(ctx, p); err != nil {
		return p, err
	}
	o.loaded.Store(&p)
	return p, nil
}

// readKeys also reads the keys of commits that were aborted. Their repeats are refused, which is safe.
func (o *once) readKeys(ctx context.Context, p log.Partition) error {
	bounds, err := o.log.Bounds(p)
	if err != nil {
		return err
	}
	var it record.Iterator
	// In a Kafka cluster, the marker of its transaction follows each key and takes an offset.
	for next := max(bounds.Start, bounds.End-2*maxWrittenKeys); next < bounds.End; {
		batches, err := o.log.Read(ctx, p, next, log.ReadLimit{})
		if err != nil || len(batches) == 0 {
			return err
		}
		for b, err := range record.Batches(batches) {
			if err != nil {
				return err
			}
			next = b.LastOffset() + 1
		}
		o.mu.Lock()
		err = it.Each(batches, func(_ int32, r record.Record) error {
			if len(r.Key) == len(requestKey{}) && len(r.Value) == len(bodyHash{}) {
				o.mu.written.add(requestKey(r.Key), bodyHash(r.Value))
			}
			return nil
		})
		o.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// mark returns the record of a request's key, for an append of that request. See sql.Options.Mark.
type mark = func() (log.PartitionBatch, error)

type markKey struct{}

// markOf returns the mark of a request, or nil if it has no key.
func markOf(ctx context.Context) mark {
	m, _ := ctx.Value(markKey{}).(mark)
	return m
}

// newMark returns the mark of a request. If the stored keys could not be loaded, the request may be a repeat, and so can only read.
func (o *once) newMark(s *served, p log.Partition, loadErr error) mark {
	return func() (log.PartitionBatch, error) {
		if loadErr != nil {
			return log.PartitionBatch{}, errs.New(errs.Unavailable, "cannot store the %s of the request: %w", keyHeader, loadErr)
		}
		o.mu.Lock()
		o.mu.written.add(s.key, s.request)
		o.mu.Unlock()
		var b record.Builder
		b.Add(time.Now().UnixMilli(), s.key[:], s.request[:])
		batch, err := b.Build()
		return log.PartitionBatch{Partition: p, Batch: batch}, err
	}
}
