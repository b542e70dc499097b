package node

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/memory"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/inspect"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Replay applies the node's log up to a Position to empty stores in dir, as a start without stores would, and returns the row count and
// hash of each resulting relation. It changes neither the log nor the node's own stores.
func (n *Node) Replay(ctx context.Context, to log.Position, dir string) (_ map[delta.RelationID]inspect.Digest, err error) {
	var opened Node // used only for its list of closers
	defer func() { err = errors.Join(err, opened.Close()) }()
	o := runner.Options{
		Replicated: n.Runner.Replicated(),
		FS:         n.dir.FS,
		Dir:        filepath.Join(dir, "circuits"),
		Log:        logPrefix{n.Log, to},
		Catalog:    mode.NewCatalog(),
		LargeTick:  n.config.Spill.Tick,
		Versions:   &views.Latest[*version.Version]{},
		Spill:      n.spill,
		Codec:      n.codec,
		Compile:    n.compile,
		Memory:     memory.NewBudget(n.config.Memory).Views,
		MarkTime:   func(context.Context, bool) error { return nil },
	}
	for name, store := range map[string]**heap.Store{"tables": &o.Tables, "views": &o.Views} {
		if *store, err = heap.Open(heap.Options{FS: n.dir.FS, Dir: filepath.Join(dir, name), Spill: n.spill, Fatal: n.fatal}); err != nil {
			return nil, err
		}
		opened.onClose((*store).Close)
	}
	for name, store := range map[string]**columnar.Store{"columnar": &o.Columnar, "mirrors": &o.Mirrors} {
		if *store, err = columnar.Open(columnar.Options{FS: n.dir.FS, Dir: filepath.Join(dir, name), Bind: o.Catalog.Bind}); err != nil {
			return nil, err
		}
		opened.onClose((*store).Close)
	}
	opened.onClose(o.Versions.Close)
	r, err := runner.Open(o)
	if err != nil {
		return nil, err
	}
	defer r.Discard()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	parts := tasks.NewGroup(ctx, cancel)
	defer parts.Stop()
	parts.Run("column store", o.Columnar.Run)
	parts.Run("replay", r.Run)
	held, err := o.Versions.Acquire(ctx, to)
	if err != nil {
		return nil, errors.Join(context.Cause(ctx), err)
	}
	defer func() { err = errors.Join(err, held.Release()) }()
	return inspect.Digests(ctx, held.Value)
}

// logPrefix is a log as a restart at a Position would read it: without the typed rows that SQL attaches in memory. It ignores requests to
// keep records (Pin).
type logPrefix struct {
	log.Log
	end log.Position
}

func (l logPrefix) End() log.Position              { return l.end }
func (l logPrefix) Pin(string, log.Position) error { return nil }

func (l logPrefix) ReadFrom(ctx context.Context, after log.Position, maxBytes int) ([]log.Entry, error) {
	if !after.Less(l.end) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	entries, err := l.Log.ReadFrom(ctx, after, maxBytes)
	for i := range entries {
		entries[i].Attachment = nil
		if l.end.Less(entries[i].Position) {
			return entries[:i], err
		}
	}
	return entries, err
}

// MemberOptions returns the options, apart from the stores, for a second runner and its feed over the node's log. Tests use them to run a
// member of a cluster in the same process.
func (n *Node) MemberOptions() (runner.Options, feed.Options) {
	return runner.Options{Replicated: true, Catalog: mode.NewCatalog(), Codec: n.codec, Compile: n.compile, LargeTick: n.config.Spill.Tick, Clock: n.config.Log.Clock, Spill: n.spill},
		feed.Options{Codec: n.codec, Query: n.planLiveQuery}
}
