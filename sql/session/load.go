package session

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the statements that write rows in bulk: TRUNCATE, COPY, and the loader, which inserts the rows of COPY FROM, CREATE TABLE
// AS and a large INSERT in batches. It also has the session's view of the disk, because TRUNCATE must work when the disk is full.

// truncate implements TRUNCATE. It only hides the committed rows from the transaction, and the commit deletes them (deleteTruncated). If the
// disk has no room to delete them row by row, it replaces the tables with new, empty ones instead.
func (s *Session) truncate(ctx context.Context, st *plan.Truncate) error {
	var locks []txn.TableLock
	var tables, streams []*catalog.Relation
	for _, rel := range st.Tables {
		if rel.Kind == catalog.Stream {
			streams = append(streams, rel)
		} else {
			tables = append(tables, rel)
		}
		locks = append(locks, txn.TableLock{Relation: rel.ID, Mode: txn.AccessExclusive})
	}
	if err := s.begin().LockTables(ctx, locks, s.lockTimeout()); err != nil {
		return err
	}
	if err := s.changer.CheckTruncated(st.Tables); err != nil {
		return err
	}
	if len(streams) > 0 {
		if err := s.changer.TruncateStreams(ctx, streams, s.db.Size); err != nil {
			return err
		}
	}
	if s.tooLargeToDelete(tables) {
		if err := s.changer.ReplaceByEmpty(ctx, tables); err != nil {
			return err
		}
		return s.changer.RestartSequences(ctx, st)
	}
	for _, rel := range tables {
		w, err := s.writer(rel, nil)
		if err == nil {
			err = s.changer.SupersedeRejected(ctx, rel, s.db.Size)
		}
		if err == nil {
			err = w.Truncate(ctx)
		}
		if err != nil {
			return err
		}
	}
	return s.changer.RestartSequences(ctx, st)
}

// deleteTruncated deletes the rows of truncated tables before a commit. That can take long, so the client may cancel it.
func (s *Session) deleteTruncated(ctx context.Context) error {
	if !s.tx.Truncates() {
		return nil
	}
	ctx, done := s.beginActivity(ctx, "COMMIT")
	defer done()
	return s.clientError(ctx, s.writeTx().DeleteTruncated(ctx))
}

// copy implements COPY. For COPY FROM, the result has the callbacks through which the protocol server passes in the client's rows.
func (s *frame) copy(ctx context.Context, p *prepared, st *plan.Copy, args []row.Value) (*result, error) {
	format, err := copyFormat(st)
	if err != nil {
		return nil, err
	}
	if !st.From {
		rows, err := s.open(ctx, p, st.Query, args)
		if err != nil {
			return nil, err
		}
		rows.ReuseRows()
		columns := describeQuery(st.Query)
		return &result{columns: columns, rows: rows, word: "COPY", copy: &sql.Copy{Format: format, Columns: columns}}, nil
	}
	defaults, err := compileDefaults(st.Defaults)
	if err != nil {
		return nil, err
	}
	open := s.copyIntoTable
	if st.Table.Kind == catalog.View {
		open = s.copyIntoView
	}
	target, err := open(st, defaults, s.expression(args), format.Header)
	if err != nil {
		return nil, err
	}
	r := &result{}
	columns := make([]sql.Column, len(st.Columns))
	for i, col := range st.Columns {
		c := st.Table.Columns[col]
		columns[i] = sql.Column{Name: c.Name, Type: c.Type, Table: uint32(st.Table.OID()), Attribute: int16(col + 1)}
	}
	c := &copyProgress{relation: st.Table.OID()}
	s.copyProgress.Store(c)
	statement := ctx
	r.copy = &sql.Copy{In: true, Format: format, Columns: columns, Bytes: &c.bytes,
		Write: func(ctx context.Context, rows []row.Row) error {
			if err := statement.Err(); err != nil {
				return s.clientError(statement, err)
			}
			if err := bind.RefuseSerialized(st.Table); err != nil && len(rows) > 0 {
				return err
			}
			c.rows.Add(int64(len(rows)))
			return target.write(ctx, rows)
		},
		Done: func(ctx context.Context) error {
			skipped, err := target.end(ctx)
			r.tag = "COPY " + strconv.FormatInt(c.rows.Load()-skipped, 10)
			s.copyProgress.Store(nil)
			r.end(err)
			return err
		},
		Fail: func(err error) {
			s.copyProgress.Store(nil)
			r.end(err)
		},
	}
	return r, nil
}

// copyTarget is the table or view into which COPY FROM writes. write takes one batch of rows. end finishes the statement, and returns the number
// of rows that triggers have skipped.
type copyTarget struct {
	write func(ctx context.Context, rows []row.Row) error
	end   func(ctx context.Context) (skipped int64, err error)
}

func (s *frame) copyIntoTable(st *plan.Copy, defaults []expr.Evaluator, ectx *expr.Ctx, header bool) (copyTarget, error) {
	w, err := s.writer(st.Table, ectx)
	if err != nil {
		return copyTarget{}, err
	}
	if err := s.fireBeforeStatement(w, st); err != nil {
		return copyTarget{}, err
	}
	w.noteDefaulted(st.Columns, nil)
	l := &loader{w: w, columns: st.Columns, defaults: defaults}
	// Input rows that have all columns in the table's order are inserted without being copied, unless user code must see each row separately.
	inPlace := len(st.Columns) == len(w.Relation.Columns) && slices.IsSorted(st.Columns) && !l.isObserved()
	return copyTarget{
		write: func(ctx context.Context, rows []row.Row) error {
			if inPlace {
				return l.atLine(l.insertInPlace(ctx, rows), header)
			}
			for _, in := range rows {
				if err := l.add(ctx, in); err != nil {
					return l.atLine(err, header)
				}
			}
			return l.atLine(l.flush(ctx), header)
		},
		end: func(ctx context.Context) (int64, error) { return w.Skipped, s.concludeWrites(ctx, w) },
	}, nil
}

// copyIntoView returns a target for COPY FROM that passes each row to the INSTEAD OF triggers of a view.
func (s *frame) copyIntoView(st *plan.Copy, defaults []expr.Evaluator, ectx *expr.Ctx, _ bool) (copyTarget, error) {
	s.begin()
	view, skipped := st.Table, int64(0)
	w := &writer{Table: &write.Table{Relation: view}, ectx: ectx} // This writer stores nothing, and only fills in defaults.
	return copyTarget{
		write: func(_ context.Context, rows []row.Row) error {
			for _, in := range rows {
				r, err := w.assemble(st.Columns, defaults, in)
				if err != nil {
					return err
				}
				done, err := s.triggers.Before(view, nil, nil, r)
				if err != nil {
					return err
				}
				if !done {
					skipped++
				}
			}
			return nil
		},
		end: func(context.Context) (int64, error) {
			if err := s.triggers.Conclude(view, catalog.OnInsert); err != nil {
				return 0, err
			}
			return skipped, s.triggers.finish()
		},
	}, s.triggers.Announce(view, catalog.OnInsert, nil)
}

// copyProgress is the progress of a COPY FROM, for pg_stat_progress_copy.
type copyProgress struct {
	relation    delta.RelationID
	rows, bytes atomic.Int64
}

// loadBytes is the approximate size of a batch of rows that a loader inserts together.
const loadBytes = 512 << 10

// loadAfter is how many rows an INSERT writes one by one before it inserts the rest in batches.
const loadAfter = 1000

// loader collects the rows of a statement, and inserts them in batches of about loadBytes.
type loader struct {
	w        *writer
	columns  []int
	defaults []expr.Evaluator
	rows     []row.Row // the current batch; the rows of earlier batches stay in its spare capacity for reuse
	bytes    int64
	inserted int
	// skipped counts the rows that a BEFORE trigger has skipped.
	skipped int64
	// rowByRow turns batching off. It is set if a trigger or a default's function may read the table between two rows.
	rowByRow bool
}

// add builds a row from in, which has the values of l.columns, and adds it to the batch. It inserts the batch once that is full.
func (l *loader) add(ctx context.Context, in row.Row) error {
	if l.inserted+len(l.rows) == 0 {
		l.rowByRow = l.isObserved()
	}
	if l.rowByRow {
		return l.insertOne(ctx, in)
	}
	next := slices.Grow(l.rows, 1)[:len(l.rows)+1]
	r := &next[len(l.rows)]
	clear(*r)
	if *r == nil {
		*r = make(row.Row, len(l.w.Relation.Columns))
	}
	if err := l.w.assembleInto(*r, l.columns, l.defaults, in); err != nil {
		return cmp.Or(l.flush(ctx), err)
	}
	l.rows = next
	if l.bytes += r.Bytes(); l.bytes < loadBytes {
		return nil
	}
	return l.flush(ctx)
}

// flush inserts the current batch.
func (l *loader) flush(ctx context.Context) error {
	rs := l.rows
	l.rows, l.bytes = l.rows[:0], 0
	return l.insert(ctx, rs)
}

// insertInPlace inserts rows that already have all columns of the table, in batches and without copying them. It may modify the rows.
func (l *loader) insertInPlace(ctx context.Context, rs []row.Row) (err error) {
	for len(rs) > 0 && err == nil {
		n := 0
		for size := int64(0); n < len(rs) && size < loadBytes; n++ {
			size += rs[n].Bytes()
		}
		err = l.insert(ctx, rs[:n])
		rs = rs[n:]
	}
	return err
}

func (l *loader) insert(ctx context.Context, rs []row.Row) error {
	skipped := l.w.Skipped
	n, err := l.w.InsertAll(ctx, rs)
	l.inserted, l.skipped = l.inserted+n, l.skipped+l.w.Skipped-skipped
	return err
}

// atLine adds the number of the failing input line to a constraint violation during COPY FROM, as PostgreSQL does.
func (l *loader) atLine(err error, header bool) error {
	e, ok := err.(*errs.Error)
	if !ok || e.Kind != errs.Constraint {
		return err
	}
	located, line := *e, l.inserted+1
	if header {
		line++
	}
	located.Where = "COPY " + l.w.Relation.Name + ", line " + strconv.Itoa(line)
	return &located
}

// fill inserts the rows of a query (CREATE TABLE AS).
func (s *frame) fill(ctx context.Context, w *writer, p *prepared, query plan.Node, args []row.Value) (n int64, err error) {
	l := &loader{w: w}
	for i := range w.Relation.Columns {
		if !w.Relation.Columns[i].Hidden {
			l.columns = append(l.columns, i)
		}
	}
	err = s.each(ctx, p, query, args, func(in row.Row) error {
		n++
		return l.add(ctx, in)
	})
	if err != nil {
		return 0, err
	}
	return n, l.flush(ctx)
}

// Disk is the volume of the data directory.
type Disk interface {
	// Room returns how many bytes may still be written before appends to the log are refused. It is negative while they are refused.
	Room() limit.Bytes
	// RefusesAppends reports whether the log refuses appends because this disk is full, or the disks of too many other cluster members are.
	RefusesAppends() bool
	// Release is called before a commit that frees space. It makes available the little space that such a commit needs, even on a full disk.
	Release()
	// AwaitStores calls wait, a function that blocks until tables or views have been written to disk. If a full disk stalls those writes, it
	// cancels wait after a few seconds and fails with 53100 (disk_full).
	AwaitStores(ctx context.Context, wait func(context.Context) error) error
}

// awaitStores calls wait through Disk.AwaitStores, so that a full disk ends the wait with an error. Without a Disk it calls wait directly.
func (d *Database) awaitStores(ctx context.Context, wait func(context.Context) error) error {
	if d.o.Disk == nil {
		return wait(ctx)
	}
	return d.o.Disk.AwaitStores(ctx, wait)
}

// room returns how many bytes may still be written to the disk. Without a Disk there is no limit.
func (d *Database) room() limit.Bytes {
	if d.o.Disk == nil {
		return math.MaxInt64
	}
	return d.o.Disk.Room()
}

// truncateCost estimates the free disk space that deleting a table row by row needs, as a multiple of the table's size. The space goes to undo
// records, tombstones and the transaction's temporary file.
const truncateCost = 2

// tooLargeToDelete reports whether TRUNCATE must replace the tables with empty ones, because the disk has no room to delete their rows one by
// one. That deletes their topics, whose consumers get no deletions, so each table must allow it with keep_topic = false. A table that is
// published to a topic is never replaced.
func (s *Session) tooLargeToDelete(tables []*catalog.Relation) bool {
	if s.db.o.Disk == nil {
		return false
	}
	size := int64(0)
	for _, rel := range tables {
		_, committed := s.db.o.Catalog.Current().ByID(rel.ID)
		published := s.snapshot().Members(func(m *catalog.Member) bool { return m.Relation == rel.ID && m.Topic != "" })
		if rel.Kind != catalog.Table || !committed || len(published) > 0 || rel.Options[catalog.KeepTopic] != "false" {
			return false
		}
		size += s.db.stores.Size(rel)
	}
	return s.db.o.Disk.RefusesAppends() || int64(s.db.o.Disk.Room()) < truncateCost*size
}
