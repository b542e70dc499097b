package feed

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
)

// Frame is one message to a subscriber, as JSON text.
type Frame struct {
	Type string // snapshot, change, progress, commit, must_resnapshot, error
	// ID names the subscription on a connection that has several.
	ID string
	Op string // insert, update, delete
	// Before and After are rows as JSON objects; int8 and numeric are strings.
	Before, After []byte
	// Key identifies the row in the result: JSON.
	Key []byte
	// Sort compares with that of other rows as the query's ORDER BY does.
	Sort string
	// End is set on the last frame of a "snapshot" or a "transaction".
	End string
	// CaughtUp is set on the frame after which a subscriber that has given a token has all that was committed before it subscribed.
	CaughtUp bool
	// Code is an error's SQLSTATE.
	Code     string
	Token    string
	Message  string
	Hint     string
	Relation string
	// Columns describe a query's rows, in its first frame: JSON.
	Columns []byte
}

// AppendJSON appends the frame.
func (f *Frame) AppendJSON(b []byte) []byte {
	b = append(b, `{"type":"`...)
	b = append(append(b, f.Type...), '"')
	for _, field := range []struct{ name, text string }{{"id", f.ID}, {"relation", f.Relation}, {"op", f.Op}, {"code", f.Code}, {"sort", f.Sort}} {
		if field.text != "" {
			b = append(append(append(b, `,"`...), field.name...), `":`...)
			b = row.AppendJSONString(b, field.text)
		}
	}
	for _, field := range []struct {
		name string
		json []byte
	}{{"columns", f.Columns}, {"key", f.Key}, {"before", f.Before}, {"after", f.After}} {
		if field.json != nil {
			b = append(append(append(b, `,"`...), field.name...), `":`...)
			b = append(b, field.json...)
		}
	}
	if f.Message != "" {
		b = row.AppendJSONString(append(b, `,"message":`...), f.Message)
	}
	if f.Hint != "" {
		b = row.AppendJSONString(append(b, `,"hint":`...), f.Hint)
	}
	if f.End != "" {
		b = row.AppendJSONString(append(b, `,"end":`...), f.End)
	}
	if f.CaughtUp {
		b = append(b, `,"caught_up":true`...)
	}
	if f.Token != "" {
		b = row.AppendJSONString(append(b, `,"token":`...), f.Token)
	}
	return append(b, '}')
}

// Format is how an endpoint frames messages on its connections. Each endpoint has one Format, which is identified by its address.
type Format struct {
	// Append appends the text of a frame to dst. id is the frame's token, if a client may resume from it. again is set for must_resnapshot,
	// after which the client must not resume from its last token.
	Append func(dst, text []byte, id string, again bool) []byte
}

// Batch is a list of frames that are sent together. It is immutable once complete, and may be used by several goroutines.
type Batch struct {
	texts  []byte
	frames []piece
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

// Size is the length of the frames' texts.
func (b *Batch) Size() int { return len(b.texts) }

// Add appends a frame to a batch that has not been sent yet.
func (b *Batch) Add(f *Frame) {
	b.texts = f.AppendJSON(b.texts)
	b.frames = append(b.frames, piece{len(b.texts), f.Token, f.Type == "must_resnapshot"})
}

// NewBatch returns a batch of frames that an endpoint has created itself.
func NewBatch(frames ...*Frame) *Batch {
	b := &Batch{}
	for _, f := range frames {
		b.Add(f)
	}
	return b
}

// signed yields a copy of the batch for one subscriber, with a signature after each token. It yields the copy in small pieces, because they
// do not count towards the subscribers' memory limit.
func (b *Batch) signed(signer *auth.Signer) iter.Seq[*Batch] {
	const afterToken = `"}` // the token is the last field of a frame
	return func(yield func(*Batch) bool) {
		out, start := &Batch{}, 0
		for _, p := range b.frames {
			if len(out.texts) >= smallBytes {
				if !yield(out) {
					return
				}
				out = &Batch{}
			}
			out.texts = append(out.texts, b.texts[start:p.end]...)
			start = p.end
			if p.id != "" {
				token := signer.Sign(p.id)
				out.texts = append(out.texts[:len(out.texts)-len(afterToken)], token[len(p.id):]+afterToken...)
				p.id = token
			}
			p.end = len(out.texts)
			out.frames = append(out.frames, p)
		}
		yield(out)
	}
}

// Idle reports whether the batch is only a heartbeat.
func (b *Batch) Idle() bool { return len(b.frames) == 0 }

// Encoded returns the frames in an endpoint's format. They are encoded once for all callers.
func (b *Batch) Encoded(f *Format) []byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e, ok := b.encoded[f]; ok {
		return e.bytes
	}
	out, start := make([]byte, 0, len(b.texts)+16*len(b.frames)), 0
	for _, p := range b.frames {
		out = f.Append(out, b.texts[start:p.end], p.id, p.again)
		start = p.end
	}
	if b.encoded == nil {
		b.encoded = map[*Format]*encoding{}
	}
	b.encoded[f] = &encoding{bytes: out}
	return out
}
