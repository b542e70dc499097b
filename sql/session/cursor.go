package session

import (
	"context"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file implements DECLARE, FETCH, MOVE and CLOSE. A query yields its rows only once and in order, so a cursor that may move back keeps
// the rows that it has read in a spool, which overflows to a temporary file.

// cursor is a query that SQL's DECLARE opened. Its rows are computed as they are fetched, from the state of the database at the DECLARE.
type cursor struct {
	// batchBytes is the size in memory of the latest batch from the query.
	batchBytes limit.Bytes
	st         *plan.DeclareCursor
	columns    []sql.Column
	// rows is the running query. It is nil once the query has returned its last row.
	rows   batches
	unread []row.Row // the unread rows of the latest batch
	// spool keeps the rows that have been read, so that the cursor can return to them. It lacks the first spoolStart rows. It is nil for a cursor
	// that only moves forward, until a commit stores the remaining rows of a cursor WITH HOLD in it.
	spool      *exec.Spool
	spoolStart int64
	spoolBytes limit.Bytes // the size of the rows that were added to spool
	// rowsRead is the number of rows that have been taken from the query. position is the number of the current row: it is 0 before the first row,
	// and rowsRead+1 after the last.
	rowsRead, position int64
	current            row.Row // the row at position, or nil if there is none
	// level is the number of savepoints when the cursor was declared. A rollback to one of them closes the cursor.
	level int
	// changes is the number of row changes that the transaction had made at the DECLARE. WHERE CURRENT OF follows a row through the later ones.
	changes int
	// held is set for a cursor WITH HOLD once the transaction that declared it has committed.
	held bool
	// source is the query text that contains the DECLARE, for pg_cursors.
	source  string
	created time.Time
}

// maxImplicitScrollBytes bounds the rows that are kept for a cursor declared without SCROLL, NO SCROLL or WITH HOLD. Rows are kept because
// PostgreSQL lets most such cursors move backward too. A cursor that has read more drops its rows, and only moves forward from then on.
const maxImplicitScrollBytes = 4 * limit.MiB

// cursorMemory is the size of the rows that a cursor keeps in memory. Further rows go to a temporary file.
const cursorMemory = 8 * limit.MiB

// declare implements DECLARE. It starts the query, whose rows FETCH reads later.
func (s *frame) declare(ctx context.Context, p *prepared, st *plan.DeclareCursor, args []row.Value) error {
	if !s.inBlock() && !st.Hold {
		return errs.SQL(codes.NoActiveSQLTransaction, "DECLARE CURSOR can only be used in transaction blocks")
	}
	if s.cursors[st.Name] != nil {
		return errs.SQL(codes.DuplicateCursor, "cursor %q already exists", st.Name)
	}
	r, err := p.route(ctx, st.Query)
	if err != nil {
		return err
	}
	tx := s.begin()
	// The query outlives this statement, so it gets a context of its own. Canceling the statement cancels the query only until declare returns.
	query, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancelWith(ctx, cancel)()
	endless := plan.Follows(st.Query) // The query reads a changes() that waits for further commits.
	if !endless && !locksRows(st.Query) {
		// The query shares the snapshot that its stable functions read, if the statement has taken one.
		s.reads.ReadAt(s.moment)
	}
	changes := tx.Count()
	// Pinned makes the query read the state at the DECLARE, however late its rows are fetched.
	rows, err := s.reads.Open(query, r.Pinned(), args)
	if err != nil {
		return err
	}
	// The columns after st.Width are hidden from the client. They identify the current row for WHERE CURRENT OF.
	c := &cursor{st: st, columns: describeQuery(st.Query)[:st.Width], changes: changes, level: tx.Savepoints(),
		source: p.statement.Source, created: s.db.o.Clock.Now()}
	if endless {
		c.rows = newEndlessRows(s.Session, rows)
	} else {
		c.rows = cursorRows{rows, cancel, s.moment.Share()}
	}
	if !endless && !st.NoScroll {
		c.spool = exec.NewSpool(cursorMemory, s.db.o.Memory, s.reader.Spill())
	}
	s.cursors[st.Name] = c
	return nil
}

func locksRows(query plan.Node) (locks bool) {
	plan.EachNode(query, func(n plan.Node) { locks = locks || plan.LockOf(n) != plan.NoLock })
	return locks
}

// cursorRows are the rows of a cursor's query, which has its own context because it outlives the DECLARE. Canceling a FETCH that waits in Next
// cancels the query too.
type cursorRows struct {
	batches
	cancel context.CancelCauseFunc
	// moment is the snapshot that the stable functions in the query read, or nil. Close releases it.
	moment *route.Moment
}

func (r cursorRows) Close() error {
	defer r.moment.Close()
	return r.batches.Close()
}

func (r cursorRows) Next(ctx context.Context) ([]row.Row, error) {
	defer cancelWith(ctx, r.cancel)()
	return r.batches.Next(ctx)
}

// cancelWith calls cancel if ctx ends before stop is called.
func cancelWith(ctx context.Context, cancel context.CancelCauseFunc) (stop func() bool) {
	return context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })
}

// Cursor returns the columns of a cursor.
func (s *Session) Cursor(name string) ([]sql.Column, bool) {
	c, ok := s.cursors[name]
	if !ok {
		return nil, false
	}
	return c.columns, true
}

// next reads one more row from the query, and adds it to the spool if the cursor has one. It returns nil after the last row.
func (c *cursor) next(ctx context.Context) (row.Row, error) {
	for len(c.unread) == 0 {
		if c.rows == nil {
			return nil, nil
		}
		batch, err := c.rows.Next(ctx)
		if err == io.EOF {
			rows := c.rows
			c.rows = nil
			return nil, rows.Close()
		}
		if err != nil {
			return nil, err
		}
		c.unread, c.batchBytes = batch, 0
		for _, r := range batch {
			c.batchBytes += limit.Bytes(r.Bytes())
		}
	}
	r := c.unread[0]
	c.unread = c.unread[1:]
	c.rowsRead++
	if c.spool != nil {
		if err := c.spool.Add(slices.Clone(r)); err != nil {
			return nil, err
		}
		if c.spoolBytes += limit.Bytes(r.Bytes()); !c.st.Scroll && !c.st.Hold && c.spoolBytes > maxImplicitScrollBytes {
			c.spool.Close()
			c.spool = nil
		}
	}
	return r, nil
}

// move positions the cursor on row n, counted from 1, and reads the query as far as needed. It returns nil if there is no such row, and the
// cursor is then before the first row or after the last.
func (c *cursor) move(ctx context.Context, n int64) (row.Row, error) {
	c.current = nil
	if n <= 0 {
		c.position = 0
		return nil, nil
	}
	for c.rowsRead < n {
		r, err := c.next(ctx)
		if err != nil {
			return nil, err
		}
		if r == nil {
			c.position = c.rowsRead + 1
			return nil, nil
		}
		c.current = r
	}
	if c.current == nil && c.spool == nil { // The row was read before, and has not been kept.
		return nil, c.forwardOnlyError()
	}
	c.position = n
	if c.current == nil {
		var err error
		if c.current, err = c.spool.At(n - 1 - c.spoolStart); err != nil {
			return nil, err
		}
	}
	return c.current, nil
}

// fetchIterator iterates over the rows of one FETCH or MOVE.
type fetchIterator struct {
	c *cursor
	// step is 1 for a forward and -1 for a backward fetch, and left is the number of rows still to fetch. first is the number of the row to begin
	// with, or 0 to begin one step from the current row.
	step, left, first int64
	out               []row.Row
	done, hasMoved    bool
}

// fetchRows is the most rows in one batch of a FETCH's result.
const fetchRows = 1024

func (f *fetchIterator) Next(ctx context.Context) ([]row.Row, error) {
	f.out = f.out[:0]
	for !f.done && f.left > 0 && len(f.out) < fetchRows {
		n := f.first
		if n == 0 {
			n = f.c.position + f.step
		}
		r, err := f.c.move(ctx, n)
		if err == errCaughtUp { // A cursor over changes() has no further row yet. FETCH waits only if it has not got any row.
			f.done = f.hasMoved
			continue
		}
		f.first, f.hasMoved = 0, true
		if err != nil {
			return nil, err
		}
		f.left--
		if r == nil {
			f.done = true
			break
		}
		f.out = append(f.out, r[:len(f.c.columns)])
	}
	if len(f.out) == 0 {
		return nil, io.EOF
	}
	return f.out, nil
}

func (f *fetchIterator) Close() error { return nil }

// start returns the iterator of a FETCH. As in PostgreSQL, a negative ABSOLUTE counts from the end, and a count of 0 returns the current row.
func (c *cursor) start(ctx context.Context, st *plan.Fetch) (*fetchIterator, error) {
	f := &fetchIterator{c: c, step: 1, left: st.Count}
	back := false
	switch st.Direction {
	case plan.Backward:
		f.step, back = -1, true
	case plan.Absolute, plan.Relative:
		to := st.Count
		switch {
		case st.Direction == plan.Relative:
			to = c.position + st.Count
		case to < 0: // A negative ABSOLUTE counts from the last row, so all rows must be read first.
			if !c.scrolls() {
				return nil, c.forwardOnlyError()
			}
			for {
				r, err := c.next(ctx)
				if err != nil {
					return nil, err
				}
				if r == nil {
					break
				}
			}
			to, back = c.rowsRead+1+to, true
		}
		f.left, f.first = 1, to
		// The target lies before the first row, so the FETCH only rewinds the cursor and returns no row.
		if to <= 0 {
			f.done = true
			if c.position > 0 && !c.scrolls() {
				return nil, c.forwardOnlyError()
			}
			_, err := c.move(ctx, 0)
			return f, err
		}
		back = back || to <= c.position
	}
	// FORWARD 0 and BACKWARD 0 fetch the current row again, which needs a cursor that can scroll.
	if st.Direction != plan.Absolute && st.Direction != plan.Relative && st.Count == 0 {
		f.left, f.first, back = 1, c.position, true
		if c.position == 0 || c.current == nil {
			f.done = true
			return f, nil
		}
	}
	if back && !c.scrolls() {
		return nil, c.forwardOnlyError()
	}
	return f, nil
}

func (c *cursor) scrolls() bool { return c.spool != nil && !c.st.NoScroll }

func (c *cursor) forwardOnlyError() error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "cursor can only scan forward").
		WithHint("Declare it with SCROLL option to enable backward scan.")
}

func (s *Session) fetch(ctx context.Context, st *plan.Fetch) (*result, error) {
	c, err := s.cursor(st.Name)
	if err != nil {
		return nil, err
	}
	f, err := c.start(ctx, st)
	if err != nil {
		return nil, err
	}
	if !st.Move {
		return &result{columns: c.columns, rows: f, word: "FETCH"}, nil
	}
	n := int64(0)
	for {
		batch, err := f.Next(ctx)
		if err == io.EOF {
			return command("MOVE " + strconv.FormatInt(n, 10)), nil
		}
		if err != nil {
			return nil, err
		}
		n += int64(len(batch))
	}
}

func (s *Session) cursor(name string) (*cursor, error) {
	if c := s.cursors[name]; c != nil {
		return c, nil
	}
	return nil, errs.SQL(codes.InvalidCursorName, "cursor %q does not exist", name)
}

// currentOfCursor returns the row of a table on which a cursor is positioned, for WHERE CURRENT OF. It returns no row if that row has been
// deleted.
func (s *frame) currentOfCursor(ctx context.Context, name string, rel *catalog.Relation) ([]row.Row, error) {
	c, err := s.cursor(name)
	if err != nil {
		return nil, err
	}
	// A plan.Leaf is one item in the FROM clause of the cursor's query. The cursor's rows carry its columns as hidden columns, from index At on.
	locks := slices.ContainsFunc(c.st.Leaves, func(l *plan.Leaf) bool { return l.Lock != 0 })
	reads := func(l *plan.Leaf) bool {
		scansTable := l.Relation != nil && l.Relation.ID == rel.ID
		// If the query has FOR UPDATE or FOR SHARE, only a scan that locks its rows can be the target.
		return scansTable && (l.Lock != 0 || !locks)
	}
	i := slices.IndexFunc(c.st.Leaves, reads)
	switch {
	case i < 0 || slices.ContainsFunc(c.st.Leaves[i+1:], reads):
		return nil, errs.SQL(codes.InvalidCursorState, "cursor %q is not a simply updatable scan of table %q", name, rel.Name)
	case c.held:
		return nil, errs.SQL(codes.InvalidCursorState, "cursor %q is held from a previous transaction", name)
	case c.current == nil:
		return nil, errs.SQL(codes.InvalidCursorState, "cursor %q is not positioned on a row", name)
	}
	l := c.st.Leaves[i]
	seen := c.current[l.At : l.At+l.Width]
	key := make([]row.Value, len(rel.Key))
	// The hidden columns in seen are either all columns of the table, or only its key columns in the order of the table's columns.
	for j, column := range rel.Key {
		if l.Width > len(rel.Key) {
			key[j] = seen[column]
		} else {
			key[j] = seen[slices.Index(slices.Sorted(slices.Values(rel.Key)), column)]
		}
	}
	// The transaction may have changed the row's key, or deleted the row, since the cursor was declared.
	if key, err = s.tx.Follow(rel, key, c.changes); key == nil {
		return nil, err
	}
	r, found, err := s.reads.Get(ctx, rel, key)
	if err != nil || !found {
		return nil, err
	}
	return []row.Row{r}, nil
}

func (c *cursor) close() error {
	var err error
	if c.rows != nil {
		err = c.rows.Close()
	}
	if c.spool != nil {
		c.spool.Close()
	}
	return err
}

func (s *Session) closeCursor(st *plan.CloseCursor) error {
	// A statement without a name is CLOSE ALL.
	if st.Name == "" {
		s.closeCursors(func(*cursor) bool { return true })
		return nil
	}
	c, err := s.cursor(st.Name)
	if err != nil {
		return err
	}
	delete(s.cursors, st.Name)
	return c.close()
}

// closeCursors closes the cursors for which matches returns true.
func (s *Session) closeCursors(matches func(*cursor) bool) {
	for name, c := range s.cursors {
		if matches(c) {
			_ = c.close()
			delete(s.cursors, name)
		}
	}
}

// holdCursors reads the cursors WITH HOLD to their ends before a commit, because the snapshots that they read end with the transaction.
func (s *Session) holdCursors(ctx context.Context) error {
	for _, c := range s.cursors {
		if c.held || !c.st.Hold {
			continue
		}
		if c.spool == nil { // A forward-only cursor has kept no rows, so its spool begins at the next row.
			c.spool, c.spoolStart = exec.NewSpool(cursorMemory, s.db.o.Memory, s.reader.Spill()), c.rowsRead
		}
		for {
			r, err := c.next(ctx)
			if err != nil {
				return err
			}
			if r == nil {
				break
			}
		}
	}
	return nil
}
