package feed

import (
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
)

// writer puts the frames of one span, which is a snapshot or the difference between two Positions, into batches, and gives each frame its
// token. It holds the latest frame back until it knows whether another follows, because the last frame must mark the end of the span.
type writer struct {
	// span is what is written. Its first span.sent rows are left out, because the subscriber has them.
	span     token
	relation string // named by the progress frame that ends a span without rows
	mark     string // follows each token
	// resumed says that the subscriber has got the beginning of a snapshot on another connection.
	resumed bool
	// When a batch has grown to most() bytes, it is passed to full.
	most func() int
	full func(*Batch) error
	// lends says that the batches are for one subscriber, and may refer to long texts.
	lends bool

	// event is the token of the event whose rows are being written.
	event   token
	rows    int64
	sum     uint64
	batch   *Batch
	pending Frame // Type is "" when there is none
	place   token // the token of pending
}

var errDiverged = errs.New(errs.NotFound, "the rows before the token are not the ones that were sent")

// count returns the token of the next row, and whether the subscriber lacks that row.
func (w *writer) count(key, before, after []byte) (at token, isNew bool, err error) {
	w.rows++
	if w.event.naming != byCount {
		return w.countInEvent(after)
	}
	w.sum = xxh3.HashSeed(after, xxh3.HashSeed(before, xxh3.HashSeed(key, w.sum)))
	at = w.span
	at.sent, at.sum = w.rows, w.sum&sumMask
	if w.rows == w.span.sent && at.sum != w.span.sum {
		return at, false, errDiverged
	}
	return at, w.rows > w.span.sent, nil
}

func (w *writer) countInEvent(object []byte) (at token, isNew bool, err error) {
	w.event.sent++
	w.event.sum = xxh3.HashSeed(object, w.event.sum)
	if !w.resumesEvent() {
		return w.event, true, nil
	}
	if w.event.sent == w.span.sent && w.event.sum&sumMask != w.span.sum {
		return w.event, false, errDiverged
	}
	return w.event, w.event.sent > w.span.sent, nil
}

// resumesEvent reports whether the subscriber has some rows of the current event.
func (w *writer) resumesEvent() bool { return w.span.inEvent && w.event.event == w.span.event }

// endEvent gives the current event's last row the token of the whole event.
func (w *writer) endEvent() error {
	if w.resumesEvent() && w.event.sent > 0 && w.event.sent < w.span.sent {
		return errDiverged
	}
	w.event.sent, w.event.inEvent = 1, false
	if w.place.inEvent {
		w.place = w.event
	}
	return nil
}

func (w *writer) row(key, before, after []byte, sort string) error {
	at, isNew, err := w.count(key, before, after)
	if !isNew {
		return err
	}
	f := Frame{Type: "change", Key: key, Before: before, After: after, Sort: sort}
	switch {
	case w.span.snapshot && !w.resumed: // the rest of a snapshot comes as inserts: a client may clear its rows when a snapshot begins
		f.Type = "snapshot"
	case before == nil:
		f.Op = "insert"
	case after == nil:
		f.Op = "delete"
	default:
		f.Op = "update"
	}
	return w.put(f, at)
}

func (w *writer) newBatch() *Batch { return &Batch{lends: w.lends} }

func (w *writer) put(f Frame, at token) error {
	if w.batch == nil {
		w.batch = w.newBatch()
	}
	w.addPending(w.batch)
	w.pending, w.place = f, at
	// A batch never ends inside an event: a read may end after any batch, and the next read may find other rows for that event.
	if w.batch.Size() < w.most() || w.batch.after.inEvent {
		return nil
	}
	b := w.batch
	w.batch = w.newBatch()
	return w.full(b)
}

func (w *writer) addPending(b *Batch) {
	if w.pending.Type != "" {
		w.pending.Token = w.place.String() + w.mark
		b.Add(&w.pending)
		b.after = w.place
	}
}

// interrupt returns the last batch of a read that has stopped early, after a whole event.
func (w *writer) interrupt() *Batch {
	b := w.batch
	if b == nil {
		b = w.newBatch()
	}
	w.addPending(b)
	b.after = w.event
	b.Add(&Frame{Type: "progress", Relation: w.relation, Token: b.after.String() + w.mark})
	return b
}

// end returns the last batch, whose last frame marks the end of the snapshot or transaction. It returns nil if no row has changed.
func (w *writer) end() (*Batch, error) {
	switch {
	case w.rows < w.span.sent && w.span.naming == byCount:
		return nil, errDiverged
	case w.pending.Type != "":
	case w.rows == 0 && !w.span.inSpan():
		return nil, nil
	default:
		w.batch, w.pending = w.newBatch(), Frame{Type: "progress", Relation: w.relation}
	}
	w.batch.after, w.pending.End = token{from: w.span.end()}, "transaction"
	w.pending.Token = w.batch.after.String() + w.mark
	if w.span.snapshot {
		w.pending.End = "snapshot"
	}
	w.batch.Add(&w.pending)
	return w.batch, nil
}
