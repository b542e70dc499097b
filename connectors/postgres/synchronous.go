package postgres

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/views/rows"
)

// A source may choose the subscription as its synchronous standby (PostgreSQL 27.2.8). A transaction then stays invisible, and keeps its
// locks, until the worker has confirmed it. So on such a source the worker waits neither for a transaction to become visible nor for a lock.
// It reads the source as it was before the transaction where that gives the same answer, and otherwise leaves the table to another copy.

// lockPatience is how long the worker waits for a table's lock on a source that may be waiting for the worker. Another standby that the
// source waits for answers sooner.
const lockPatience = time.Second

// awaitedSQL says whether the source's commits may wait for this subscription. Only privileged roles can see whether they do.
const awaitedSQL = `(strpos(current_setting('synchronous_standby_names'), '*') > 0
	OR strpos(lower(replace(current_setting('synchronous_standby_names'), '""', '"')), lower(current_setting('application_name'))) > 0)`

var errLocked = errors.New("the table is locked on the source")

// consult calls read, which queries the source about a table for the stream's transaction. visible says whether queries see that
// transaction. ok is false if the table is locked, and the lock may last until the worker goes on.
func (w *worker) consult(ctx context.Context, t *table, read func(visible bool) error) (ok bool, _ error) {
	backoff := clock.Backoff{First: time.Millisecond, Longest: lockPatience / 4}
	for began := time.Now(); ; backoff.Sleep(ctx) {
		var awaited bool
		if err := w.src.QueryRow(ctx, "SELECT "+awaitedSQL).Scan(&awaited); err != nil {
			return false, err
		}
		visible, err := w.isVisible(ctx)
		if err != nil {
			return false, err
		}
		if !visible && !awaited {
			continue
		}
		err = w.src.withoutWaiting(ctx, func() error { return read(visible) })
		if err != errLocked && stateOf(err) != codes.LockNotAvailable {
			t.locked = 0
			return err == nil, err
		}
		if awaited && (t.locked != 0 || time.Since(began) > lockPatience) {
			t.locked = w.tx.commit
			return false, nil
		}
	}
}

func (w *worker) isVisible(ctx context.Context) (bool, error) {
	n, err := w.src.snapshot(ctx)
	return n.sees(w.tx.xid), err
}

// withoutWaiting makes the queries of read fail with 55P03 where they would wait for a lock.
func (s *source) withoutWaiting(ctx context.Context, read func() error) error {
	if _, err := s.Exec(ctx, "SET lock_timeout = 50"); err != nil {
		return err
	}
	failure := read()
	if _, err := s.Exec(ctx, "RESET lock_timeout"); err != nil {
		return err
	}
	return failure
}

// checkUnaltered fails with errLocked if a transaction that queries do not see may have altered a table.
func (s *source) checkUnaltered(ctx context.Context, oid uint32) error {
	var locked bool
	err := s.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_locks JOIN pg_database d ON d.oid = database
		WHERE datname = current_database() AND relation = $1 AND mode = 'AccessExclusiveLock' AND granted)`, oid).Scan(&locked)
	if locked {
		return errLocked
	}
	return err
}

// leaveToCopy has a table copied again, because the rows that the stream's transaction writes to it cannot be applied.
func (w *worker) leaveToCopy(t *table) {
	w.recopy(t)
	t.skipped, t.index, w.unseen = w.tx.commit, nil, append(w.unseen, w.tx.xid)
	if t.Partial || t.omits("insert", "update") {
		w.raise(t, false, "the source waited for this synchronous standby while it locked the table, so a transaction's rows were left out")
	}
}

// vacate applies the part of a change that a copy does not make up for: it removes the row whose key is deleted or changed.
func (to target) vacate(ctx context.Context, m *message) error {
	if len(m.old) == 0 || !to.byKey {
		return nil
	}
	old, err := to.parse(to.blank, m.old, true)
	if err != nil {
		return nil // the copy reports the row
	}
	key := rows.Key(nil, to.rel, old)
	if m.kind != pglogrepl.MessageTypeDelete {
		if now, err := to.parse(to.blank, m.new, true); err == nil && bytes.Equal(key, rows.Key(nil, to.rel, now)) {
			return nil
		}
	}
	return to.removeKey(ctx, key)
}

// awaitUnseen gives the transactions that a copy's snapshot must see a moment to become visible. On a busy source that waits for the
// worker, the last of them would otherwise never be.
func (w *worker) awaitUnseen(ctx context.Context) error {
	if !w.status.isAwaited() || w.tx.xid == 0 {
		return nil
	}
	if err := w.settle(ctx); err != nil {
		return err
	}
	for began := time.Now(); time.Since(began) < reportEvery; clock.Sleep(ctx, time.Millisecond) {
		if visible, err := w.isVisible(ctx); visible || err != nil {
			return err
		}
	}
	return nil
}
