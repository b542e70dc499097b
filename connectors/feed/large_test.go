package feed

import (
	"bytes"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
)

const never = time.Hour

// delivery is the outcome of sending one row. It is complete once the group has ended.
type delivery struct {
	waited time.Duration
	err    error
}

// sendRow sends a row of one letter to a client that pauses before each read, and returns once the send is blocked.
func sendRow(s *share, all *sync.WaitGroup, letter byte, size int, pause time.Duration) *delivery {
	d := &delivery{}
	server, peer := net.Pipe()
	c := &Client{Interrupt: func() { _ = server.SetWriteDeadline(time.Now()) }}
	all.Go(func() {
		for err := error(nil); err == nil; {
			time.Sleep(pause)
			_, err = io.CopyN(io.Discard, peer, stepBytes)
		}
	})
	all.Go(func() {
		defer func() { _ = server.Close() }()
		batches := []*Batch{NewBatch(&Frame{Type: "change", After: bytes.Repeat([]byte{letter}, size)})}
		began, place := time.Now(), &ticket{}
		held, ok := s.admit(c, place, batches)
		for !ok {
			<-place.ready
			held, ok = s.admit(c, place, batches)
		}
		defer held.release()
		d.waited = time.Since(began)
		_ = server.SetWriteDeadline(time.Now().Add(time.Minute))
		held.begin()
		d.err = c.Write(server, batches[0].loans[0].text)
	})
	synctest.Wait()
	return d
}

func wantEmpty(t *testing.T, s *share) {
	t.Helper()
	s.large.Lock()
	defer s.large.Unlock()
	if l := &s.large; l.bytes != 0 || l.exempt != 0 || len(l.queue)+len(l.clients)+len(l.texts) != 0 || s.used.Load() != 0 {
		t.Errorf("the share still counts %d bytes, %d exempt, %d waiters and %d clients", l.bytes, l.exempt, len(l.queue), len(l.clients))
	}
}

func TestAQueueOfStalledClientsIsCutShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all sync.WaitGroup
		s := newShare(2 * limit.MiB)
		slow := sendRow(s, &all, 'a', 1<<20, stallTime/2)
		for i := range 20 {
			sendRow(s, &all, byte(i), 1<<20, never)
		}
		large, small := sendRow(s, &all, 'b', 1<<20, 0), sendRow(s, &all, 'c', 40_000, 0)
		if used := s.used.Load(); used > 3<<20 {
			t.Errorf("the sends hold %d bytes", used)
		}
		all.Wait()
		if slow.err != nil || large.err != nil || large.waited > 5*time.Second || *small != (delivery{}) {
			t.Errorf("slow: %v, large: %v, small: %v", slow, large, small)
		}
		wantEmpty(t, s)
	})
}

func TestAClientMayPauseWhileNobodyWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all sync.WaitGroup
		s := newShare(limit.MiB)
		paused := sendRow(s, &all, 'a', 1<<20, 3*stallTime)
		all.Wait()
		if paused.err != nil {
			t.Error(paused.err)
		}
	})
}

func TestBatchesThatPassTheQueueAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all sync.WaitGroup
		s := newShare(limit.MiB)
		for i := range 100 {
			sendRow(s, &all, byte(i), 128<<10, never)
		}
		if used := s.used.Load(); used > 2<<20 {
			t.Errorf("the sends hold %d bytes", used)
		}
		all.Wait()
		wantEmpty(t, s)
	})
}
