package dist

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/version"
)

// Service is work other than a query that each shard does with its own rows.
type Service struct {
	// Method names it among the calls of peers.Peers.
	Method string
	Answer func(ctx context.Context, v *version.Version, request []byte) ([]byte, error)
}

// Serve answers other nodes' calls of a service. A nil Cluster has no other nodes.
func (c *Cluster) Serve(s Service) {
	if c == nil {
		return
	}
	c.o.Peers.Handle(s.Method, func(ctx context.Context, body []byte) (_ []byte, err error) {
		v, request, err := (&worker{c: c}).acquireExactly(ctx, body)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, v.Release()) }()
		return s.Answer(ctx, v.Value, request)
	})
}

// Call has one replica of each shard answer a request at the cut, of which own is this node's version. The first failure cancels
// the other calls, and is returned with the answers that have arrived. Errors: those of Await, and of the service.
func (cut *Cut) Call(ctx context.Context, own *version.Version, s Service, request []byte) ([][]byte, error) {
	workers, err := cut.assign(ctx, &Part{})
	if err != nil {
		if e, ok := errors.AsType[*errs.Error](err); ok && e.Detail != "" {
			err = fmt.Errorf("%w. %s", err, e.Detail)
		}
		return nil, err
	}
	answers := make([][]byte, len(workers))
	calls, ctx := errgroup.WithContext(ctx)
	for i, w := range workers {
		calls.Go(func() error {
			err := errs.Guard(func() (err error) {
				if w.address == "" {
					answers[i], err = s.Answer(ctx, own, request)
				} else {
					answers[i], err = cut.c.o.Peers.Call(ctx, w.address, s.Method, append(cut.c.request(w.shard, cut.at).encode(), request...))
				}
				return err
			})
			switch {
			case err == nil:
				return nil
			case w.address == "":
				return fmt.Errorf("shard %v: %w", w.shard, err)
			}
			return fmt.Errorf("shard %v at %s: %w", w.shard, w.address, err)
		})
	}
	return answers, calls.Wait()
}
