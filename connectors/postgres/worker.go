package postgres

import (
	"context"
	"errors"
	"log/slog"
	"runtime/debug"
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

const (
	// idleEvery is how often a position is stored that has moved without changes of our tables. The source may remove its WAL only after that.
	idleEvery = time.Second
	// framesPerTurn is how much of the stream is applied before a copy gets a turn.
	framesPerTurn = 4 * chunkRows
)

// errRestart ends a worker whose open transaction cannot succeed, though the next worker's will.
var errRestart = errs.SQL(codes.SerializationFailure, "a definition has changed, and the transaction is applied again")

// worker applies a subscription for as long as one replication connection lasts. One goroutine owns it.
type worker struct {
	*progress
	src    *source
	status *status
	logger *slog.Logger
	dir    string
	// confirmTerm is Options.Confirm.
	confirmTerm func(context.Context) error
	// fail ends the worker from another goroutine.
	fail context.CancelCauseFunc

	stream  *stream
	queue   []frame
	message message
	// reached is how far the stream has been applied. The stored position follows it.
	reached lsn
	// verifying says that the stream must first deliver the last applied transaction again.
	verifying bool
	tx        transaction
	spools    map[uint32]*spool
	spooling  *spool
	// root is the table that the stream has just announced. A partition whose changes it sends under that name is announced next.
	root *table

	group group
	commits
	copies
}

// transaction is the source transaction that is being applied.
type transaction struct {
	open    bool
	xid     uint32
	commit  lsn
	at      time.Time
	changes int
	// written has rows that it has written: see noteWritten.
	written keySet
}

func (w *worker) warn(message, hint string) { w.logger.Warn(message, "hint", hint) }

// run replicates until something fails or ctx ends.
func (w *worker) run(ctx context.Context) error {
	if err := w.src.check(ctx); err != nil {
		return err
	}
	repl, err := w.src.replication(ctx)
	if err != nil {
		return err
	}
	defer hangUp(repl)
	confirmed, err := w.src.checkSlot(ctx, repl, &w.position)
	if err != nil {
		return err
	}
	if err := w.followEnums(ctx); err != nil {
		return err
	}
	w.retryBlocked()
	// A source that was restored from a copy of its files has the slot too, and may have written other WAL past our position since.
	// A restored MiracleDB refuses the slot by itself.
	from := w.position.end
	if w.verifying = w.position.last >= confirmed && !w.src.isMiracleDB(); w.verifying {
		from = w.position.last
	}
	if w.stream, err = startStream(ctx, repl, w.sub, from, w.status, w.confirmTerm); err != nil {
		return err
	}
	if !w.verifying {
		w.status.streaming()
	}
	ctx, w.fail = context.WithCancelCause(ctx)
	w.reached, w.pending = w.position.end, make(chan pendingCommit, maxPendingCommits)
	var goroutines sync.WaitGroup
	goroutines.Go(func() { w.fail(w.stream.run(ctx)) })
	goroutines.Go(w.awaitCommits)
	err = w.loop(ctx)
	w.replica.Close()
	close(w.pending)
	w.unsettled.Wait() // a failed commit is the cause of what the loop has met
	if rule, ok := errors.AsType[*staleRule](err); ok {
		err = w.dropRule(ctx, rule)
	}
	w.fail(err)
	goroutines.Wait()
	w.stopCopying()
	for _, s := range w.spools {
		s.close()
	}
	return context.Cause(ctx)
}

// retryBlocked has the definition followed first at which the previous worker failed.
func (w *worker) retryBlocked() {
	var oid uint32
	w.status.update(func(v *statusValues) { oid = v.blocked })
	if t := w.tables[oid]; t != nil {
		if _, t.altered = w.replica.Catalog().ByTopic(t.topic); t.altered {
			return
		}
	}
	w.status.unblock(oid)
}

// loop alternates between the stream, the copy and periodic work. No transaction is open between its steps.
func (w *worker) loop(ctx context.Context) (err error) {
	defer func() { // the same message would come again after a restart, and keep the whole server down
		if fault := recover(); fault != nil {
			err = errs.New(errs.Internal, "applying the transaction at %s: %v", w.tx.commit, fault).WithDetail("%s", debug.Stack())
		}
	}()
	tick := time.NewTicker(idleEvery)
	defer tick.Stop()
	always := make(chan struct{})
	close(always)
	for err == nil {
		if err := w.nextPass(ctx); err != nil {
			return err
		}
		batches, queued := w.stream.batches, (<-chan struct{})(nil)
		if len(w.queue) > 0 {
			batches, queued = nil, always
		}
		select {
		case w.queue = <-batches:
			err = w.takeFrames(ctx)
		case <-queued:
			err = w.takeFrames(ctx)
		case c := <-w.dueChunks():
			err = w.applyChunk(ctx, c)
		case <-tick.C:
			if err = w.lookForWork(ctx); err == nil && (w.reached > w.position.end || len(w.changed) > 0) {
				err = w.commit(ctx)
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// takeFrames applies the frames that have arrived, and waits for more until a transaction is whole.
func (w *worker) takeFrames(ctx context.Context) error {
	for n := 0; w.tx.open || w.group.open || n < framesPerTurn && len(w.queue)+len(w.stream.batches) > 0; n++ {
		if len(w.queue) == 0 {
			select {
			case w.queue = <-w.stream.batches:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		f := w.queue[0]
		w.queue = w.queue[1:]
		if err := w.takeFrame(ctx, f); err != nil {
			return err
		}
	}
	if w.reached == w.position.end || !w.status.isAwaited() {
		return nil
	}
	// A commit without changes for us may be waiting too. The frames that arrive during this append share the next one.
	if err := w.commit(ctx); err != nil {
		return err
	}
	return w.settle(ctx)
}

func (w *worker) takeFrame(ctx context.Context, f frame) error {
	switch {
	case f.data == "" && (w.tx.open || w.spooling != nil):
	case f.data == "" && w.verifying && f.end > w.position.last:
		return w.diverged()
	case f.data == "":
		w.reached = max(w.reached, f.end)
	case w.spooling == nil:
		return w.takeMessage(ctx, f.data)
	case f.data[0] == byte(pglogrepl.MessageTypeStreamStop):
		w.spooling = nil
	case f.data[0] != byte(pglogrepl.MessageTypeOrigin):
		return w.spooling.add(f.data)
	}
	return nil
}

func (w *worker) diverged() error {
	return gap(w.sub, "the source was restored to an older state: it lacks the transaction at %s that was applied here", w.position.last)
}

func (w *worker) takeMessage(ctx context.Context, data string) (err error) {
	m := &w.message
	if err := m.decode(data); err != nil {
		return err
	}
	switch m.kind {
	case pglogrepl.MessageTypeBegin:
		return w.begin(m)
	case pglogrepl.MessageTypeCommit:
		return w.end(ctx, m.end)
	case pglogrepl.MessageTypeRelation:
		if t := w.tables[m.relation]; t != nil {
			t.announced, t.followed, t.layout = m.columns, false, nil
		} else if w.root != nil && w.root.Identity != nil && w.tx.commit >= max(w.root.Since, w.reached) {
			w.notePartition(w.root, m.relation)
		}
		w.root = w.tables[m.relation]
	case pglogrepl.MessageTypeInsert, pglogrepl.MessageTypeUpdate, pglogrepl.MessageTypeDelete, pglogrepl.MessageTypeTruncate:
		w.root = nil
		if w.tx.commit >= w.reached { // an earlier one was sent again for verifying
			w.tx.changes++
			w.size += int64(len(data))
			return w.apply(ctx, m)
		}
	case pglogrepl.MessageTypeStreamStart:
		if w.spooling = w.spools[m.xid]; w.spooling == nil {
			if w.spooling, err = newSpool(w.dir); err == nil {
				w.spools[m.xid] = w.spooling
			}
		}
	case pglogrepl.MessageTypeStreamAbort:
		if s := w.spools[m.xid]; s != nil && m.subxid != m.xid {
			s.aborted[m.subxid] = true
		} else if s != nil {
			s.close()
			delete(w.spools, m.xid)
		}
	case pglogrepl.MessageTypeStreamCommit:
		return w.applySpool(ctx, *m)
	}
	return err
}

func (w *worker) applySpool(ctx context.Context, commit message) error {
	s := w.spools[commit.xid]
	if s == nil {
		return malformed(commit.kind)
	}
	delete(w.spools, commit.xid)
	defer s.close()
	if err := w.begin(&commit); err != nil {
		return err
	}
	if err := s.replay(func(data string) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return w.takeMessage(ctx, data)
	}); err != nil {
		return err
	}
	return w.end(ctx, commit.end)
}

func (w *worker) begin(m *message) error {
	if w.verifying {
		if m.commit != w.position.last || m.at.UnixMicro() != w.position.lastTime {
			return w.diverged()
		}
		w.verifying = false
		w.status.streaming()
	}
	w.root, w.tx = nil, transaction{open: true, xid: m.xid, commit: m.commit, at: m.at}
	return nil
}

func (w *worker) end(ctx context.Context, at lsn) error {
	w.tx.open, w.reached = false, max(w.reached, at)
	if w.tx.changes == 0 && !w.group.open {
		return nil
	}
	w.position.last, w.position.lastTime = w.tx.commit, w.tx.at.UnixMicro()
	if w.group.open = w.joinsNext(); w.group.open {
		return nil
	}
	return w.commit(ctx)
}
