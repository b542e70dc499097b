package feed

import (
	"sync"
	"unsafe"
)

// lender keeps one copy of each long text that subscribers are sending, however many of them have read or computed it.
type lender struct {
	mu    sync.Mutex
	texts map[string]*lentText
}

type lentText struct {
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
	s := f.share
	s.lender.mu.Lock()
	defer s.lender.mu.Unlock()
	texts := s.lend(b)
	return func() {
		s.lender.mu.Lock()
		defer s.lender.mu.Unlock()
		s.takeBack(texts)
	}
}

// lend makes batches refer to the lender's copies of their long texts, and returns those. The caller holds the lender's mutex.
func (s *share) lend(batches ...*Batch) (texts []*lentText) {
	for _, b := range batches {
		for i, l := range b.loans {
			t := s.lender.texts[stringOf(l.text)]
			if t == nil {
				t = &lentText{text: l.text}
				s.lender.texts[stringOf(t.text)] = t
				s.used.Add(int64(cap(t.text)))
			}
			t.holders++
			b.loans[i].text, texts = t.text, append(texts, t)
		}
	}
	return texts
}

// takeBack undoes lend. The caller holds the lender's mutex.
func (s *share) takeBack(texts []*lentText) {
	for _, t := range texts {
		t.holders--
		if t.holders == 0 {
			delete(s.lender.texts, stringOf(t.text))
			s.used.Add(-int64(cap(t.text)))
		}
	}
}
