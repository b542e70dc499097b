package pgwire

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/sql"
)

const (
	// A subscriber that is silent for pingAfter is asked for its status. After senderTimeout it loses the connection, and with that the slot,
	// which its successor may be waiting for.
	pingAfter, senderTimeout = 10 * time.Second, time.Minute
	// maxFeedback bounds a message of a subscriber. A status update has 34 bytes.
	maxFeedback  = 1 << 10
	statusLength = 34
)

var (
	errCopyDone = errors.New("the subscriber has ended the stream")
	noDeadline  time.Time
	// postgresEpoch is the origin of the protocol's times.
	postgresEpoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
)

// walStream implements sql.WALStream. The connection's goroutine writes the changes, and a second one reads the subscriber's messages.
type walStream struct {
	c        *conn
	stop     context.CancelCauseFunc
	hasBegun bool
	reading  sync.WaitGroup
	// mu guards conn.out too.
	mu struct {
		iolock.Mutex
		// reached is the LSN up to which all transactions were sent, and sentAt the time that the buffered messages bear.
		reached sql.LSN
		sentAt  uint64
	}
}

func (s *walStream) Begin(report func(sql.Feedback)) error {
	s.c.begin('W') // CopyBothResponse: the text format, and no columns
	s.c.out = append(s.c.out, textFormat, 0, 0)
	s.c.end()
	s.hasBegun = true
	if err := s.c.flush(); err != nil {
		return err
	}
	s.reading.Go(func() {
		err := s.read(report)
		if err != errCopyDone {
			s.c.terminate(s.reasonToEnd(context.Background(), err)) // That also ends a write which waits for the subscriber.
		}
		s.stop(err)
	})
	return nil
}

// reasonToEnd returns the first cause of the stream's end.
func (s *walStream) reasonToEnd(ctx context.Context, err error) error {
	return cmp.Or(s.c.termination.reason(), context.Cause(ctx), err)
}

func (s *walStream) Send(at sql.LSN, message []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.c
	if len(c.out) == 0 {
		s.mu.sentAt = protocolTime()
	}
	c.begin('d')
	c.out = append(c.out, 'w') // XLogData
	c.out = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(c.out, uint64(at)), uint64(at))
	c.out = append(binary.BigEndian.AppendUint64(c.out, s.mu.sentAt), message...)
	c.end()
	if len(c.out) > flushAt {
		return c.flush()
	}
	return nil
}

func (s *walStream) Reach(end sql.LSN) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.reached = end
	return s.keepAlive(0)
}

// keepAlive sends a keepalive, which with reply = 1 asks for a status update. The caller holds the mutex.
func (s *walStream) keepAlive(reply byte) error {
	c := s.c
	c.begin('d')
	c.out = binary.BigEndian.AppendUint64(append(c.out, 'k'), uint64(s.mu.reached))
	c.out = append(binary.BigEndian.AppendUint64(c.out, protocolTime()), reply)
	c.end()
	return c.flush()
}

// ping sends a keepalive unless a write is in progress, which may be waiting for the subscriber.
func (s *walStream) ping(reply byte) error {
	if !s.mu.TryLock() {
		return nil
	}
	defer s.mu.Unlock()
	return s.keepAlive(reply)
}

func protocolTime() uint64 { return uint64(time.Since(postgresEpoch).Microseconds()) }

// read handles the subscriber's messages until the stream must end, and returns why.
func (s *walStream) read(report func(sql.Feedback)) error {
	for buffer := make([]byte, maxFeedback); ; {
		tag, body, err := s.receive(buffer)
		switch {
		case err != nil:
			return err
		case tag == 'c':
			return errCopyDone
		case tag == 'X':
			return io.EOF
		case tag == 'H', tag == 'd' && len(body) > 0 && body[0] == 'h': // Flush, and the feedback of a hot standby
			continue
		case tag != 'd' || len(body) < statusLength || body[0] != 'r':
			return errs.SQL(codes.ProtocolViolation, "unexpected message %q in a replication stream", tag)
		}
		lsn := func(at int) sql.LSN { return sql.LSN(binary.BigEndian.Uint64(body[at:])) }
		report(sql.Feedback{Written: lsn(1), Flushed: lsn(9), Applied: lsn(17), Received: time.Now()})
		if wantsReply := body[statusLength-1] != 0; wantsReply {
			if err := s.ping(0); err != nil {
				return err
			}
		}
	}
}

// receive reads a message into buffer. Unlike conn.read, it leaves the output to the other goroutine.
func (s *walStream) receive(buffer []byte) (tag byte, body []byte, err error) {
	c := s.c
	for began := time.Now(); ; {
		c.limitRead(time.Now().Add(pingAfter))
		if _, err = c.in.Peek(1); !errors.Is(err, os.ErrDeadlineExceeded) || c.termination.reason() != nil {
			break
		}
		if time.Since(began) >= senderTimeout {
			return 0, nil, errs.SQL(codes.ConnectionFailure, "terminating walsender process due to replication timeout")
		}
		if err := s.ping(1); err != nil {
			return 0, nil, err
		}
	}
	c.limitRead(time.Now().Add(senderTimeout))
	if _, err := io.ReadFull(c.in, buffer[:5]); err != nil {
		return 0, nil, err
	}
	tag, n := buffer[0], int64(binary.BigEndian.Uint32(buffer[1:]))-4
	if n < 0 || n > maxFeedback {
		return 0, nil, errs.SQL(codes.ProtocolViolation, "invalid message length in a replication stream")
	}
	_, err = io.ReadFull(c.in, buffer[:n])
	return tag, buffer[:n], err
}
