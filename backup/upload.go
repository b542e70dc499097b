package backup

import (
	"context"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/workers"
)

// uploads packs and writes blocks on all processors, and keeps their order. Memory is a block for each worker.
type uploads struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	store   Store
	there   map[string]string          // see known.blocks
	left    map[string]string          // see findLeftovers
	rewrite bool                       // blocks that the store already has are written again
	name    func(digest string) string // of a new block's object
	slots   chan struct{}
	wg      sync.WaitGroup
	mu      struct {
		sync.Mutex
		blocks       []Block
		written      int
		writtenBytes int64
	}
}

func (o *CreateOptions) newUploads(ctx context.Context, from *origin) *uploads {
	u := &uploads{store: o.Store, there: from.blocks, left: o.leftovers, rewrite: o.Full, name: func(digest string) string { return blockObject(digest + o.suffix) },
		slots: make(chan struct{}, blocksAtOnce(o.Store))}
	if o.segment != "" {
		u.name = func(digest string) string { return o.segment + "-" + digest + blockSuffix }
	}
	u.ctx, u.cancel = context.WithCancelCause(ctx)
	return u
}

// blocksAtOnce is how many blocks are on their way to or from a store: enough for the processors, and for an object store's latency.
func blocksAtOnce(s Store) int {
	if s.Leased() {
		return max(workers.Cores()+1, 8)
	}
	return workers.Cores() + 1
}

// add hands one block to a worker, once one is free. An error is that of any worker.
func (u *uploads) add(b Block, raw []byte) error {
	select {
	case u.slots <- struct{}{}:
	case <-u.ctx.Done():
		return context.Cause(u.ctx)
	}
	u.mu.Lock()
	at := len(u.mu.blocks)
	u.mu.blocks = append(u.mu.blocks, b)
	u.mu.Unlock()
	u.wg.Go(func() {
		defer func() { <-u.slots }()
		if err := u.upload(at, b, raw); err != nil {
			u.cancel(err)
		}
	})
	return nil
}

// reuse takes a block that the repository has as the next one.
func (u *uploads) reuse(b Block) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.blocks = append(u.mu.blocks, b)
}

func (u *uploads) upload(at int, b Block, raw []byte) error {
	stored := b.seal(raw)
	object, there := u.there[b.SHA256]
	if !there {
		digest := publicDigest(u.store, b.SHA256)
		if object, there = u.left[digest]; !there {
			object = u.name(digest)
		}
	}
	if object != b.object() {
		b.Object = object
	}
	if there = there && !u.rewrite; there {
		o, err := u.store.Stat(u.ctx, b.object())
		if err != nil && !errs.Is(err, errs.NotFound) {
			return err
		}
		there = err == nil && o.Size == b.Size
	}
	if !there {
		if err := u.store.Put(u.ctx, b.object(), stored); err != nil {
			return err
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.blocks[at] = b
	if !there {
		u.mu.written++
		u.mu.writtenBytes += b.Size
	}
	return nil
}

// failure prefers the error that stopped the workers over the one that it caused.
func (u *uploads) failure(err error) error {
	if cause := context.Cause(u.ctx); cause != nil {
		return cause
	}
	return err
}

// wait returns the finished blocks in order, and adds their sizes to m.
func (u *uploads) wait(m *Manifest) ([]Block, error) {
	u.wg.Wait()
	m.count(u.mu.blocks)
	m.NewBlocks += u.mu.written
	m.NewBytes += u.mu.writtenBytes
	return u.mu.blocks, context.Cause(u.ctx)
}

// stop ends what is still under way.
func (u *uploads) stop() {
	u.cancel(context.Canceled)
	u.wg.Wait()
}
