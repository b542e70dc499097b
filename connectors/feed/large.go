package feed

import (
	"sync"
	"unsafe"

	"github.com/miracledb/miracledb/sql/auth"
)

// large accounts for the messages in flight that cannot be divided: long texts, and batches with all the rows of one event. It keeps one
// copy of each long text, however many subscribers have read or computed it. Once the total has reached the subscribers' memory limit,
// further batches are sent from temporary files (spilled.go), so that no subscriber waits for another's client.
type large struct {
	sync.Mutex
	texts map[string]*longText
	bytes int64
	// exempt is the size of the batches that stay in memory beyond the share, because they are no larger than an ordinary one.
	exempt int64
}

type longText struct {
	text    []byte
	holders int
}

// View returns the bytes of a string without a copy, for a field of a Frame. Nobody may change them.
func View(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Send calls send with a batch, whose long texts count towards the subscribers' memory meanwhile, or are in a temporary file. The batch
// cannot be used again. Send fails with 53200 if there is room in neither place.
func (f *Feed) Send(b *Batch, send func(...*Batch) error) error {
	if len(b.loans) == 0 {
		return send(b)
	}
	batches, release, err := f.share.admit([]*Batch{b}, nil)
	if err != nil {
		return err
	}
	defer release()
	return send(batches...)
}

// admit counts the batches of one subscriber until release is called, and returns what to send in their place. signer may be nil.
func (s *share) admit(batches []*Batch, signer *auth.Signer) (_ []*Batch, release func(), _ error) {
	releaseLarge, ok := s.holdLarge(batches)
	if !ok {
		moved, err := s.files.spill(batches, signer)
		if err != nil {
			return nil, nil, err
		}
		batches, releaseLarge = []*Batch{{spilled: moved}}, moved.release
	}
	s.hold(batches...)
	return batches, func() {
		s.release(batches...)
		releaseLarge()
	}, nil
}

// holdLarge counts the large parts of batches, and reports whether there is room for them.
func (s *share) holdLarge(batches []*Batch) (release func(), ok bool) {
	size, lent, own := 0, 0, int64(0)
	for _, b := range batches {
		size, lent, own = size+len(b.texts), lent+b.lent, own+b.memory()
	}
	if size <= 4*s.batchBytes() { // Gathering makes up to twice the intended size, and the last row adds to that.
		own = 0
	}
	if own == 0 && lent == 0 {
		return func() {}, true
	}
	l := &s.large
	l.Lock()
	defer l.Unlock()
	var exempt int64
	switch {
	case l.bytes < s.size, own == 0 && l.hasLoans(batches):
	case size+lent <= chunkBytes && l.exempt < s.size:
		exempt = own + int64(lent)
	default:
		return nil, false
	}
	texts := s.holdTexts(batches)
	l.bytes += own
	l.exempt += exempt
	return func() {
		l.Lock()
		defer l.Unlock()
		s.releaseTexts(texts)
		l.bytes -= own
		l.exempt -= exempt
	}, true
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

// holdTexts makes batches refer to the shared copies of their long texts, and counts those.
func (s *share) holdTexts(batches []*Batch) (texts []*longText) {
	for _, b := range batches {
		for i, l := range b.loans {
			t := s.large.texts[stringOf(l.text)]
			if t == nil {
				t = &longText{text: l.text}
				s.large.texts[stringOf(t.text)] = t
				s.countText(cap(t.text))
			}
			t.holders++
			b.loans[i].text, texts = t.text, append(texts, t)
		}
	}
	return texts
}

func (s *share) releaseTexts(texts []*longText) {
	for _, t := range texts {
		t.holders--
		if t.holders == 0 {
			delete(s.large.texts, stringOf(t.text))
			s.countText(-cap(t.text))
		}
	}
}

func (s *share) countText(bytes int) {
	s.used.Add(int64(bytes))
	s.large.bytes += int64(bytes)
}
