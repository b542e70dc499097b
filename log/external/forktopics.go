package external

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// Rejected rows, webhooks and the catalog refer to records by offset, so a fork must not use an offset again. Kafka cannot skip
// offsets: a partition that is too short is filled with empty records, whose transaction is aborted.
const (
	// fillerBytes is the most that such a record takes in a batch.
	fillerBytes = 10
	// mostFillers bounds the empty records of one transaction. It also bounds those of a partition in a topic that the fork did not create.
	mostFillers = 1 << 20
)

// continueTopic makes this shard's partitions of a topic begin at their present ends in the cluster.
func (f *forker) continueTopic(ctx context.Context, t log.Topic) error {
	b, created, err := f.findOrCreate(ctx, t)
	if err != nil {
		return err
	}
	if slices.Contains(f.from.Copied, t.Name) {
		return f.copyTopic(ctx, t, b, created)
	}
	var starts, ends map[int32]int64
	if err := f.cluster.retry(ctx, func() (err error) { starts, ends, err = f.cluster.offsets(ctx, b.Name); return err }); err != nil {
		return err
	}
	// The first shard has given the topic its settings, and Kafka deletes no records of a compacted topic on request.
	_, isCompacted := t.Cleanup()
	discards := created && !(t.Sharded && isCompacted)
	note, skipped := commit{bindings: []binding{b}}, int64(0)
	for index, end := range ends {
		p := log.Partition{Topic: t.ID, Index: index}
		if t.Sharded && !f.opts.Shard.Holds(index) {
			continue
		}
		restored := f.restoredEnd(p)
		if !created && restored-end > mostFillers {
			return errOtherTopic("partition %d ends at offset %d, and had reached %d", index, end, restored)
		}
		if !created && end < restored { // the topic was created again, so none of its records is in the backup
			skipped += end - starts[index]
		}
		skipped += max(end-restored-1, 0) // One offset is the marker that follows our own last record.
		for end < restored && err == nil {
			end, err = f.fill(ctx, place{b.Name, index}, min(restored-end, mostFillers), discards)
		}
		if err != nil {
			return err
		}
		ends[index] = end
		// A refForeign without offsets says that the partition begins at its base.
		note.refs = append(note.refs, ref{kind: refForeign, partition: p, base: end}, ref{kind: refAdopted, partition: p, base: end})
	}
	if !t.Sharded {
		note.properties = f.from.Begun(t.ID, ends)
	}
	if skipped > 0 {
		f.opts.Warn(fmt.Sprintf("topic %s has about %d offsets from after the restored position, whose records are skipped", b.Name, skipped))
	}
	return f.bind(ctx, t, note)
}

func errOtherTopic(format string, args ...any) error {
	return errs.New(errs.Exists, "the Kafka cluster has another topic of that name: "+format, args...).WithHint("Delete that topic, or use another Kafka cluster.")
}

// findOrCreate returns the cluster's topic for a topic of the restored log. created is set if any attempt at this fork has created it.
func (f *forker) findOrCreate(ctx context.Context, t log.Topic) (b binding, created bool, err error) {
	b = binding{ID: t.ID, Name: f.opts.clusterTopic(t.Name), Made: true}
	d, err := f.cluster.find(ctx, b.Name)
	if err == nil && d.partitions == 0 {
		d, err = f.create(ctx, b.Name, log.Topic{Partitions: t.Partitions}) // records cannot be deleted from a compacted topic
		b.Cluster = d.id
		if err == nil {
			f.claimTopics(ctx, b)
		}
		return b, true, err
	}
	b.Cluster = d.id
	if err == nil && d.partitions < t.Partitions {
		err = errOtherTopic("it has %d partitions, not %d", d.partitions, t.Partitions)
	}
	claimedBy := func(database string) bool {
		claims, _ := f.claims(ctx, (&Options{Name: database}).clusterTopic(claimsTopic)) // a database may have no claims
		return slices.Equal(claims[b.Name], b.Cluster[:])
	}
	created = claimedBy(f.opts.Name) || t.Internal
	b.Made = created || slices.ContainsFunc(forkStateOf(f.Properties().Values).Ancestors, claimedBy)
	return b, created, err
}

// bind gives a topic that the database owns its restored settings, and commits the note with its binding.
func (f *forker) bind(ctx context.Context, t log.Topic, note commit) error {
	if b := note.bindings[0]; b.Made {
		if err := f.configure(ctx, b.Name, f.config(t, 0), nil); err != nil {
			return err
		}
	}
	return f.flush(ctx, note)
}

// restoredEnd is the first offset of a partition that the restored stores cannot know.
func (f *forker) restoredEnd(p log.Partition) int64 {
	bounds, _ := f.from.Log.Bounds(p) // zero for a partition that was added later
	if ends := f.from.Ends[p.Topic.String()]; int(p.Index) < len(ends) {
		return max(bounds.End, ends[p.Index])
	}
	return bounds.End
}

// fill uses up so many offsets of a partition, and returns the offset after them. With discard it deletes all records below that offset.
func (f *forker) fill(ctx context.Context, at place, count int64, discard bool) (end int64, err error) {
	var b record.Builder
	for now := time.Now().UnixMilli(); count > 0; {
		n := min(count, max(int64(f.batchLimit(at.topic)-record.HeaderSize)/fillerBytes, 1))
		for range n {
			b.Add(now, []byte{}, nil) // a compacted topic needs a key
		}
		if end, err = f.send(ctx, at, &b); err != nil {
			return 0, err
		}
		end, count = end+n, count-n
	}
	if err = f.writer.producer.end(ctx, false); err != nil || !discard {
		return end, err
	}
	var below kadm.Offsets
	below.AddOffset(at.topic, at.partition, end, -1)
	resp, err := f.cluster.admin.DeleteRecords(ctx, below)
	if err = cmp.Or(err, resp.Error()); err != nil {
		f.opts.Warn(fmt.Sprintf("topic %s keeps the aborted records that have advanced its offsets: %v", at.topic, err))
	}
	return end, nil
}

// copyTopic appends the restored records of one of Restored.Copied. They have keys, so a second attempt may repeat them.
func (f *forker) copyTopic(ctx context.Context, t log.Topic, b binding, created bool) error {
	if !created {
		return errOtherTopic("this database has not created %s", b.Name)
	}
	if err := f.bind(ctx, t, commit{bindings: []binding{b}}); err != nil {
		return err
	}
	p := log.Partition{Topic: t.ID}
	reader, err := record.ReadCommitted(f.from.Log, p)
	if err != nil {
		return err
	}
	for {
		var batches []byte
		for len(batches) < fetchBytes && reader.Next(ctx) {
			batches = append(batches, reader.Batch().Bytes...)
		}
		if len(batches) == 0 {
			return reader.Err()
		}
		c := commit{position: f.position(f.mu.Sequence + 1), time: max(f.mu.Time, f.opts.Clock.Now().UnixNano())}
		if err := f.produce(ctx, &c, p, batches); err != nil {
			return err
		}
		if err := f.flush(ctx, c); err != nil {
			return err
		}
	}
}
