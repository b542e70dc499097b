package peers

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
)

// The receiver of a pipe sends an empty message at each pulse, and the sender gives up after missedPulses without one. gRPC's own pings
// cannot be more frequent than 10 s, and TCP may pause for minutes after a partition.
const (
	pulse        = 500 * time.Millisecond
	missedPulses = 8
)

// HandlePipe accepts the pipes of a method. accept gets the greeting and returns what receives, and owns, each message. An error of either
// ends the pipe and reaches the sender.
func (p *Peers) HandlePipe(method string, accept func(greeting []byte) (receive func([]byte) error, err error)) {
	p.register(method, func(greeting []byte, s grpc.ServerStream) error {
		receive, err := accept(greeting)
		if err != nil {
			return err
		}
		var pulses sync.WaitGroup
		defer pulses.Wait()
		ended := make(chan struct{})
		defer close(ended)
		pulses.Go(func() {
			for s.SendMsg([][]byte{}) == nil {
				select {
				case <-time.After(pulse):
				case <-ended:
					return
				}
			}
		})
		for err == nil {
			var message []byte
			if err = s.RecvMsg(&message); err == nil {
				err = receive(message)
			}
		}
		return err
	})
}

// Pipe opens a pipe to the node at an address. Once that has accepted it, feed runs until its context ends or send fails. send takes the
// parts of one message, which never change afterwards, and waits while the receiver is behind. Pipe returns why the pipe has ended.
func (p *Peers) Pipe(ctx context.Context, address, method string, greeting []byte, feed func(ctx context.Context, send func(parts [][]byte) error)) error {
	c, err := p.connect(address, forOneStream)
	if err != nil {
		return err
	}
	defer c.close()
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var missed atomic.Int32
	workers.Go(func() {
		// Pulses are counted, so that a pause of this process is not taken for silence.
		for missed.Add(1) <= missedPulses {
			if !clock.Sleep(ctx, pulse) {
				return
			}
		}
		cancel(errs.New(errs.Unavailable, "no answer for %s", missedPulses*pulse))
	})
	s, err := c.begin(ctx, method, greeting)
	if err != nil {
		return err
	}
	for accepted := false; ; accepted = true {
		if err := s.RecvMsg(new([]byte)); errors.Is(err, io.EOF) {
			return errs.New(errs.Unavailable, "the node at %s has closed the connection", address)
		} else if err != nil {
			return fromStatus(ctx, s, address, err)
		}
		missed.Store(0)
		if !accepted {
			workers.Go(func() { feed(ctx, func(parts [][]byte) error { return s.SendMsg(parts) }) })
		}
	}
}
