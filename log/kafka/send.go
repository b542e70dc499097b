package kafka

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file writes responses. The body of a fetch response is a list of parts: protocol bytes, records in memory, or a range of a file.
//
// A client that reads a large response slowly must not hold memory that other fetches need. send therefore first writes for at most
// slowReaderTimeout. If the client has not read everything by then, send notes the offsets of the unsent records and frees their memory. It
// then reads them from the log again, a piece at a time, whenever the socket has room. The response's length has already been sent, so the
// connection is closed if the records have changed meanwhile.

const (
	// slowReaderTimeout is how long the records of an answer stay in memory while the client does not read them.
	slowReaderTimeout = 200 * time.Millisecond
	// pieceBytes is how much is read again at once, unless a single batch is larger.
	pieceBytes = 256 << 10
	// maxTLSWriteBytes is how much is written to a TLS connection at once, which is the maximum size of a TLS record. A TLS write that times
	// out cannot be resumed, so each write is small, and begins only when the socket has room.
	maxTLSWriteBytes = 16 << 10
	// maxUnsentBytes bounds the unsent data that the kernel buffers for a connection.
	maxUnsentBytes = 1 << 20
	// maxGatheredBytes is the size at which gathered answers are sent, even if more are ready.
	maxGatheredBytes = 4 << 10
)

// send writes one response: length, correlation id, tagged fields of the header in flexible versions, body.
func (c *conn) send(ctx context.Context, r *request, a answer) error {
	head := make([]byte, 8, 512)
	binary.BigEndian.PutUint32(head[4:], uint32(r.correlation))
	// The header of ApiVersions is never flexible: the client does not know our versions yet (KIP-511).
	if r.key != apiVersionsKey && r.version >= apis[r.key].flexible {
		head = append(head, 0)
	}
	if a.response != nil {
		if head = a.response.AppendTo(head); head == nil {
			return errs.New(errs.Invalid, "kafka: version %d of %s cannot hold a string of the response", r.version, kmsg.NameForKey(r.key))
		}
	}
	size := len(head) + a.bytes()
	binary.BigEndian.PutUint32(head, uint32(size-4))
	if r.produce != nil && size <= maxGatheredBytes {
		return c.gather(head)
	}
	if err := c.sendGathered(); err != nil {
		return err
	}
	// The client must read at 1 MiB/s or more, after an allowance for stalls.
	end := clock.System{}.Now().Add(stallTimeout + time.Duration(size>>20)*time.Second)
	if a.body == nil {
		c.net.SetWriteDeadline(end)
		_, err := c.net.Write(head)
		return err
	}
	a.body[0].protocolBytes = append(head, a.body[0].protocolBytes...)
	rest, sent, err := c.trySendParts(a.body, end)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	left, err := describeUnsent(rest, sent)
	if err != nil {
		return err
	}
	a.body, rest = nil, nil // Nothing may refer to the records once their memory is released.
	r.releaseRecords()
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	for i := range left {
		if err := c.sendUnsent(ctx, r, &left[i], end); err != nil {
			return err
		}
	}
	return nil
}

// gather holds the answer to a Produce back. One sync settles several requests of a connection, and one write of all their answers wakes the
// client once. The writer calls sendGathered before it waits for anything.
func (c *conn) gather(response []byte) error {
	c.gathered = append(c.gathered, response...)
	if len(c.gathered) < maxGatheredBytes {
		return nil
	}
	return c.sendGathered()
}

func (c *conn) sendGathered() error {
	if len(c.gathered) == 0 {
		return nil
	}
	c.net.SetWriteDeadline(clock.System{}.Now().Add(stallTimeout))
	_, err := c.net.Write(c.gathered)
	c.gathered = c.gathered[:0]
	return err
}

// releaseFetch releases the memory and the file sections that a fetch holds.
func (r *request) releaseFetch() {
	r.releaseRecords()
	for _, s := range r.files {
		s.Close()
	}
	r.files = r.files[:0]
}

// releaseRecords releases the memory of the records that a fetch has read.
func (r *request) releaseRecords() {
	r.conn.server.fetchBudget.release(r.fetchReserved)
	r.fetchReserved = 0
	r.lease.releaseFrom(0)
}

// unsentPart describes the unsent rest of a part of an answer: protocol bytes, records in a file, or records that must be read again.
type unsentPart struct {
	own       []byte // protocol bytes
	file      *log.Section
	partition log.Partition
	bytes     int   // the number of unsent bytes of records
	offset    int64 // an offset in the batch in which the unsent bytes begin
	end       int64 // the offset after the last record of the original answer
	// skip is the number of bytes of that batch that have been sent. header is the batch's header, by which sendPiece checks that it has
	// read the same batch again.
	skip   int
	header [record.HeaderSize]byte
}

// describeUnsent describes the unsent rest of parts, given that sent bytes of the first part have been sent.
func describeUnsent(parts []part, sent int) ([]unsentPart, error) {
	out := make([]unsentPart, len(parts))
	for i := range parts {
		p := &parts[i]
		if p.records == nil {
			out[i] = unsentPart{own: p.protocolBytes[sent:], file: p.file}
		} else {
			out[i] = unsentPart{partition: p.partition, bytes: len(p.records)}
			for b, err := range record.Batches(p.records) {
				if err != nil {
					return nil, err
				}
				out[i].end = b.LastOffset() + 1
			}
			if err := out[i].advance(p.records, sent); err != nil {
				return nil, err
			}
		}
		sent = 0
	}
	return out, nil
}

// advance advances l after a write. p has the records from the start of l's current batch, and its first n bytes have now been sent.
func (l *unsentPart) advance(p []byte, n int) error {
	l.bytes -= n - l.skip
	l.skip = n
	for {
		b, err := record.ParseHeader(p)
		if err != nil {
			return err
		}
		l.offset = b.BaseOffset
		if l.skip < len(b.Bytes) {
			copy(l.header[:], p)
			return nil
		}
		l.offset = b.LastOffset() + 1
		l.skip -= len(b.Bytes)
		if p = p[len(b.Bytes):]; len(p) == 0 {
			return nil
		}
	}
}

// errChanged closes a connection whose answer has been sent in part and cannot be completed.
var errChanged = errs.New(errs.NotFound, "kafka: the records changed after their size was sent")

// sendUnsent sends the rest of one part. It holds memory for records only while the client reads.
func (c *conn) sendUnsent(ctx context.Context, r *request, l *unsentPart, end time.Time) error {
	if l.file != nil {
		return c.sendFile(l.file, end)
	}
	if l.own != nil {
		c.net.SetWriteDeadline(end)
		_, err := c.net.Write(l.own)
		return err
	}
	for l.bytes > 0 {
		if err := c.awaitWritable(end); err != nil {
			return err
		}
		if err := c.sendPiece(ctx, r, l, end); err != nil {
			return err
		}
	}
	return nil
}

// sendPiece reads the next piece of records from the log again, and sends as much of it as the client reads within slowReaderTimeout.
func (c *conn) sendPiece(ctx context.Context, r *request, l *unsentPart, end time.Time) error {
	defer r.releaseRecords()
	f := recordReader{c.server, r}
	records, err := f.readRecords(ctx, l.partition, l.offset, min(pieceBytes, l.skip+l.bytes))
	if err != nil {
		return err
	}
	if len(records) <= l.skip || len(records) > l.skip+l.bytes {
		return errChanged
	}
	if l.skip > 0 && [record.HeaderSize]byte(records) != l.header {
		return errChanged
	}
	for b, err := range record.Batches(records) {
		if err != nil {
			return err
		}
		if b.LastOffset() >= l.end {
			return errChanged // after a compaction, the read reaches beyond the original answer
		}
	}
	rest, err := c.sendBytes(net.Buffers{records[l.skip:]}, clock.System{}.Now().Add(slowReaderTimeout), end)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	n := len(records)
	if len(rest) > 0 {
		n -= len(rest[0])
	}
	return l.advance(records, n)
}

// trySendParts sends parts for at most slowReaderTimeout. If that time runs out, it returns os.ErrDeadlineExceeded, the unsent parts, and the number of
// bytes sent of the first of them. The connection is then still usable. end is the deadline of the whole answer.
func (c *conn) trySendParts(parts []part, end time.Time) (rest []part, sent int, err error) {
	until := clock.System{}.Now().Add(slowReaderTimeout)
	for len(parts) > 0 {
		if parts[0].file != nil {
			if err := c.sendFile(parts[0].file, until); err != nil {
				return parts, 0, err
			}
			parts = parts[1:]
			continue
		}
		var together net.Buffers
		for i := 0; i < len(parts) && parts[i].file == nil; i++ {
			together = append(together, parts[i].bytes())
		}
		n := len(together)
		left, err := c.sendBytes(together, until, end)
		if err != nil {
			parts = parts[n-len(left):]
			if len(left) > 0 {
				sent = parts[0].size() - len(left[0])
			}
			return parts, sent, err
		}
		parts = parts[n:]
	}
	return nil, 0, nil
}

// sendFile sends a section of a file with sendfile, and advances s past the bytes that were sent.
func (c *conn) sendFile(s *log.Section, until time.Time) error {
	raw, err := c.socket()
	if err != nil {
		return err
	}
	c.net.SetWriteDeadline(until)
	var fault error
	err = raw.Write(func(fd uintptr) (done bool) {
		for s.Size > 0 {
			n, err := unix.Sendfile(int(fd), int(s.File), &s.At, int(s.Size))
			switch {
			case errors.Is(err, unix.EINTR):
				continue
			case errors.Is(err, unix.EAGAIN):
				return false
			case err == nil && n == 0:
				err = io.ErrUnexpectedEOF
			}
			if err != nil {
				if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
					c.server.sendfileUnsupported.Store(true) // later fetches, including this client's retry, read into memory
				}
				fault = errs.New(errs.KindOf(err), "kafka: sending from a file: %w", err)
				return true
			}
			s.Size -= int64(n)
		}
		return true
	})
	return errors.Join(err, fault)
}

// sendBytes writes b. If the deadline until passes, it returns the unsent rest with os.ErrDeadlineExceeded. A TLS write that has begun may
// last until end.
func (c *conn) sendBytes(b net.Buffers, until, end time.Time) (rest net.Buffers, err error) {
	encrypted, ok := c.net.(*tls.Conn)
	if !ok {
		c.net.SetWriteDeadline(until)
		_, err = b.WriteTo(c.net)
		return b, err
	}
	for len(b) > 0 {
		if err := c.awaitWritable(until); err != nil {
			return b, err
		}
		n := min(len(b[0]), maxTLSWriteBytes)
		encrypted.SetWriteDeadline(end)
		if _, err := encrypted.Write(b[0][:n]); err != nil {
			return nil, errs.New(errs.Unavailable, "kafka: writing to a client: %v", err) // not a deadline error, since TLS cannot resume
		}
		if b[0] = b[0][n:]; len(b[0]) == 0 {
			b = b[1:]
		}
	}
	return nil, nil
}

// awaitWritable waits until the socket has room.
func (c *conn) awaitWritable(until time.Time) error {
	raw, err := c.socket()
	if raw == nil || err != nil {
		return err // without a socket, the write itself waits
	}
	c.net.SetWriteDeadline(until)
	return raw.Write(func(fd uintptr) bool {
		// An error ends the wait too, and the following write reports it.
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 0)
		return n != 0 || err != nil
	})
}

// limitUnsent bounds the unsent data in the socket's buffer to maxUnsentBytes. The kernel would otherwise hold megabytes for a client that
// does not read.
func (c *conn) limitUnsent() error {
	raw, err := c.socket()
	if raw == nil || err != nil {
		return err
	}
	fault := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxUnsentBytes)
	})
	return errors.Join(fault, err)
}

// socket is the connection's socket, nil when it has none.
func (c *conn) socket() (syscall.RawConn, error) {
	below := c.net
	if encrypted, ok := below.(*tls.Conn); ok {
		below = encrypted.NetConn()
	}
	if s, ok := below.(syscall.Conn); ok {
		return s.SyscallConn()
	}
	return nil, nil
}
