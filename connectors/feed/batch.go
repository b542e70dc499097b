package feed

import (
	"io"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/sql/auth"
)

// lentBytes is the length from which a batch may refer to a text instead of copying it.
const lentBytes = 32 << 10

// Format is how an endpoint frames messages on its connections. Each endpoint has one Format, which is identified by its address.
type Format struct {
	// Begin appends what precedes the text of a frame, which has size bytes. id is the frame's token, if a client may resume from it. again
	// is set for must_resnapshot, after which the client must not resume from its last token.
	Begin func(dst []byte, size int, id string, again bool) []byte
	// End appends what follows the text.
	End func(dst []byte, id string) []byte
}

// Batch is a list of frames that are sent together. It is immutable once complete, and may be used by several goroutines.
type Batch struct {
	texts  []byte
	frames []piece
	// loans are the long texts that texts leaves out, and lent is their length. Only a batch for one subscriber has any (lends).
	loans []loan
	lent  int
	lends bool
	// spilled, if it is set, has the frames in place of the fields above. They are signed already.
	spilled *spilled
	// after is the token of a subscriber that has received the batch. It is zero if the batch does not move the subscriber.
	after   token
	holders atomic.Int32 // see share.hold

	mu      sync.Mutex
	encoded map[*Format]*encoding
	newest  bool // it has a channel's newest change; see Shared
}

type piece struct {
	end   int // of the frame's text
	id    string
	again bool
}

// loan is a text that belongs at an offset of other bytes. It is never the end of a frame.
type loan struct {
	at   int
	text []byte
}

// NewBatch returns a batch for one subscriber, of frames that an endpoint has created itself.
func NewBatch(frames ...*Frame) *Batch {
	b := &Batch{lends: true}
	for _, f := range frames {
		b.Add(f)
	}
	return b
}

// Size is the length of the frames' texts.
func (b *Batch) Size() int {
	if b.spilled != nil {
		return b.spilled.size
	}
	return len(b.texts) + b.lent
}

// Idle reports whether the batch is only a heartbeat.
func (b *Batch) Idle() bool { return b.Size() == 0 }

// Add appends a frame to a batch that has not been sent yet. The batch may refer to the frame's JSON, which must not change afterwards.
func (b *Batch) Add(f *Frame) {
	f.appendTo(b)
	b.frames = append(b.frames, piece{len(b.texts), f.Token, f.Type == "must_resnapshot"})
}

// put continues the text of the last frame.
func (b *Batch) put(text []byte) {
	if b.lends && len(text) >= lentBytes {
		b.loans, b.lent = append(b.loans, loan{len(b.texts), text}), b.lent+len(text)
	} else {
		b.texts = append(b.texts, text...)
	}
}

// each yields each frame with the parts of its text, in which own bytes and loans alternate. The list is valid until the next frame.
func (b *Batch) each(yield func(piece, [][]byte) bool) {
	start, loans, parts := 0, b.loans, make([][]byte, 0, 1)
	for _, p := range b.frames {
		for parts = parts[:0]; len(loans) > 0 && loans[0].at < p.end; loans = loans[1:] {
			parts, start = append(parts, b.texts[start:loans[0].at], loans[0].text), loans[0].at
		}
		if !yield(p, append(parts, b.texts[start:p.end])) {
			return
		}
		start = p.end
	}
}

// signed yields a copy of the batch for one subscriber, with a signature after each token. The copy does not count towards the subscribers'
// memory limit, so it comes in small pieces, which refer to the long texts of the original.
func (b *Batch) signed(signer *auth.Signer) iter.Seq[*Batch] {
	const afterToken = `"}` // the token is the last field of a frame
	return func(yield func(*Batch) bool) {
		out := NewBatch()
		for p, parts := range b.each {
			if out.Size() >= smallBytes {
				if !yield(out) {
					return
				}
				out = NewBatch()
			}
			last := len(parts) - 1
			cut := max(len(parts[last])-len(afterToken), 0) // A frame without a token may have only a brace after a loan.
			end := parts[last][cut:]
			parts[last] = parts[last][:cut]
			for _, part := range parts {
				out.put(part)
			}
			if p.id != "" {
				token := signer.Sign(p.id)
				out.texts, p.id = append(out.texts, token[len(p.id):]...), token
			}
			out.texts = append(out.texts, end...)
			p.end = len(out.texts)
			out.frames = append(out.frames, p)
		}
		yield(out)
	}
}

// Write writes the frames in an endpoint's format. It may fail inside a frame, so the connection must then be closed.
func (b *Batch) Write(w io.Writer, f *Format) error {
	if b.spilled != nil {
		return b.spilled.write(w, f)
	}
	for _, part := range b.Encoded(f) {
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// IsContiguous reports whether Encoded returns all frames as one part.
func (b *Batch) IsContiguous() bool { return b.spilled == nil && len(b.loans) == 0 }

// Encoded returns the frames in an endpoint's format, as parts to write in order. They are encoded once for all callers. There are several
// parts only if the batch refers to long texts. A batch that may be in a temporary file needs Write instead.
func (b *Batch) Encoded(f *Format) [][]byte {
	if b.spilled != nil {
		panic("feed: the batch is in a temporary file")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if e, ok := b.encoded[f]; ok {
		return e.parts
	}
	out := make([]byte, 0, len(b.texts)+16*len(b.frames))
	var loans []loan
	for p, parts := range b.each {
		size := 0
		for _, part := range parts {
			size += len(part)
		}
		out = append(f.Begin(out, size, p.id, p.again), parts[0]...)
		for i := 1; i < len(parts); i += 2 {
			loans = append(loans, loan{len(out), parts[i]})
			out = append(out, parts[i+1]...)
		}
		out = f.End(out, p.id)
	}
	e, start := &encoding{}, 0
	for _, l := range loans {
		e.parts, start = append(e.parts, out[start:l.at], l.text), l.at
	}
	e.parts = append(e.parts, out[start:])
	if b.encoded == nil {
		b.encoded = map[*Format]*encoding{}
	}
	b.encoded[f] = e
	return e.parts
}
