package external

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file writes a group of our appends (items) in one Kafka transaction. Their records are produced first, which reveals their offsets.
// Except in sharded topics, Positions must rise with a partition's offsets. So the records of other producers ("foreign") with lower offsets
// get their Positions ("are ordered") next, and the group last. If foreign records lie between the batches of one append, each batch gets a
// Position of its own as a "piece", and the append itself commits the pieces.

// maxTries is how often an append may meet errBehind before it fails.
const maxTries = 10

// requestBytes bounds the batches that are sent together. A broker answers a request that is too large only by closing the connection, so
// that request would be repeated for ever.
const requestBytes = int(limit.KafkaRequest / 4)

var (
	// errWithdrawn means that the cluster has accepted a group's records, and that they must not be committed. The items that have no answer are
	// written again.
	errWithdrawn = errors.New("an append that was written together with this one was refused")
	// errBehind means that the foreign records below ours cannot be ordered in this round.
	errBehind = fmt.Errorf("%w: records of other producers must be read first", errWithdrawn)
)

// transaction is the state of writing one group. A sending is one batch for the cluster.
type transaction struct {
	*writer
	items    []*item
	sendings []*sending
	// last is the newest sending of each partition.
	last map[log.Partition]*sending
	// pieces has a refPiecesEnd for each partition in which the append has pieces.
	pieces []ref
	fenced []*scan
}

// write sends a group's records, orders the foreign records that got lower offsets, and then the group. After an error the Kafka
// transaction must be aborted.
func (w *writer) write(ctx context.Context, group []*item) (err error) {
	t := &transaction{writer: w, items: group, last: map[log.Partition]*sending{}}
	defer t.unfence()
	for _, it := range group {
		it.offsets = map[int]int64{}
	}
	if k := group[0].bulk; k != nil {
		err = t.sendBulk(ctx, k)
	}
	if err == nil {
		err = t.send(ctx, group[0].append.Batches, group[1:])
	}
	if err == nil {
		err = t.orderBelow(ctx)
	}
	if err == nil {
		err = t.orderOwn(ctx)
	}
	for _, it := range group {
		if errors.Is(err, errBehind) {
			it.tries++
			if it.tries >= maxTries {
				it.refuse(errs.New(errs.Conflict, "could not serialize access: other producers write faster than their records are read").WithHint("Retry the transaction."))
			}
		}
	}
	return err
}

// send writes batches of the first item, with those of more items, one batch of each partition at a time.
func (t *transaction) send(ctx context.Context, batches []log.PartitionBatch, more []*item) error {
	left, err := t.pack(batches, more)
	if err != nil {
		for _, it := range t.items {
			it.alone = true
			if len(t.items) == 1 {
				it.refuse(err)
			}
		}
		return err
	}
	t.sendings = append(t.sendings, left...)
	for len(left) > 0 {
		now, round, later := map[place][]byte{}, map[place]*sending{}, []*sending(nil)
		size := 0
		for _, s := range left {
			if round[s.at] == nil {
				size += len(s.batch)
			}
			// The size only rises, so no batch overtakes an earlier one of its partition.
			if round[s.at] != nil || len(round) > 0 && size > requestBytes {
				later = append(later, s)
				continue
			}
			round[s.at], now[s.at] = s, s.batch
		}
		done := t.log.status.writing()
		got, err := t.producer.produce(ctx, now)
		done()
		if err != nil {
			t.blame(ctx, round, got)
			return err
		}
		for at, s := range round {
			s.base = got[at].base
			record.SetBaseOffset(s.batch, s.base)
			if got[at].appendTime >= 0 {
				record.SetLogAppendTime(s.batch, got[at].appendTime)
			}
		}
		left = later
	}
	return nil
}

// pack builds the batches for the cluster.
func (t *transaction) pack(batches []log.PartitionBatch, more []*item) (out []*sending, err error) {
	packers := map[log.Partition]*packer{}
	var order []*packer
	for i, it := range append(t.items[:1:1], more...) {
		if i > 0 {
			batches = it.append.Batches
		}
		for index, b := range batches {
			k := packers[b.Partition]
			if k == nil {
				at := t.log.placeFor(it, b.Partition)
				k = &packer{at: at, partition: b.Partition, most: t.log.batchLimit(at.topic), shared: len(more) > 0}
				packers[b.Partition], order = k, append(order, k)
			}
			if err := k.add(it, index, b.Batch); err != nil {
				return nil, err
			}
		}
	}
	for _, k := range order {
		if err := k.flush(); err != nil {
			return nil, err
		}
		out = append(out, k.out...)
	}
	return out, nil
}

// untakable reports whether sending a batch again would meet the same fault.
func untakable(fault error) bool {
	return slices.ContainsFunc([]error{kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.PolicyViolation,
		kerr.TopicAuthorizationFailed, kerr.InvalidTopicException}, func(e error) bool { return errors.Is(fault, e) })
}

// blame refuses the appends whose batches the cluster will never accept. Those that shared a batch try again alone.
func (t *transaction) blame(ctx context.Context, sent map[place]*sending, got map[place]produced) {
	for at, s := range sent {
		fault, kind := got[at].err, errs.Invalid
		switch {
		case errors.Is(fault, kerr.UnknownTopicOrPartition):
			kind = errs.Unavailable
			signal(t.log.look)
		case !untakable(fault):
			continue
		case errors.Is(fault, kerr.TopicAuthorizationFailed):
			kind = errs.Denied
		case errors.Is(fault, kerr.MessageTooLarge), errors.Is(fault, kerr.RecordListTooLarge):
			before := t.log.batchLimit(at.topic)
			_, _ = t.log.describe(ctx, at.topic)
			if t.log.batchLimit(at.topic) < before {
				continue // the next try sends smaller ones
			}
			kind, fault = errs.Limit, fmt.Errorf("%w: %w", log.ErrTooLarge, fault)
		}
		refusal := errs.New(kind, "the Kafka cluster does not accept a record for topic %s: %w", at.topic, fault)
		if errors.Is(fault, kerr.InvalidRecord) && t.log.settingsOf(at.topic).compact {
			refusal = refusal.WithHint("The topic is compacted, so it takes only records with keys. SQL writes none for a stream.")
		}
		for _, sp := range s.spans {
			sp.item.alone = true
			if s.spans[0].item == s.spans[len(s.spans)-1].item {
				sp.item.refuse(refusal)
			}
		}
	}
}

// orderBelow orders the foreign records below each of our batches. An append that has some between its own batches becomes a transaction of
// pieces, which takes effect after all of them.
func (t *transaction) orderBelow(ctx context.Context) error {
	split, ends := map[log.Partition]bool{}, map[log.Partition]int64{}
	for _, s := range t.sendings {
		end, again := ends[s.partition]
		ends[s.partition] = s.end()
		if !again {
			t.fence(s.partition, s.base)
		}
		split[s.partition] = split[s.partition] || again && end != s.base
	}
	for _, s := range t.sendings {
		if err := t.orderBefore(ctx, s); err != nil {
			return err
		}
		if split[s.partition] && t.log.scanner.get(s.partition) != nil {
			if err := t.orderPiece(ctx, s); err != nil {
				return err
			}
		}
	}
	t.sendings = slices.DeleteFunc(t.sendings, func(s *sending) bool { return s.piece })
	return nil
}

// fence keeps the records from an offset on from being ordered before ours.
func (t *transaction) fence(p log.Partition, offset int64) {
	if s := t.log.scanner.get(p); s != nil {
		s.fence, t.fenced = offset, append(t.fenced, s)
	}
}

func (t *transaction) unfence() {
	for _, s := range t.fenced {
		s.fence = noFence
	}
}

// orderBefore orders what others have put between our last batch of a partition and s.
func (t *transaction) orderBefore(ctx context.Context, s *sending) error {
	before := t.last[s.partition]
	t.last[s.partition] = s
	if before != nil && before.end() == s.base {
		return nil
	}
	scan := t.log.scanner.get(s.partition)
	if scan == nil {
		return t.checkUnscanned(ctx, s, before)
	}
	if before == nil && s.base < scan.next {
		err := t.log.replaced(s.at.topic)
		for _, sp := range s.spans {
			sp.item.refuse(err)
		}
		return errWithdrawn
	}
	t.fence(s.partition, s.base)
	if before == nil && scan.afterOwn && !scan.awaits && scan.next+1 == s.base {
		return nil // only our last marker fits between
	}
	return t.reach(ctx, scan, s.base)
}

// checkUnscanned refuses an append that writes after foreign records of a topic that it declares itself: they could get no earlier Position.
func (t *transaction) checkUnscanned(ctx context.Context, s, before *sending) error {
	it := s.spans[0].item
	if isInternal(s.at.topic) || t.log.isRanged(s.partition.Topic) {
		return nil
	}
	b, _ := t.log.Bounds(s.partition)
	for _, r := range it.begins {
		if r.partition == s.partition {
			b.End = max(b.End, r.base)
		}
	}
	if before != nil {
		b.End = before.end()
	}
	foreign := false
	err := t.log.cluster.each(ctx, binding{Name: s.at.topic}, s.partition.Index, b.End, s.base, func(b record.Batch) {
		foreign = foreign || !b.Control() && !t.log.ours(b)
	})
	if err == nil && foreign {
		it.refuse(errHistory(s.at.topic))
		return errWithdrawn
	}
	return err
}

func errHistory(topic string) error {
	return errs.New(errs.Conflict, "could not serialize access: topic %s has records that the transaction has not seen", topic).
		WithHint("Commit the definition first, and write to the relation in a later transaction.")
}

// orderPiece assigns one batch a Position of its own. Its records take effect with the group's append.
func (t *transaction) orderPiece(ctx context.Context, s *sending) error {
	if err := t.checkOpenKeys(ctx, s); err != nil {
		return err
	}
	r := ref{kind: refPiece, partition: s.partition, base: s.base, count: s.count, producer: t.producer.who.ID}
	i := slices.IndexFunc(t.pieces, func(p ref) bool { return p.partition == s.partition })
	if i < 0 {
		i, r.opens = len(t.pieces), []opening{{r.producer, s.base}}
		t.pieces = append(t.pieces, ref{kind: refPiecesEnd, partition: s.partition, count: 1, producer: r.producer, first: s.base})
	}
	t.pieces[i].base, s.piece = s.end(), true
	t.locate(s)
	o := t.order(&log.Entry{}, []ref{r}, nil)
	o.own, o.absent = true, true
	t.log.scanner.passed(s.partition, s.end(), false)
	t.fence(s.partition, s.end())
	return nil
}

// locate notes the first offset of each submitted batch that has records in s.
func (t *transaction) locate(s *sending) {
	at := s.base
	for _, sp := range s.spans {
		if _, known := sp.item.offsets[sp.batch]; !known {
			sp.item.offsets[sp.batch] = at
		}
		at += sp.count
	}
}

// orderOwn assigns the group its Positions, if each of its appends still may have one.
func (t *transaction) orderOwn(ctx context.Context) error {
	refs, batches := map[*item][]ref{}, map[*item][]log.PartitionBatch{}
	for _, s := range t.sendings {
		t.locate(s)
		if err := t.checkOpenKeys(ctx, s); err != nil {
			return err
		}
		shown, err := s.shown()
		if err != nil {
			return err
		}
		for i, b := range shown {
			it := s.spans[i].item
			if n := len(refs[it]) - 1; n >= 0 && refs[it][n].partition == s.partition && refs[it][n].end() == b.BaseOffset {
				refs[it][n].count += int64(b.Records)
				batches[it][n].Records += b.Records
				batches[it][n].Batch = append(batches[it][n].Batch, b.Batch...)
				continue
			}
			refs[it] = append(refs[it], ref{kind: refOwn, partition: s.partition, base: b.BaseOffset, count: int64(b.Records)})
			batches[it] = append(batches[it], b)
		}
	}
	fit := true
	for _, it := range t.items {
		if err := t.expectations(it); err != nil {
			it.refuse(err)
		}
		it.checkAgainst(t.ordered)
		fit = it.check() && fit
	}
	for _, it := range t.items {
		if !fit || !t.take(ctx, it, refs[it], batches[it]) {
			return errWithdrawn
		}
	}
	for p, s := range t.last {
		t.log.scanner.passed(p, s.end(), s.piece)
	}
	return nil
}

// take orders one append through its Turn.
func (t *transaction) take(ctx context.Context, it *item, refs []ref, batches []log.PartitionBatch) bool {
	order := func(a log.Append) (*log.Ticket, error) {
		e := &log.Entry{Txn: a.Txn, Batches: batches, Attachment: a.Attachment}
		for _, r := range t.pieces {
			marker, err := endBatch(r, record.Batch{})
			if err != nil {
				return nil, err
			}
			e.Batches, e.Commits = append(e.Batches, marker), append(e.Commits, r.txnRange())
			if it.bulk == nil {
				e.Attachment = nil // it describes the batches as they were submitted
			}
		}
		offsets := make([]int64, len(a.Batches))
		for i := range offsets {
			offsets[i] = it.offsets[i]
		}
		o := t.order(e, slices.Concat(it.begins, refs, t.pieces), offsets)
		o.own, o.topics, o.commit.bindings = true, it.topics, it.bindings
		return o.ticket, nil
	}
	return it.answer(func() (*log.Ticket, error) {
		if take := it.append.Turn.Take; take != nil {
			return take(ctx, it.append, order)
		}
		return order(it.append)
	})
}

// checkOpenKeys refuses appends that write a key of a table which an open foreign transaction has written. That transaction would take
// effect after ours, but compaction would keep our record, which has the higher offset.
func (t *transaction) checkOpenKeys(ctx context.Context, s *sending) error {
	scan := t.log.scanner.get(s.partition)
	if scan == nil || len(scan.open) == 0 || t.log.hooks.Get(s.partition.Topic) == nil {
		return nil
	}
	theirs := map[string]bool{}
	for producer := range scan.open {
		batches, err := t.records(ctx, scan, producer, s.base)
		if err != nil {
			return err
		}
		for _, b := range batches {
			_ = eachRecord(b.Batch, func(r record.Record) { theirs[string(r.Key)] = true }) // its reader reports damage
		}
	}
	var refused error
	err := eachRecord(s.batch, func(r record.Record) {
		if r.Key != nil && theirs[string(r.Key)] {
			s.itemAt(r.Offset).refuse(errs.New(errs.Conflict, "could not serialize access: an open Kafka transaction has written the same key of topic %s", s.at.topic).
				WithHint("Retry the transaction."))
			refused = errWithdrawn
		}
	})
	return cmp.Or(err, refused)
}
