package external

import (
	"context"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

// item is a submitted append that waits for the writer to order it, which gives it a Position. It may also be a note: a record of
// __commits that has no Position, such as a change of properties.
type item struct {
	ctx    context.Context
	append log.Append
	topics []log.TopicRecord
	bulk   *bulk // has its records, if they are not in append
	// note builds the record of an item that is not an append. A nil record means that there is nothing to write.
	note func(*log.Properties) (*commit, error)

	// Only the writer uses these fields once the item is queued.
	prepared bool
	bindings []binding
	begins   []ref // where the topics begin that it declares
	alone    bool  // it must not share a batch
	tries    int
	offsets  map[int]int64 // of its batches in the current try

	answered chan struct{}
	// mu is held while the functions of append.Turn run, so that none does after Submit has returned.
	mu struct {
		sync.Mutex
		done   bool
		ticket *log.Ticket
		err    error
	}
}

// answer ends Submit with what f returns, unless it has ended. It reports whether the item was ordered.
func (it *item) answer(f func() (*log.Ticket, error)) bool {
	it.mu.Lock()
	defer it.mu.Unlock()
	if !it.mu.done {
		it.mu.done = true
		it.mu.ticket, it.mu.err = f()
		close(it.answered)
	}
	return it.mu.err == nil
}

func (it *item) refuse(err error) { it.answer(func() (*log.Ticket, error) { return nil, err }) }

func (it *item) isAnswered() bool {
	select {
	case <-it.answered:
		return true
	default:
		return false
	}
}

// check reports whether the item may still be ordered, and refuses it otherwise.
func (it *item) check() bool {
	it.mu.Lock()
	done, err := it.mu.done, log.Failed(it.append.After...)
	if !done && err == nil && it.append.Turn.Check != nil {
		err = it.append.Turn.Check()
	}
	it.mu.Unlock()
	if err != nil {
		it.refuse(err)
	}
	return !done && err == nil
}

// checkAgainst calls the item's log.Append.Check with the entries that are ordered and not yet committed, and refuses the item if it fails.
func (it *item) checkAgainst(uncommitted []*ordered) {
	if it.append.Check == nil {
		return
	}
	var pending []log.Entry
	for _, o := range uncommitted {
		if o.entry != nil {
			pending = append(pending, *o.entry)
		}
	}
	var err error
	it.mu.Lock()
	if !it.mu.done {
		err = it.append.Check(pending)
	}
	it.mu.Unlock()
	if err != nil {
		it.refuse(err)
	}
}

// queue holds the items that wait for the writer. It needs no limit, because the caller of each item is blocked.
type queue struct {
	wake chan struct{} // capacity 1: the writer has something to do
	mu   struct {
		sync.Mutex
		items  []*item
		closed error
		term   uint64 // of a Member
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// waiting returns the items that have no answer yet, oldest first.
func (q *queue) waiting() []*item {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.items = slices.DeleteFunc(q.mu.items, (*item).isAnswered)
	return slices.Clone(q.mu.items)
}

// close refuses everything from now on.
func (q *queue) close(cause error) {
	q.mu.Lock()
	if q.mu.closed == nil {
		q.mu.closed = cause
	}
	q.mu.Unlock()
	for _, it := range q.waiting() {
		it.refuse(cause)
	}
}

// open lets a closed queue accept items again, for a Member's new term as the writer.
func (q *queue) open(term uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.closed, q.mu.term = nil, term
}

// await queues an item and waits until it is ordered. If ctx ends first, it never will be.
func (q *queue) await(ctx context.Context, it *item) (*log.Ticket, error) {
	it.ctx, it.answered = ctx, make(chan struct{})
	q.mu.Lock()
	closed := q.mu.closed
	if term, ok := ctx.Value(termKey{}).(uint64); ok && closed == nil && term != q.mu.term {
		closed = errNotWriter
	}
	q.mu.items = slices.DeleteFunc(q.mu.items, (*item).isAnswered)
	if closed == nil {
		q.mu.items = append(q.mu.items, it)
	}
	q.mu.Unlock()
	if closed != nil {
		return nil, closed
	}
	signal(q.wake)
	select {
	case <-it.answered:
	case <-ctx.Done():
		it.refuse(canceled(ctx))
	}
	return it.mu.ticket, it.mu.err
}

// canceled is the error of a wait that ctx has ended.
func canceled(ctx context.Context) error {
	if cause := context.Cause(ctx); cause != ctx.Err() {
		return cause
	}
	return errs.New(errs.Canceled, "waiting for the Kafka cluster: %w", ctx.Err())
}

// inspect parses the batches of a and checks everything about them that does not depend on the log's state.
func inspect(a log.Append) (*item, error) {
	a.Turn.First = a.Turn.First || a.Check != nil
	it := &item{append: a}
	for i := range a.Batches {
		pb := &a.Batches[i]
		pb.Records = 0
		for rest, first := pb.Batch, true; len(rest) > 0 || first; first = false {
			b, next, err := record.Parse(rest)
			if err == nil {
				err = b.ValidateProduced()
			}
			if err == nil && b.Transactional() {
				err = errs.New(errs.Unsupported, "transactions of Kafka clients must be sent to the Kafka cluster")
			}
			if err == nil && pb.Partition.Topic == log.CatalogTopicID {
				it.topics, err = topics.Records(it.topics, b)
			}
			if err != nil {
				return nil, errs.New(errs.KindOf(err), "batch %d: %w", i, err)
			}
			pb.Records += b.Offsets()
			it.alone = it.alone || b.Codec() != record.None || pb.Partition.Topic == log.CatalogTopicID
			rest = next
		}
	}
	for _, e := range a.Expect {
		it.alone = true
		if e.Key != nil {
			return nil, errs.New(errs.Unsupported, "an expectation on a key needs a key index, which a log on a Kafka cluster does not have")
		}
	}
	return it, nil
}

// Submit: see log.Log and log.SharedLog. After an error nothing was appended.
func (l *Log) Submit(ctx context.Context, a log.Append) (*log.Ticket, error) {
	if len(a.Batches) == 0 {
		return nil, errs.New(errs.Invalid, "an append must name at least one partition")
	}
	it, err := inspect(a)
	if err != nil {
		return nil, err
	}
	return l.enqueue(ctx, it)
}

// enqueue announces the topics that an append drops, and waits until it is ordered.
func (l *Log) enqueue(ctx context.Context, it *item) (*log.Ticket, error) {
	for _, r := range it.topics {
		if id, _ := topics.ParseID(r.ID); r.Dropped && l.opts.Dropping != nil {
			l.opts.Dropping(ctx, id)
		}
	}
	return l.queue.await(ctx, it)
}

// submitter is a log whose Submit is replaced.
type submitter struct {
	log.Log
	submit func(log.Append) (*log.Ticket, error)
}

func (s submitter) Submit(_ context.Context, a log.Append) (*log.Ticket, error) { return s.submit(a) }

// Produce: see log.Log. Admission hooks run when the append has its turn.
func (l *Log) Produce(ctx context.Context, a log.Append) (*log.Ticket, error) {
	if !slices.ContainsFunc(a.Batches, func(b log.PartitionBatch) bool { return l.hooks.Get(b.Partition.Topic) != nil }) {
		return l.hooks.Produce(ctx, l, a)
	}
	a.Turn = log.Turn{First: true, Take: func(ctx context.Context, a log.Append, order func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		return l.hooks.Produce(ctx, submitter{l, order}, a)
	}}
	return l.Submit(ctx, a)
}

// ChangeProperties: see log.Log. One record of __commits holds the change, which bounds it.
func (l *Log) ChangeProperties(ctx context.Context, decide func(p *log.Properties) (map[string][]byte, error)) error {
	return l.note(ctx, func(p *log.Properties) (*commit, error) {
		changes, err := decide(p)
		if err == nil {
			err = p.Check(changes)
		}
		if err != nil || len(changes) == 0 {
			return nil, err
		}
		c := &commit{properties: changes}
		if size := len(c.encode(nil)); size > maxBatch {
			return nil, errs.New(errs.Limit, "%d bytes of properties change at once, the limit on a Kafka cluster is %d", size, maxBatch)
		}
		return c, nil
	})
}

// note writes a record of __commits that is not an append, and waits until it is durable.
func (l *Log) note(ctx context.Context, make func(*log.Properties) (*commit, error)) error {
	t, err := l.queue.await(ctx, &item{note: make})
	if err != nil || t == nil {
		return err
	}
	return t.Wait(ctx)
}
