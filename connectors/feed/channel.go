package feed

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// keptBytes is how much of a query's recent changes its shared reader (channel) keeps for subscribers that are behind; the newest
	// change stays however large it is.
	keptBytes = 8 << 20
	// largeBytes is the largest change of one version that is read once for all subscribers. Each subscriber reads a larger change by
	// itself, in pieces.
	largeBytes = 4 << 20
	// checkEvery is how often an idle channel checks its user's privileges: a change of roles publishes no version.
	checkEvery = time.Second
)

// channel reads the changes of one user's query (a subject) once, for all its subscribers. Its goroutine runs while there are any. It waits
// for each new version, turns the changes into batches, and appends them to ring, which keeps the newest batches under consecutive numbers.
//
// A subscriber asks place for the channel's head and the next number, catches up to that head by itself, and then calls take for the batches
// from that number on. The channel never waits for a subscriber. If the wanted batch has left the ring, take reports that, and the subscriber
// catches up by itself again. The batches count towards the memory limit of all subscribers (share) until the ring and each subscriber have
// released them.
type channel struct {
	share  *share
	result *result
	cancel context.CancelFunc
	done   chan struct{}

	mu struct {
		sync.Mutex
		users int
		// head is the Position up to which the channel has read. ring has the newest batches up to there, and ring[0] has the number first.
		head    log.Position
		first   uint64
		ring    []*Batch
		size    int
		awaited int // subscribers that wait for head to move
		// news is closed and replaced when a batch arrives, or when head moves while it is awaited. It is closed for good when the channel
		// ends.
		news chan struct{}
		err  error // why it has ended
	}
}

// enter returns the channel of a definition, and starts it if necessary. The caller must call leave.
func (f *Feed) enter(ctx context.Context, of *definition) (*channel, error) {
	if c := f.join(of.subject, nil); c != nil {
		return c, nil
	}
	result, at, err := f.plan(ctx, of.request) // The channel needs its own Query, because a Query is for one goroutine.
	if err == nil && result.subject != of.subject {
		err = redefined(result.rel)
	}
	if err == nil {
		at, err = result.readableFrom(ctx, at)
	}
	if err != nil {
		return nil, cmp.Or(of.valid(ctx), err)
	}
	running, cancel := context.WithCancel(context.WithoutCancel(ctx)) // it outlives the subscriber that has opened it
	c := &channel{share: f.share, result: result, cancel: cancel, done: make(chan struct{})}
	c.mu.users, c.mu.news, c.mu.head = 1, make(chan struct{}), at
	if other := f.join(of.subject, c); other != nil {
		cancel()
		return other, nil
	}
	go func() {
		defer close(c.done)
		c.stop(c.run(running))
	}()
	return c, nil
}

// join counts one more user of the running channel for a query, and returns that channel. Where there is none, fresh takes its place unless
// it is nil.
func (f *Feed) join(of subject, fresh *channel) *channel {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c := f.mu.channels[of]; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.mu.err == nil {
			c.mu.users++
			return c
		}
	}
	if fresh != nil {
		f.mu.channels[of] = fresh
	}
	return nil
}

// leave ends the channel with its last subscriber.
func (f *Feed) leave(c *channel) {
	of := c.result.subject
	f.mu.Lock()
	c.mu.Lock()
	c.mu.users--
	last := c.mu.users == 0
	c.mu.Unlock()
	if last && f.mu.channels[of] == c {
		delete(f.mu.channels, of)
	}
	f.mu.Unlock()
	if last {
		c.cancel()
		<-c.done
		c.share.release(c.mu.ring...) // nobody else has the channel any more
	}
}

func (c *channel) stop(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.err = err
	close(c.mu.news)
	c.mu.news = nil
}

func (c *channel) run(ctx context.Context) error {
	at := c.mu.head // nobody else changes it
	var newest []*Batch
	retire := func() {
		for _, b := range newest {
			b.retire()
		}
	}
	defer retire()
	for {
		next := at
		next.Sequence++
		patience, cancel := context.WithTimeout(ctx, checkEvery)
		held, err := c.result.o.acquire(patience, c.result.rel, next)
		cancel()
		if errs.Is(err, errs.Canceled) && ctx.Err() == nil {
			if err := c.result.valid(ctx); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return err
		}
		batches, large, err := c.read(ctx, at, held)
		at = held.Value.At
		if err = errors.Join(err, held.Release()); err != nil {
			c.share.release(batches...)
			return err
		}
		if len(batches) > 0 || large { // A batch may be kept here only while the ring counts it.
			retire()
			newest = batches
		}
		c.advance(at, batches, large)
	}
}

func (c *channel) isShared() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.users > 1
}

var errLarge = errors.New("too much to keep for all subscribers")

// read returns the batches of the changes from a Position up to the version. The caller releases them in c.share, which counts their
// memory. large is set if they are too much to keep, and each subscriber must read them by itself.
func (c *channel) read(ctx context.Context, from log.Position, held *views.Held[*version.Version]) (batches []*Batch, large bool, err error) {
	r, v := c.result, held.Value
	if err := r.valid(ctx); err != nil {
		return nil, false, err
	}
	if err := r.running(v); err != nil {
		return nil, false, err
	}
	if changed := v.View(r.rel.ID).Changed; !changed.IsZero() && !from.Less(changed) && !r.gathers(v) {
		return nil, false, nil
	}
	// A single subscriber reads wide rows by itself. They are then not read twice, and not at all while it is stalled.
	rel, permit := c.share.reads.enter(r.rel.ID), Permit{admission: c.share.reads, declinesRoom: !c.isShared()}
	defer c.share.reads.leave(rel)
	defer permit.Release()
	if err := permit.begin(ctx, rel, rel.channels); errors.Is(err, errLarge) {
		return nil, true, nil
	} else if err != nil {
		return nil, false, err
	}
	r.cover = func(before, after row.Row) error { return permit.coverRow(ctx, rel, before, after) }
	size := 0
	keep := func(b *Batch) error {
		size += b.Size()
		if size > largeBytes || size > smallBytes && c.share.full() {
			return errLarge
		}
		b.newest = true
		c.share.hold(b)
		batches = append(batches, b)
		return nil
	}
	w := &writer{span: token{from: from, to: v.At}, mark: r.mark, most: c.share.batchBytes, full: keep}
	write := func(key, before, after []byte, sort string) error {
		if len(before)+len(after) > largeBytes { // A copy in a batch would only be dropped.
			return errLarge
		}
		return w.row(key, before, after, sort)
	}
	var last *Batch
	err = r.query.Evaluate(ctx, held, func(compute rowsOf) error {
		return r.difference(ctx, v, from, v.At, r.named(w, byIndex, r.rendered(compute, write)))
	})
	if err == nil {
		last, err = w.end()
	}
	if last != nil {
		err = keep(last)
	}
	if err == nil {
		return batches, false, nil
	}
	c.share.release(batches...)
	if errors.Is(err, errLarge) || errors.Is(err, errLong) || errs.Is(err, errs.NotFound) { // each subscriber reads it, or finds that it is gone
		return nil, true, nil
	}
	return nil, false, err
}

// advance moves the channel's head, adds batches to the ring, and wakes the subscribers. If large is set, the change was too large to keep.
func (c *channel) advance(to delta.Position, batches []*Batch, large bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.head = to
	switch {
	case large: // a gap in the numbers: a subscriber that comes to it reads by itself
		c.share.release(c.mu.ring...)
		c.mu.first += uint64(len(c.mu.ring)) + 1
		c.mu.ring, c.mu.size = nil, 0
	case len(batches) > 0:
		for _, b := range batches {
			c.mu.ring = append(c.mu.ring, b)
			c.mu.size += b.Size()
		}
		for len(c.mu.ring) > len(batches) && (c.mu.size > keptBytes || c.mu.size > smallBytes && c.share.busy()) {
			c.share.release(c.mu.ring[0])
			c.mu.size -= c.mu.ring[0].Size()
			c.mu.ring[0] = nil
			c.mu.ring = c.mu.ring[1:]
			c.mu.first++
		}
	case c.mu.awaited == 0:
		return
	}
	close(c.mu.news)
	c.mu.news = make(chan struct{})
}

// place waits until the channel's head is at or after a Position. It returns the head, and the number that the next batch will have.
func (c *channel) place(ctx context.Context, after log.Position) (head log.Position, next uint64, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.mu.err == nil && c.mu.head.Less(after) {
		news := c.mu.news
		c.mu.awaited++
		c.mu.Unlock()
		select {
		case <-news:
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		c.mu.Lock()
		c.mu.awaited--
		if err != nil {
			return head, 0, err
		}
	}
	return c.mu.head, c.mu.first + uint64(len(c.mu.ring)), c.mu.err
}

// take waits for the batches from the number next on, and appends some of them to into. The caller releases them in c.share, which counts
// their memory. ok is false if the ring no longer has them. If idle fires before a batch arrives, take returns no batches, and the
// channel's head.
func (c *channel) take(ctx context.Context, into []*Batch, next uint64, idle <-chan time.Time) (_ []*Batch, head log.Position, ok bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case next < c.mu.first:
			return nil, head, false, nil
		case next < c.mu.first+uint64(len(c.mu.ring)):
			for rest, size := c.mu.ring[next-c.mu.first:], 0; len(rest) > 0 && size < chunkBytes; rest = rest[1:] {
				into = append(into, rest[0])
				size += rest[0].Size()
			}
			c.share.hold(into...)
			return into, c.mu.head, true, nil
		case c.mu.err != nil:
			return nil, head, false, c.mu.err
		}
		news := c.mu.news
		c.mu.Unlock()
		timeout := false
		select {
		case <-news:
		case <-idle:
			timeout = true
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		c.mu.Lock()
		if err != nil {
			return nil, head, false, err
		}
		if timeout && next == c.mu.first+uint64(len(c.mu.ring)) && c.mu.err == nil {
			return nil, c.mu.head, true, nil
		}
	}
}
