package external

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

const (
	// rivalGrace is how long a writer that was fenced waits for the claim of another one, before it blames a transaction timeout.
	rivalGrace = 3 * time.Second
	// backoffTime is Kafka's default of add.partitions.to.txn.retry.backoff.ms.
	backoffTime = 20 * time.Millisecond
	// outagePause is the time between two tries while the cluster fails.
	outagePause = 250 * time.Millisecond
	// saveEvery bounds the records of __commits that a start reads after a crash.
	saveEvery = 20_000
	// tailEntries bounds the entries that are kept in memory, however small they are.
	tailEntries = 8192
)

// commit writes the records that the round has ordered to __commits, and commits the Kafka transaction. It waits through an outage of any
// length. After a fault it finds out whether the transaction has committed. If not, it tries again, unless the round had records of ours:
// those were aborted with the transaction, so their appends fail.
func (w *writer) commit(ctx context.Context) error {
	commits := make([]commit, len(w.ordered))
	for i, o := range w.ordered {
		commits[i] = o.commit
	}
	for len(commits) > 0 {
		cause := w.writeCommits(ctx, commits)
		if cause == nil {
			break
		}
		w.log.status.fail(cause)
		committed, err := w.resume(ctx, commits)
		switch {
		case errors.Is(err, log.ErrProducerFenced) && !committed: // the records would lie before the rival's claim
			w.discard(errAborted(err))
			return err
		case err != nil:
			return err
		case committed:
			return w.publish(ctx)
		case errors.Is(cause, kerr.MessageTooLarge):
			w.discard(errs.New(errs.Limit, "%w: the cluster does not accept its record for %s: %w", log.ErrTooLarge, CommitsTopic, cause))
			return nil
		case w.hasOwn():
			w.discard(errAborted(cause))
			return nil
		}
	}
	return w.publish(ctx)
}

// writeCommits writes records of __commits, commits the Kafka transaction, and moves w.offset past them.
func (w *writer) writeCommits(ctx context.Context, commits []commit) error {
	defer w.log.status.writing()()
	at := w.log.opts.commitsPlace()
	most := min(maxBatch, w.log.batchLimit(at.topic))
	var b record.Builder
	var value []byte
	next := int64(0)
	send := func() error {
		n := int64(b.Count())
		batch, err := b.Build()
		if err != nil {
			return err
		}
		got, err := w.producer.produce(ctx, map[place][]byte{at: batch})
		next = got[at].base + n
		if err == nil && got[at].base < w.offset {
			w.log.scanner.lostCommits.Store(true)
		}
		return err
	}
	for i := range commits {
		c := &commits[i]
		if value = c.encode(value[:0]); b.Count() > 0 && b.Size()+len(value)+recordOverhead > most {
			if err := send(); err != nil {
				return err
			}
		}
		key := binary.BigEndian.AppendUint64(nil, c.position.Sequence)
		if c.position.Sequence == 0 { // no two records share a key, so compaction removes none
			key = binary.BigEndian.AppendUint64(key, rand.Uint64())
		}
		b.Add(time.Now().UnixMilli(), key, value) // commit times never fall, and a broker refuses timestamps that are far ahead
	}
	if err := send(); err != nil {
		return err
	}
	if err := w.producer.end(ctx, true); err != nil {
		return err
	}
	w.offset, w.committed = next, time.Now()
	w.noteProducer()
	w.log.status.fail(nil)
	return nil
}

// awaitMarkers lets the cluster complete the last transaction, which it acknowledges before it writes the markers. A broker would hold
// the next one for backoffTime if it came earlier. Meanwhile the next group gathers.
func (w *writer) awaitMarkers() {
	left := backoffTime - time.Since(w.committed)
	if left <= 0 {
		return
	}
	late, waited := time.NewTimer(left), false
	defer late.Stop()
	for w.log.scanner.state(w.log.commits).fetched <= w.offset {
		select {
		case <-w.log.scanner.marked:
			waited = true
		case <-late.C:
			return
		}
	}
	if waited { // the coordinator's own record follows the markers
		time.Sleep(time.Since(w.committed) / 2)
	}
}

// takeOver makes this node the writer at a start: it takes the transactional id, and writes a record with a random id (its claim) to
// __commits. The previous writer may take the transactional id back until it has read that claim, so a try can fail.
func (w *writer) takeOver(ctx context.Context) error {
	for until := time.Now().Add(requestTimeout); ; {
		w.id, w.producer.who = rand.Uint64()|1, log.NoProducer
		err := w.claim(ctx, w.id)
		switch {
		case !slices.ContainsFunc([]error{errEpoch, kerr.InvalidTxnState, kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping},
			func(lost error) bool { return errors.Is(err, lost) }):
			return err
		case time.Now().After(until):
			return errs.New(errs.Unavailable, "another program keeps taking the transactional id %q: %w", w.producer.id, err).WithHint("Stop the other server of this database.")
		case !clock.Sleep(ctx, retryPause):
			return canceled(ctx)
		}
	}
}

// resumption is the id in the claim that a writer repeats after a fault. The ids of starts are odd, so they never equal it. Reading a
// resumption stops no writer: if a deposed writer wrote it, that writer stops when it reads the claim with which its successor started.
const resumption = 2

// claim takes the transactional id and records that in __commits. Afterwards, everything committed earlier is below w.offset.
func (w *writer) claim(ctx context.Context, id uint64) error {
	if err := w.producer.begin(ctx); err != nil {
		return err
	}
	w.noteProducer()
	return w.writeCommits(ctx, []commit{{time: w.log.opts.Clock.Now().UnixNano(), writer: id}})
}

// resume makes the producer usable after a fault, and reports whether the records in doubt were committed. Errors: ErrProducerFenced,
// the cause of ctx.
func (w *writer) resume(ctx context.Context, doubt []commit) (committed bool, err error) {
	from := w.offset
	for ; ctx.Err() == nil; clock.Sleep(ctx, outagePause) {
		err := w.claim(ctx, resumption)
		switch {
		case err == nil:
			committed, err = w.readOwn(ctx, from, w.offset, doubt)
			if err == nil {
				return committed, nil
			}
		case errors.Is(err, errEpoch): // a rival, or the cluster has timed our transaction out
			for until := time.Now().Add(rivalGrace); ; clock.Sleep(ctx, outagePause) {
				if committed, err = w.readOwn(ctx, from, 0, doubt); err != nil {
					break
				}
				if time.Now().After(until) {
					w.producer.who = log.NoProducer // No rival has appeared, so the next claim takes the id unconditionally.
					break
				}
			}
		}
		if errors.Is(err, log.ErrProducerFenced) {
			return committed, err
		}
		if err != nil {
			w.log.status.fail(err)
		}
	}
	return false, context.Cause(ctx)
}

// readOwn reads __commits from the offset from to its end, which must be at least to. It reports whether it finds the records in doubt.
// Any other record but a resumption comes from another writer. Errors: ErrProducerFenced (there is such a record).
func (w *writer) readOwn(ctx context.Context, from, to int64, doubt []commit) (found bool, err error) {
	_, err = w.log.readCommits(ctx, from, to, func(c *commit, _ source) error {
		switch {
		case c.writer == resumption:
		case len(doubt) > 0 && bytes.Equal(c.encode(nil), doubt[0].encode(nil)):
			found, doubt = true, doubt[1:]
		default:
			return fencedError(w.producer.id)
		}
		return nil
	})
	return found, err
}

// lookForRival stops this log when another node has become the writer. Otherwise an idle log would keep serving stale rows.
func (w *writer) lookForRival(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	next, err := w.log.readCommits(ctx, w.offset, 0, func(c *commit, _ source) error {
		if c.writer == resumption {
			return nil
		}
		return fencedError(w.producer.id)
	})
	if errors.Is(err, log.ErrProducerFenced) {
		return err
	}
	w.offset = max(w.offset, next)
	return nil
}

// publish lets readers see what the round has committed, and completes its tickets.
func (w *writer) publish(ctx context.Context) error {
	l := w.log
	var gone []binding
	scanned := l.scanner.progress()
	l.mu.Lock()
	moved := len(w.ordered) > 0
	for _, o := range w.ordered {
		err := l.index.add(l.mu.summary, &o.commit)
		if err == nil {
			gone, err = l.applyTopicsLocked(gone, o.topics)
		}
		if err != nil {
			l.mu.Unlock()
			return err
		}
		l.addTailLocked(o)
		if o.entry != nil && slices.ContainsFunc(o.commit.refs, func(r ref) bool { return r.partition.Topic == log.CatalogTopicID }) {
			l.mu.defined = o.commit.position
		}
	}
	for p, next := range scanned {
		if ps := l.mu.Partitions[p]; ps != nil && next > ps.scanned {
			ps.scanned, moved = next, true
		}
	}
	l.mu.Offset = w.offset
	if moved {
		l.changedLocked()
	}
	l.mu.Unlock()
	if slices.ContainsFunc(w.ordered, func(o *ordered) bool { return len(o.topics)+len(o.commit.bindings) > 0 }) {
		l.scanner.follow()
		l.removeAll(ctx, gone)
		w.emptyReplaced(ctx)
	}
	for _, o := range w.ordered {
		o.ticket.Complete(nil)
		if o.entry != nil {
			l.notify.Send(o.entry)
		}
	}
	w.unsaved += len(w.ordered)
	w.ordered, w.bytes = nil, 0
	if w.unsaved < saveEvery {
		return nil
	}
	w.unsaved = 0
	_, err := l.save()
	return err
}

// applyTopicsLocked applies catalog records to the set of topics, and appends the bindings of dropped topics to gone.
func (l *Log) applyTopicsLocked(gone []binding, rs []log.TopicRecord) ([]binding, error) {
	for _, r := range rs {
		before := l.mu.topics.Apply(r)
		if !r.Dropped || before == nil {
			continue
		}
		if b, ok := l.mu.Bindings[before.ID]; ok {
			gone = append(gone, b)
		}
		known := len(l.mu.Partitions)
		for i := range before.Partitions {
			delete(l.mu.Partitions, log.Partition{Topic: before.ID, Index: i})
		}
		if len(l.mu.Partitions) < known {
			if err := l.index.drop(before.ID); err != nil {
				return nil, err
			}
		}
	}
	return gone, nil
}

// addTailLocked keeps an entry in memory for readers at the end.
func (l *Log) addTailLocked(o *ordered) {
	for _, r := range o.commit.refs {
		t := l.mu.topics.ByID[r.partition.Topic]
		if t == nil || !t.Sharded || o.entry == nil {
			continue
		}
		// An entry with a range or with another shard's records is not kept. It is read as on any node, which leaves out other shards.
		if r.kind == refRange || r.count > 0 && !l.opts.Shard.Holds(r.partition.Index) {
			o.absent = true
		}
	}
	if o.absent {
		l.mu.tail, l.mu.tailBytes = nil, 0
	}
	if o.absent || o.entry == nil {
		return
	}
	l.mu.tail = append(l.mu.tail, o.entry)
	l.mu.tailBytes += entryBytes(o.entry)
	for len(l.mu.tail) > tailEntries || l.mu.tailBytes > int64(l.opts.TailBytes) && len(l.mu.tail) > 1 {
		l.mu.tailBytes -= entryBytes(l.mu.tail[0])
		l.mu.tail[0] = nil
		l.mu.tail = l.mu.tail[1:]
	}
}

func entryBytes(e *log.Entry) (n int64) {
	for i := range e.Batches {
		n += int64(len(e.Batches[i].Batch))
	}
	return n
}
