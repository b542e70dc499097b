package feed

import (
	"sync"
	"time"
	"unsafe"
)

// large is what subscribers are sending and cannot get in smaller pieces: long texts, and batches with all the rows of one event. It keeps
// one copy of each long text, however many subscribers have read or computed it. A subscriber's own read adds nothing while the total has
// reached the size of the share. It waits in a queue (queue.go), and meanwhile the clients that hold memory without reading are cut off
// (client.go).
type large struct {
	sync.Mutex
	size  int64
	texts map[string]*longText
	bytes int64
	// exempt is the size of the batches that have passed the queue because they are no larger than an ordinary one.
	exempt int64
	queue  []*ticket
	// clients are those whose sends hold any of the memory.
	clients   map[*Client]struct{}
	isWatched bool
	lastCut   time.Time
	halvings  int // of stallTime
}

type longText struct {
	text    []byte
	holders int
}

// View returns the bytes of a string without a copy, for a field of a Frame. Nobody may change them.
func View(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Hold counts the long texts of a batch towards the subscribers' memory until release is called, and shares them with other batches that
// have the same. It comes just before the batch is sent to the client, which may be nil.
func (f *Feed) Hold(c *Client, b *Batch) (release func()) {
	if len(b.loans) == 0 {
		return func() {}
	}
	f.share.large.Lock()
	defer f.share.large.Unlock()
	h := f.share.holdLarge(c, 0, b)
	h.begin()
	return h.release
}

// holding is the large memory of one send. It is nil if the send has none.
type holding struct {
	share       *share
	client      *Client
	texts       []*longText
	own, exempt int64
}

// admit is Feed.Hold for the batches of a subscriber's own read. If they are large and there is no room, it holds nothing, and the
// subscriber must wait until its ticket is ready.
func (s *share) admit(c *Client, t *ticket, batches []*Batch) (h *holding, ok bool) {
	size, lent, own := 0, 0, int64(0)
	for _, b := range batches {
		size, lent, own = size+len(b.texts), lent+b.lent, own+b.memory()
	}
	if size <= 4*s.batchBytes() { // Gathering makes up to twice the intended size, and the last row adds to that.
		own = 0
	}
	l := &s.large
	if own == 0 && lent == 0 {
		l.leave(t)
		return nil, true
	}
	l.Lock()
	defer l.Unlock()
	// Newcomers that share a text could keep it in memory for ever, so they do not pass a subscriber that has waited long.
	isOverdue := len(l.queue) > 0 && time.Since(l.queue[0].since) > stallTime
	need := own + int64(lent)
	switch {
	case t.isGranted, l.bytes < l.size, own == 0 && !isOverdue && l.hasLoans(batches):
		h = s.holdLarge(c, own, batches...)
	case size+lent <= chunkBytes && l.exempt < l.size:
		h = s.holdLarge(c, own, batches...)
		h.exempt = need
		l.exempt += need
	default:
		*t = ticket{since: time.Now(), bytes: need, ready: make(chan struct{})}
		l.enqueue(t)
		return nil, false
	}
	l.drop(t)
	return h, true
}

// hasLoans reports whether all long texts of the batches are being sent already. Here and in holdLarge, the caller holds the mutex.
func (l *large) hasLoans(batches []*Batch) bool {
	for _, b := range batches {
		for _, loan := range b.loans {
			if l.texts[stringOf(loan.text)] == nil {
				return false
			}
		}
	}
	return true
}

// holdLarge makes batches refer to the shared copies of their long texts, and counts those and own further bytes.
func (s *share) holdLarge(c *Client, own int64, batches ...*Batch) *holding {
	var texts []*longText
	var added int64
	for _, b := range batches {
		for i, l := range b.loans {
			t := s.large.texts[stringOf(l.text)]
			if t == nil {
				t = &longText{text: l.text}
				s.large.texts[stringOf(t.text)] = t
				added += int64(cap(t.text))
			}
			t.holders++
			b.loans[i].text, texts = t.text, append(texts, t)
		}
	}
	s.growLarge(own, added)
	if c != nil {
		s.large.clients[c] = struct{}{}
	}
	return &holding{share: s, client: c, texts: texts, own: own}
}

// begin marks the start of the send, from which the client has to take bytes.
func (h *holding) begin() {
	if h != nil && h.client != nil {
		now := time.Now()
		h.client.sending.Store(&progress{now, now})
	}
}

func (h *holding) release() {
	if h == nil {
		return
	}
	l := &h.share.large
	l.Lock()
	defer l.Unlock()
	if h.client != nil {
		h.client.sending.Store(nil)
		delete(l.clients, h.client)
	}
	var removed int64
	for _, t := range h.texts {
		t.holders--
		if t.holders == 0 {
			delete(l.texts, stringOf(t.text))
			removed += int64(cap(t.text))
		}
	}
	l.exempt -= h.exempt
	h.share.growLarge(-h.own, -removed)
}

// growLarge counts the bytes of batches, which hold counts in used, and those of long texts. The caller holds the mutex.
func (s *share) growLarge(own, texts int64) {
	s.used.Add(texts)
	s.large.bytes += own + texts
	s.large.grant()
}
