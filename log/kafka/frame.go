package kafka

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// This file reads requests from a connection. A frame is a request preceded by its length. That length is not trusted: the frame's buffer
// grows only as bytes arrive, and counts against a budget that all connections share. The file also has the reader and the writer of the
// protocol's primitive types, for the messages that are not handled by the kmsg library.

const (
	// headerSize is the fixed beginning of a request: key, version, correlation id.
	headerSize = 8
	// firstChunk is the most that is allocated for a frame before any of its body has arrived.
	firstChunk = 1 << 20
	// bufferGrowthFactor bounds a frame's buffer beyond firstChunk, as a multiple of the bytes that have arrived.
	bufferGrowthFactor = 4
	// maxNonProduceRequest bounds the frame of every key but Produce. The largest real ones are the assignments of big groups,
	// which Kafka keeps under 1 MiB.
	maxNonProduceRequest = 4 << 20
	// decodeFactor bounds what decoding takes in memory for one byte of a frame: an array may claim as many elements as
	// bytes are left, two arrays may be nested, and the largest element of any request has about 80 bytes.
	decodeFactor = 160
	// stallTimeout is how long a client may pause within a frame (the default of Options.StallTimeout), how long it may leave an answer unread,
	// and how long a request may wait for memory.
	stallTimeout = 30 * time.Second
)

// budget is an amount of memory that all connections share. A single demand that exceeds the whole budget is reduced to its size.
type budget struct {
	size int64
	free *semaphore.Weighted
}

func newBudget(size int64) *budget { return &budget{size, semaphore.NewWeighted(size)} }

// acquire waits for n bytes, and returns how many it has reserved. The wait has a timeout, because callers that already hold part of the
// budget could otherwise deadlock.
func (b *budget) acquire(ctx context.Context, n int64) (int64, error) {
	n = min(n, b.size)
	if b.free.TryAcquire(n) {
		return n, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	return n, b.free.Acquire(ctx, n)
}

// raise turns a reservation of held bytes into one of n bytes, and returns how many the caller then has, also after an error. It waits
// without the old reservation, because frames that each kept a part of the budget would wait for each other, or one for itself.
func (b *budget) raise(ctx context.Context, held, n int64) (int64, error) {
	n = min(n, b.size)
	if n <= held || b.free.TryAcquire(n-held) {
		return max(n, held), nil
	}
	b.release(held)
	if _, err := b.acquire(ctx, n); err != nil {
		return 0, err
	}
	return n, nil
}

func (b *budget) release(n int64) { b.free.Release(n) }

// request is one frame with its header decoded.
type request struct {
	key, version  int16
	correlation   int32
	clientID      string
	body          []byte
	held          int64         // bytes of the server's budget, until it is answered
	fetchReserved int64         // bytes of the server's budget for what a fetch has read, until it is answered
	lease         bufferLease   // what a fetch has read, until it is answered
	files         []log.Section // the file sections that a fetch sends, open until it is answered
	conn          *conn
	principal     access.Principal // the connection's principal when it sent the request
	began         time.Time        // when it had been read
	busy          time.Duration    // the time that the server has worked on it, without waits
	throttled     time.Duration    // for a Produce: how long the reader pauses after it
	produce       *produceCall     // for a Produce that has been submitted
	endWait       func()           // for a producer's request: see Options.BeginWait
	role          *access.Role     // the principal's role, if it has authenticated by SASL
	isAudited     bool             // its handler has audited it
	forwarded     bool             // by a follower
	isRawToken    bool             // a SASL token without a header: body is all of it
}

// frameReader reads requests from a connection, until stopping is closed.
type frameReader struct {
	in       *bufio.Reader
	conn     net.Conn
	budget   *budget
	idle     time.Duration // until a frame begins
	stall    time.Duration // within a frame
	maximum  int64         // the largest frame that is accepted
	until    time.Time     // no read lasts beyond this time, unless it is zero
	stopping <-chan struct{}
}

// longAgo is a deadline that ends reads at once.
var longAgo = time.Unix(1, 0)

// setReadTimeout sets the deadline of the next reads to d from now, or makes them fail at once if the server is stopping.
func (f *frameReader) setReadTimeout(d time.Duration) {
	deadline := clock.System{}.Now().Add(d)
	if !f.until.IsZero() && f.until.Before(deadline) {
		deadline = f.until
	}
	f.conn.SetReadDeadline(deadline)
	select {
	case <-f.stopping: // Server.stop may have set its deadline just before, which the line above has then overwritten.
		f.conn.SetReadDeadline(longAgo)
	default:
	}
}

// awaitFirstByte waits for the first byte of a request.
func (f *frameReader) awaitFirstByte() error {
	if f.in.Buffered() > 0 {
		return nil
	}
	f.setReadTimeout(f.idle)
	_, err := f.in.Peek(1)
	return err
}

// next reads one request whose first byte has arrived. Any error ends the connection, because the start of the next frame is then unknown.
func (f *frameReader) next(ctx context.Context) (*request, error) {
	if f.in.Buffered() < 4 {
		f.setReadTimeout(f.stall)
	}
	var head [4]byte
	if _, err := io.ReadFull(f.in, head[:]); err != nil {
		return nil, err
	}
	size := int64(int32(binary.BigEndian.Uint32(head[:])))
	if size < headerSize {
		return nil, errs.New(errs.Invalid, "kafka: a request of %d bytes", size)
	}
	if err := limit.Check("kafka request", size, f.maximum); err != nil {
		return nil, err
	}
	f.setReadTimeout(f.stall)
	key, err := f.in.Peek(2)
	if err != nil {
		return nil, err
	}
	if int16(binary.BigEndian.Uint16(key)) != produceKey {
		if err := limit.Check("kafka request other than Produce", size, maxNonProduceRequest); err != nil {
			return nil, err
		}
	}
	body, held, err := f.body(ctx, int(size))
	if err != nil {
		f.budget.release(held)
		return nil, err
	}
	r, err := parseHeader(body)
	if err != nil {
		f.budget.release(held)
		return nil, err
	}
	r.held = held
	return r, nil
}

// token reads one SASL token that has no request header (SaslHandshake version 0).
func (f *frameReader) token(ctx context.Context) (*request, error) {
	f.setReadTimeout(f.stall)
	var head [4]byte
	if _, err := io.ReadFull(f.in, head[:]); err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(head[:]))
	if err := limit.Check("SASL token", size, maxUnauthenticatedRequest); err != nil {
		return nil, err
	}
	body, held, err := f.body(ctx, int(size))
	if err != nil {
		f.budget.release(held)
		return nil, err
	}
	return &request{body: body, held: held, isRawToken: true}, nil
}

// body reads size bytes into a buffer that grows as they arrive. held is how much of the budget it has reserved, also after an error.
func (f *frameReader) body(ctx context.Context, size int) (body []byte, held int64, err error) {
	grow := func(n int) error {
		if held, err = f.budget.raise(ctx, held, int64(n)); err != nil {
			return err
		}
		grown := make([]byte, len(body), n)
		copy(grown, body)
		body = grown
		return nil
	}
	left := f.stall + time.Duration(size>>20)*time.Second // the whole body must arrive at 1 MiB/s or more
	for len(body) < size {
		if len(body) == cap(body) {
			// The next capacity is found by dividing down from size, so that the last step is the largest and little is copied.
			next := size
			for next > max(firstChunk, bufferGrowthFactor*cap(body)) {
				next = (next + bufferGrowthFactor - 1) / bufferGrowthFactor
			}
			if err := grow(next); err != nil {
				return nil, held, err
			}
		}
		began := clock.System{}.Now()
		if f.in.Buffered() == 0 {
			f.setReadTimeout(min(f.stall, left))
		}
		n, err := f.in.Read(body[len(body):cap(body)])
		left -= clock.System{}.Now().Sub(began)
		body = body[:len(body)+n]
		if err != nil {
			return nil, held, err
		}
	}
	return body, held, nil
}

// parseHeader decodes a request's header, which has version 2 if the body is flexible (KIP-482), and otherwise version 1. The client id is
// not a compact string in either version, so they differ only in the tagged fields.
func parseHeader(frame []byte) (*request, error) {
	w := wireReader{b: frame}
	r := &request{key: w.int16(), version: w.int16(), correlation: w.int32()}
	r.clientID = w.string16()
	if a, ok := apis[r.key]; ok && r.version >= a.flexible {
		w.tags()
	}
	if w.bad {
		return nil, errs.New(errs.Invalid, "kafka: a request header is truncated")
	}
	r.body = w.b
	return r, nil
}

// wireReader reads the protocol's primitive types. After the first error, bad is set and every read returns zero.
type wireReader struct {
	b   []byte
	bad bool
}

func (w *wireReader) span(n int) []byte {
	if n < 0 || n > len(w.b) {
		w.bad, w.b = true, nil
		return nil
	}
	out := w.b[:n:n]
	w.b = w.b[n:]
	return out
}

func (w *wireReader) int16() int16 {
	if b := w.span(2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (w *wireReader) int32() int32 {
	if b := w.span(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

func (w *wireReader) int64() int64 {
	if b := w.span(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}

func (w *wireReader) uvarint() int {
	v, n := binary.Uvarint(w.b)
	if n <= 0 || v > 1<<31 {
		w.bad, w.b = true, nil
		return 0
	}
	w.b = w.b[n:]
	return int(v)
}

// string16 reads a string with an int16 length; null is empty.
func (w *wireReader) string16() string {
	n := int(w.int16())
	if n < 0 {
		return ""
	}
	return string(w.span(n))
}

// length reads the length of a string, bytes or array, -1 for null: compact in flexible versions, else an int32.
func (w *wireReader) length(flexible bool) int {
	if flexible {
		return w.uvarint() - 1
	}
	return int(w.int32())
}

// text reads a string of either form; null is empty.
func (w *wireReader) text(flexible bool) string {
	if !flexible {
		return w.string16()
	}
	if n := w.uvarint() - 1; n > 0 {
		return string(w.span(n))
	}
	return ""
}

// tags skips tagged fields (KIP-482).
func (w *wireReader) tags() {
	for n := w.uvarint(); n > 0 && !w.bad; n-- {
		w.uvarint()
		w.span(w.uvarint())
	}
}

// encoder writes the protocol's primitive types.
type encoder struct {
	flexible bool
	b        []byte
}

func (e *encoder) int16(v int16) { e.b = binary.BigEndian.AppendUint16(e.b, uint16(v)) }
func (e *encoder) int32(v int32) { e.b = binary.BigEndian.AppendUint32(e.b, uint32(v)) }
func (e *encoder) int64(v int64) { e.b = binary.BigEndian.AppendUint64(e.b, uint64(v)) }

// length writes the length of an array or of bytes.
func (e *encoder) length(n int) {
	if e.flexible {
		e.b = binary.AppendUvarint(e.b, uint64(n)+1)
		return
	}
	e.int32(int32(n))
}

func (e *encoder) text(s string) {
	if e.flexible {
		e.b = binary.AppendUvarint(e.b, uint64(len(s))+1)
	} else {
		e.int16(int16(len(s)))
	}
	e.b = append(e.b, s...)
}

func (e *encoder) tags() {
	if e.flexible {
		e.b = append(e.b, 0)
	}
}
