package feed

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

// A subscriber reads its snapshot and its backlog from the stores by itself, in passes. A pass holds a version, and a permit
// to read (admission.go). A slow client must not keep other subscribers waiting for that, or an erasure waiting for the version. So a pass
// that has waited too long for its client gives way: it ends early, and the next pass continues from the last token, as after a reconnection.

const (
	// patience is the least time that a pass may wait for its client before it gives way.
	patience = 100 * time.Millisecond
	// waitFactor is how many times its own working time a pass may wait. The next pass repeats that work up to the token, so the passes must
	// get longer for the subscriber to make progress.
	waitFactor = 4
)

var errGaveWay = errors.New("the pass has given way")

// catchUp sends the rest of the snapshot or difference that the subscriber has received in part, and then the changes up to a Position.
func (s *Subscription) catchUp(ctx context.Context, to log.Position) error {
	for s.at.inSpan() || s.at.from.Less(to) {
		if !s.at.inSpan() {
			s.at.to = to
		}
		p := &pass{Subscription: s, permit: s.feed.NewPermit(), isFirst: s.at.sent == 0}
		err := s.reading(ctx, later(s.at.end(), s.feed.lastErasure()), func(v *views.Held[*version.Version]) error { return p.run(ctx, v) })
		if errors.Is(err, errGaveWay) {
			err = nil
		}
		if p.sending != nil {
			err = cmp.Or(<-p.sending, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lastErasure returns the Position of the newest erasure. Its purge waits for the readers of earlier versions.
func (f *Feed) lastErasure() log.Position {
	erasures := f.o.Catalog.Erasures()
	if len(erasures) == 0 {
		return log.Position{}
	}
	return erasures[len(erasures)-1].At
}

// pass is one read of a snapshot or a range of changes (a span) for one subscriber, from one version of the stores.
type pass struct {
	*Subscription
	permit  *Permit
	isFirst bool // of its span
	version log.Position
	began   time.Time
	waited  time.Duration // for the client
	batches []*Batch      // that are not sent yet
	size    int
	// sending has the result of a send that was still running when the pass ended early.
	sending chan error
}

func (p *pass) run(ctx context.Context, v *views.Held[*version.Version]) error {
	share := p.feed.share
	rel, permit := share.reads.enter(p.result.rel.ID), p.permit
	defer share.reads.leave(rel)
	defer permit.Release()
	if err := permit.begin(ctx, rel, share.reads.passes); err != nil {
		return err
	}
	p.result.cover = func(before, after row.Row) error {
		hadRoom := permit.hasRoom()
		err := permit.coverRow(ctx, rel, before, after)
		if permit.hasRoom() != hadRoom { // The wait for room is no work, and earns no patience.
			p.began, p.waited = time.Now(), 0
		}
		return err
	}
	p.version, p.began = v.Value.At, time.Now()
	if p.at.snapshot && p.at.sent == 0 {
		p.at.from = v.Value.At
	}
	span := p.at
	w := &writer{span: span, relation: p.result.rel.Name, mark: p.result.mark, resumed: !p.request.Snapshot, most: share.batchBytes,
		lends: true, full: func(b *Batch) error { return p.add(ctx, b) }}
	err := p.result.readSpan(ctx, v, w)
	if errors.Is(err, errLong) {
		p.batches = append(p.batches, w.interrupt())
		return p.flush(ctx)
	}
	if err != nil {
		flushed := p.flush(ctx) // the events before a failing row are still due
		validErr := p.checked.valid(ctx)
		return cmp.Or(flushed, validErr, err) // rows of another definition may be the cause
	}
	b, err := w.end()
	if err != nil {
		return err
	}
	if b != nil {
		p.batches = append(p.batches, b)
	}
	err = p.flush(ctx)
	if err == nil || err == errGaveWay {
		p.at = token{from: span.end()}
	}
	return err
}

// readSpan reads the snapshot or the range of changes that w.span names, and passes the result's rows to w.
func (r *result) readSpan(ctx context.Context, held *views.Held[*version.Version], w *writer) error {
	return r.query.Evaluate(ctx, held, func(compute rowsOf) error {
		v, write := held.Value, r.rendered(compute, w.row)
		switch key, span := r.query.EventKey(), w.span; {
		case span.snapshot && !key.IsNull():
			return r.eventsOfKey(ctx, v, key, log.Position{}, span.from, write)
		case span.snapshot:
			return r.rowsAt(ctx, v, span.from, write)
		case span.naming != byCount:
			return r.restOfAppend(ctx, v, w, compute)
		case !key.IsNull():
			return r.eventsOfKey(ctx, v, key, span.from, span.to, r.byAppend(w, r.named(w, byDigest, write)))
		case r.namesEvents && r.rel.Events == nil && span.from.IsZero():
			return r.keptEvents(ctx, v, span.to, r.byAppend(w, r.named(w, byIndex, write)))
		default:
			return r.difference(ctx, v, span.from, span.to, r.byAppend(w, r.named(w, byIndex, write)))
		}
	})
}

// add gathers small batches, such as those of single events, for one write.
func (p *pass) add(ctx context.Context, b *Batch) error {
	p.batches = append(p.batches, b)
	p.size += b.Size()
	if p.size < p.feed.share.batchBytes() && !p.delaysErasure(b.after) {
		return nil
	}
	return p.flush(ctx)
}

// flush sends the gathered batches. If the client is too slow while others wait, it returns errGaveWay, possibly before the client has
// taken them.
func (p *pass) flush(ctx context.Context) error {
	batches, share := p.batches, p.feed.share
	if len(batches) == 0 {
		return nil
	}
	p.batches, p.size = nil, 0
	if err := p.admit(ctx, batches); err != nil {
		return err
	}
	p.at = batches[len(batches)-1].after
	batches, release, err := share.admit(batches, p.signer)
	if err != nil {
		return err
	}
	sent := make(chan error, 1)
	go func() {
		err := errs.Guard(func() error { return p.deliver(batches) })
		release()
		sent <- err
	}()
	if p.mustGiveWay() {
		p.sending = sent
		return errGaveWay
	}
	checks := time.NewTicker(patience)
	defer checks.Stop()
	for before, since := p.waited, time.Now(); ; {
		select {
		case err := <-sent:
			p.waited = before + time.Since(since)
			if err == nil && p.mustGiveWay() {
				return errGaveWay
			}
			return err
		case <-checks.C:
			p.waited = before + time.Since(since)
			if p.mustGiveWay() {
				p.sending = sent
				return errGaveWay
			}
		}
	}
}

func (p *pass) patienceLeft() time.Duration {
	// Few passes have room at a time, so the waits for stalled clients would add up. Only a client that reads gets to a second pass.
	if p.isFirst && p.permit.hasRoom() {
		return 0
	}
	worked := time.Since(p.began) - p.waited
	return max(patience, waitFactor*worked) - p.waited
}

func (p *pass) mustGiveWay() bool {
	return p.patienceLeft() <= 0 && (p.permit.isAwaited() || p.delaysErasure(p.at))
}

// delaysErasure reports whether an erasure waits for this read to release its version, and the subscriber could continue from a token
// afterwards.
func (p *pass) delaysErasure(at token) bool {
	return (!p.followsEvents() || at.outlastsChanges()) && p.version.Less(p.feed.lastErasure())
}

func later(a, b log.Position) log.Position {
	if a.Less(b) {
		return b
	}
	return a
}
