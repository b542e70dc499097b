package feed

import (
	"slices"
	"time"
)

// ticket is a subscriber's place among those that wait for room for a large batch. It outlasts the pass that has dropped the batch. Room is
// reserved for a ticket when its turn comes, so that nobody else takes it while the batch is read again. The mutex of large guards it.
type ticket struct {
	since time.Time
	bytes int64
	// ready is closed when the room is granted. It is nil if the subscriber needs none.
	ready     chan struct{}
	isGranted bool
}

// enqueue puts a ticket behind those that have waited at least as long. Here and in grant and drop, the caller holds the mutex.
func (l *large) enqueue(t *ticket) {
	i := len(l.queue)
	for i > 0 && l.queue[i-1].since.After(t.since) {
		i--
	}
	l.queue = slices.Insert(l.queue, i, t)
	l.grant()
	l.watch()
}

// grant gives what room there is to the oldest tickets.
func (l *large) grant() {
	for len(l.queue) > 0 && l.bytes < l.size {
		t := l.queue[0]
		l.queue = l.queue[1:]
		l.bytes += t.bytes
		t.isGranted = true
		close(t.ready)
	}
}

// drop takes a ticket out of the queue, or returns the room that it was granted.
func (l *large) drop(t *ticket) {
	if t.isGranted {
		l.bytes -= t.bytes
	} else if t.ready != nil {
		l.queue = slices.DeleteFunc(l.queue, func(other *ticket) bool { return other == t })
	}
	t.ready, t.isGranted = nil, false
	l.grant()
}

// leave gives up a ticket, if the subscriber has one. Only that subscriber changes ready, so it may read it without the mutex.
func (l *large) leave(t *ticket) {
	if t.ready == nil {
		return
	}
	l.Lock()
	defer l.Unlock()
	l.drop(t)
}

// rejoin returns a ticket that has left to its former place.
func (l *large) rejoin(t *ticket) {
	l.Lock()
	defer l.Unlock()
	t.ready = make(chan struct{})
	l.enqueue(t)
}
