package feed

import (
	"sync"
	"unsafe"
)

// large is what subscribers are sending and cannot get in smaller pieces: long texts, and batches with all the rows of one event. It keeps
// one copy of each long text, however many subscribers have read or computed it. A subscriber's own read adds nothing while the total has
// reached the size of the share. Only sends hold any, and those end by their timeout, so the wait for room ends too.
type large struct {
	sync.Mutex
	texts map[string]*longText
	bytes int64
	// freed is nil while there is room, and is closed when there is room again.
	freed chan struct{}
}

type longText struct {
	text    []byte
	holders int
}

// View returns the bytes of a string without a copy, for a field of a Frame. Nobody may change them.
func View(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Hold counts the long texts of a batch towards the subscribers' memory until release is called, and shares them with other batches that
// have the same. It comes before the batch is sent.
func (f *Feed) Hold(b *Batch) (release func()) {
	if len(b.loans) == 0 {
		return func() {}
	}
	f.share.large.Lock()
	defer f.share.large.Unlock()
	return f.share.holdLarge(0, b)
}

// admit is Feed.Hold for the batches of a subscriber's own read. If they are large and there is no room, it holds nothing and returns a
// channel to wait for.
func (s *share) admit(batches []*Batch) (release func(), freed <-chan struct{}) {
	size, lent, own := 0, 0, int64(0)
	for _, b := range batches {
		size, lent, own = size+len(b.texts), lent+b.lent, own+b.memory()
	}
	if size <= 4*s.batchBytes() { // Gathering makes up to twice the intended size, and the last row adds to that.
		own = 0
	}
	if own == 0 && lent == 0 {
		return func() {}, nil
	}
	s.large.Lock()
	defer s.large.Unlock()
	if s.large.freed != nil && (own > 0 || !s.large.hasLoans(batches)) {
		return nil, s.large.freed
	}
	return s.holdLarge(own, batches...), nil
}

// exhausted returns a channel to wait for while there is no room for anything large, and otherwise nil.
func (s *share) exhausted() <-chan struct{} {
	s.large.Lock()
	defer s.large.Unlock()
	return s.large.freed
}

// hasLoans reports whether all long texts of the batches are being sent already. Here and below, the caller holds the mutex.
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
func (s *share) holdLarge(own int64, batches ...*Batch) (release func()) {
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
	return func() {
		s.large.Lock()
		defer s.large.Unlock()
		var removed int64
		for _, t := range texts {
			t.holders--
			if t.holders == 0 {
				delete(s.large.texts, stringOf(t.text))
				removed += int64(cap(t.text))
			}
		}
		s.growLarge(-own, -removed)
	}
}

// growLarge counts the bytes of batches, which hold counts in used, and those of long texts.
func (s *share) growLarge(own, texts int64) {
	l := &s.large
	s.used.Add(texts)
	l.bytes += own + texts
	switch {
	case l.bytes >= s.size && l.freed == nil:
		l.freed = make(chan struct{})
	case l.bytes < s.size && l.freed != nil:
		close(l.freed)
		l.freed = nil
	}
}
