package postgres

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

const (
	// chunkRows and chunkBytes bound a chunk, which is one transaction unless it is part of a load.
	chunkRows  = 4096
	chunkBytes = 2 << 20
	// maxSuperseded bounds the keys that a pass remembers. Beyond it the copy continues under a newer snapshot.
	maxSuperseded = 1 << 20
	// retryCopy is how long a table waits after its pass has failed.
	retryCopy = 2 * time.Second
)

// copies is a worker's state of copying. It copies one table at a time.
type copies struct {
	pass *pass
	// reader is the connection of passes; nil while there is nothing to copy.
	reader *source
	// copySlot is the connection that has exported the reader's snapshot, if the source is a MiracleDB.
	copySlot *pgconn.PgConn
	// resting says that no pass can begin before the next tick.
	resting bool
	// horizon is a transaction id from after the worker's start. A snapshot must see all before it: those may have been applied by an earlier
	// worker, or have written to a table before it was published.
	horizon       uint32
	horizonPassed bool
	// unseen are transactions that the stream has had for tables which are not ready. A snapshot must see them too.
	unseen []uint32
}

// pass reads one table's definition, and unless the table is ready its rows, under one snapshot.
type pass struct {
	t        *table
	def      *definition
	rel      *catalog.Relation
	snapshot snapshot
	// watermark lies behind the commit of every transaction that the snapshot sees.
	watermark lsn
	chunks    chan chunk
	cancel    context.CancelFunc
	// followed says that the table has been altered to def. A pass without rows ends with that.
	followed, withRows bool
	// whole says that the pass reads all rows, from the first one.
	whole bool
	// check is set when the rows are compared instead of written. expected are those read so far, with the stream's changes since the snapshot.
	check    *check
	expected tally
	// computed are the generated columns that a check compares beside those which the source sends.
	computed []column
	// superseded are the keys of rows that the stream has changed since the snapshot.
	superseded map[string]bool
	// owed counts such rows whose keys are not known, by their values at the places of identity.
	owed     map[digest]int
	identity []int
	// unconfirmed are the rows that a table without a key had before the pass. Those that the pass does not read are deleted at its end.
	unconfirmed *rowIndex
	// pause counts down the chunks before the next load, and values is the memory of a load's rows.
	pause  int
	values row.Row
}

// chunk is some rows of a pass.
type chunk struct {
	tuples [][]field
	size   int
	last   bool
	err    error
}

func (w *worker) passOf(t *table) *pass {
	if w.pass != nil && w.pass.t == t {
		return w.pass
	}
	return nil
}

// dueChunks is nil until the stream has reached the watermark.
func (w *worker) dueChunks() <-chan chunk {
	if w.pass == nil || w.reached < w.pass.watermark {
		return nil
	}
	return w.pass.chunks
}

// leftToCopy reports whether the copy brings what the stream's transaction did to a table. With a key it does no harm when both bring a row.
func (w *worker) leftToCopy(t *table) bool {
	if t.Ready {
		return false
	}
	if n := len(w.unseen); n == 0 || w.unseen[n-1] != w.tx.xid {
		w.unseen = append(w.unseen, w.tx.xid)
	}
	p := w.passOf(t)
	return w.tx.commit < t.Since || t.Key == nil && (p == nil || p.snapshot.sees(w.tx.xid))
}

// supersede keeps a pass from writing its version of a row that the stream changes. key is nil when the row is not here and has no known key.
func (to target) supersede(key []byte, identity row.Row) {
	p := to.w.passOf(to.t)
	switch {
	case p == nil || p.check != nil || p.snapshot.sees(to.w.tx.xid):
	case len(p.superseded) >= maxSuperseded || p.identity != nil && !slices.Equal(p.identity, to.identity):
		to.w.abandonPass(to.t)
	case key == nil:
		p.identity = to.identity
		p.owed[digestOf(to.rel, p.identity, identity)]++
	case to.loose(): // another row with this identity may be yet to come
		p.identity = to.identity
		p.owed[digestOf(to.rel, p.identity, identity)] += 0
		p.superseded[string(key)] = true
	case to.t.Key != nil:
		p.superseded[string(key)] = true
	}
}

// columns are those that the pass reads.
func (p *pass) columns() []column { return slices.Concat(p.t.Columns, p.computed) }

func (p *pass) supersedes(r row.Row) bool {
	return len(p.superseded) > 0 && p.superseded[string(rows.Key(nil, p.rel, r))]
}

// lookForWork notes the tables whose definitions the monitor has seen change, and lets nextPass try again.
func (w *worker) lookForWork(ctx context.Context) error {
	w.resting = false
	var fingerprints map[uint32]string
	w.status.update(func(v *statusValues) { fingerprints, v.fingerprints = v.fingerprints, nil })
	for oid, now := range fingerprints {
		if t := w.tables[oid]; t != nil && now == unpublished {
			w.raise(t, false, "the source stopped publishing it")
		} else if t != nil {
			t.altered = now != t.Fingerprint || len(t.Relaxed) > 0
		}
	}
	for _, t := range w.tables {
		if err := w.watchLocalWrites(ctx, t); err != nil {
			return err
		}
	}
	w.takeChecks()
	if len(w.unseen) == 0 {
		return nil
	}
	n, err := w.src.snapshot(ctx)
	w.unseen = slices.DeleteFunc(w.unseen, n.sees)
	return err
}

// nextPass begins a pass if none runs and a table needs one. A table that cannot be read holds up neither the stream nor other tables.
func (w *worker) nextPass(ctx context.Context) error {
	if w.pass != nil || w.resting || w.verifying {
		return nil
	}
	w.resting = true
	for _, oid := range slices.Sorted(maps.Keys(w.tables)) {
		t := w.tables[oid]
		rel, ok := w.replica.Catalog().ByTopic(t.topic)
		if !ok || t.Ready && !t.altered && t.check == nil || time.Now().Before(t.retry) {
			continue
		}
		p := &pass{t: t, rel: rel, chunks: make(chan chunk, 1), superseded: map[string]bool{}, owed: map[digest]int{}}
		ok, err := w.takeSnapshot(ctx, p)
		if ok {
			w.resting = false
			return w.startPass(ctx, p)
		}
		if err == nil { // the next table would have to wait as well
			break
		}
		w.postpone(p, err)
		w.stopCopying()
	}
	w.stopCopying()
	return nil
}

func (w *worker) postpone(p *pass, err error) {
	p.t.retry = time.Now().Add(retryCopy)
	w.status.unblock(p.t.oid)
	if stateOf(err) != codes.LockNotAvailable {
		w.answer(p.t, fmt.Sprintf("cannot be compared with its source: %v", explain(err)))
	}
	p.t.altered = false
	if !p.t.Ready {
		w.status.setDelay(p.t, fmt.Sprintf("the copy of table %q is delayed: %v", p.rel.Name, explain(err)))
	}
}

// takeSnapshot opens the transaction of a pass; ok is false when it has to be tried again.
func (w *worker) takeSnapshot(ctx context.Context, p *pass) (ok bool, err error) {
	if ok, err := w.pastHorizon(ctx, p); !ok {
		return false, err
	}
	if w.reader == nil {
		if w.reader, err = w.src.another(ctx); err != nil {
			return false, err
		}
	}
	from, _, err := w.src.currentNames(ctx, p.t.oid)
	if err != nil {
		return false, err
	}
	if from == "" {
		return false, errUnpublished
	}
	if err := w.awaitUnseen(ctx); err != nil {
		return false, err
	}
	if w.src.isMiracleDB() {
		p.watermark, err = w.beginReadingAtSlot(ctx)
		p.snapshot = snapshotAt(p.watermark)
	} else if err = w.beginReading(ctx, from, !p.t.Ready || p.t.check != nil); err == nil {
		p.snapshot, err = w.reader.snapshot(ctx)
	}
	if err != nil {
		return false, err
	}
	if w.unseen = slices.DeleteFunc(w.unseen, p.snapshot.sees); len(w.unseen) > 0 || p.t.check != nil && w.tx.xid != 0 && !p.snapshot.sees(w.tx.xid) {
		return false, nil
	}
	defs, err := w.reader.describe(ctx, p.t.oid)
	if err != nil || len(defs) == 0 || !defs[0].Published {
		return false, cmp.Or(err, error(errUnpublished))
	}
	p.def = defs[0]
	if p.watermark == 0 {
		p.watermark, err = w.src.queryLSN(ctx, "pg_logical_emit_message(true, 'miracledb', 'heartbeat')")
	}
	return err == nil, err
}

var errUnpublished = errs.SQL(codes.UndefinedTable, "the source no longer publishes it")

// beginReading opens the reader's transaction. A table that is truncated or rewritten after a snapshot looks empty in it, so the other
// connection locks it until the reader has its snapshot and its own lock. LOCK would need a privilege on all columns.
func (w *worker) beginReading(ctx context.Context, from string, withRows bool) (err error) {
	begin := "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL lock_timeout = 50"
	if withRows {
		begin += "; SELECT FROM " + from + " LIMIT 0"
		_, err = w.src.Exec(ctx, begin)
		defer func() {
			_, end := w.src.Exec(ctx, "ROLLBACK")
			err = cmp.Or(err, end)
		}()
	}
	if err == nil {
		_, err = w.reader.Exec(ctx, begin)
	}
	return err
}

// pastHorizon reports whether all transactions before the horizon have ended.
func (w *worker) pastHorizon(ctx context.Context, p *pass) (bool, error) {
	if p.t.Ready || w.horizonPassed || w.src.isMiracleDB() {
		return true, nil
	}
	first := w.horizon == 0
	if first {
		if err := w.src.QueryRow(ctx, "SELECT pg_current_xact_id()::xid").Scan(&w.horizon); err != nil {
			return false, err
		}
	}
	n, err := w.src.snapshot(ctx)
	if w.horizonPassed = err == nil && precedes(w.horizon, n.xmin); !w.horizonPassed && !first && err == nil {
		w.status.setDelay(p.t, fmt.Sprintf("the copy of table %q waits until transaction %d ends on the source", p.rel.Name, n.xmin))
	}
	return w.horizonPassed, err
}

func (w *worker) startPass(ctx context.Context, p *pass) error {
	t, reader := p.t, w.reader
	if err := w.watchLocalWrites(ctx, t); err != nil { // The pass covers only the writes before it.
		return err
	}
	// The first chunk of a pass under a changed definition alters the table and ends the pass.
	withRows := (!t.Ready || t.check != nil) && sameShape(p.def.columns(), t.Columns) && (t.Key == nil || slices.Equal(t.Key, p.def.Key))
	if t.Stale && t.Key != nil && (t.confirmed == nil || t.After == nil) { // an earlier worker's confirmed keys are lost
		t.confirmed, t.After, t.Copied = keySet{}, nil, 0
	}
	if p.whole = withRows && t.After == nil; p.whole {
		// A table that will differ again keeps its alarm. So does one with a first copy, which leaves the rows of local writes alone.
		t.Repairs = t.Ready || t.Resync || !t.Partial && p.def.Coverage.Omits == "" && (t.Stale || t.Alarm != writtenHere)
	}
	if withRows && t.Ready {
		p.check, p.computed = t.check, p.def.computed(p.rel)
	} else if withRows && t.Key == nil {
		to, err := w.passTarget(ctx, p)
		if err != nil {
			return err
		}
		if p.unconfirmed, err = to.buildIndex(ctx, to.places); err != nil {
			return err
		}
		w.replica.Close()
		t.index, t.Copied = nil, 0
	}
	query, args := "SELECT WHERE false", [][]byte(nil)
	if withRows {
		query, args = p.query()
	}
	ctx, p.cancel = context.WithCancel(ctx)
	w.pass, p.withRows, t.Estimate = p, withRows, p.def.Estimate
	w.status.setTable(t, true)
	go func() {
		defer close(p.chunks)
		p.read(ctx, reader, query, args)
	}()
	return nil
}

// query selects the rows that are left, in the source's order of the key.
func (p *pass) query() (text string, args [][]byte) {
	text = "SELECT " + list(p.columns(), column.quoted) + " FROM " + p.def.from() + " WHERE (" + cmp.Or(p.def.Filter, "true") + ")"
	if p.t.Key == nil || p.check != nil {
		return text, nil
	}
	key := p.def.names(p.t.Key)
	var parameters []string
	for i, v := range p.t.After {
		args, parameters = append(args, []byte(v)), append(parameters, fmt.Sprintf("$%d", i+1))
	}
	if args != nil {
		text += " AND (" + key + ") > (" + strings.Join(parameters, ", ") + ")"
	}
	return text + " ORDER BY " + key, args
}

// read sends the query's rows to p.chunks, which the worker drains.
func (p *pass) read(ctx context.Context, from *source, query string, args [][]byte) {
	var c chunk
	var fields []field // of the chunk's tuples
	result := from.PgConn().ExecParams(ctx, query, args, nil, nil, nil)
	for result.NextRow() {
		values := result.Values()
		fields = fieldsOf(fields, values)
		c.tuples = append(c.tuples, slices.Clip(fields[len(fields)-len(values):]))
		for _, v := range values {
			c.size += len(v) + fieldOverhead
		}
		if len(c.tuples) == chunkRows || c.size >= chunkBytes {
			p.chunks <- c
			c, fields = chunk{tuples: make([][]field, 0, len(c.tuples))}, make([]field, 0, len(fields))
		}
	}
	if _, c.err = result.Close(); c.err == nil {
		_, c.err = from.Exec(ctx, "COMMIT")
	}
	c.last = true
	p.chunks <- c
}

// fieldOverhead is about what a value takes in memory beside its text.
const fieldOverhead = 32

// abandonPass ends the pass over a table, if there is one.
func (w *worker) abandonPass(t *table) {
	w.resting = false
	if w.passOf(t) != nil {
		w.stopCopying()
		t.index = nil // it lacks the unconfirmed rows
	}
}

func (w *worker) endPass() {
	if p := w.pass; p != nil {
		p.cancel()
		for range p.chunks {
		}
		w.pass = nil
	}
}

func (w *worker) stopCopying() {
	w.endPass()
	if w.reader != nil {
		hangUp(w.reader)
		w.reader = nil
	}
	if w.copySlot != nil {
		hangUp(w.copySlot)
		w.copySlot = nil
	}
}

func (w *worker) markReady(t *table) {
	t.Ready, t.Stale, t.Outdated, t.Resync, t.After, t.confirmed = true, false, false, false, nil, nil
	w.touch(t)
}

func (w *worker) passTarget(ctx context.Context, p *pass) (target, error) {
	l, err := newLayout(p.rel, p.columns())
	if err != nil {
		return target{}, err
	}
	writer, err := w.replica.Table(ctx, p.rel)
	return target{writer, l, w, p.t}, err
}

// applyChunk writes a chunk and the progress of the copy as one transaction.
func (w *worker) applyChunk(ctx context.Context, c chunk) (err error) {
	p, t := w.pass, w.pass.t
	rel, ok := w.replica.Catalog().ByTopic(t.topic)
	if !ok || rel.ID != p.rel.ID {
		w.abandonPass(t)
		return nil
	}
	p.rel = rel
	if !p.followed {
		p.followed, t.altered = true, false
		if err := w.checkCoverage(ctx, p); err != nil {
			return err
		}
		if err := w.restoreRules(ctx, p); err != nil {
			return err
		}
		if err := w.follow(ctx, t, p.def, p.def.columns()); err != nil {
			return err
		}
	}
	if w.pass == p && p.check != nil && c.err == nil {
		return w.compareChunk(ctx, p, c)
	}
	if w.pass == p && p.withRows {
		if c, err = w.writeChunks(ctx, p, c); err != nil {
			return err
		}
	}
	if err = w.commit(ctx); c.err != nil {
		w.abandonPass(t)
		w.postpone(p, c.err)
	} else if c.last {
		w.endPass()
	}
	return err
}

// copied notes the progress that a chunk has made.
func (to target) copied(ctx context.Context, p *pass, c chunk) error {
	w, t := to.w, to.t
	w.size += int64(c.size)
	w.touch(t)
	t.Copied, t.File, t.After = t.Copied+int64(len(c.tuples)), p.def.File, nil
	if !c.last {
		for _, number := range t.Key {
			t.After = append(t.After, c.tuples[len(c.tuples)-1][numbered(t.Columns, number)].text)
		}
		return nil
	}
	if err := to.sweep(ctx, p); err != nil {
		return err
	}
	w.repaired(t)
	w.markReady(t)
	return nil
}

func (to target) copyRow(ctx context.Context, p *pass, tuple []field) error {
	r, err := to.parse(to.blank, tuple, false)
	if err != nil {
		return to.rejectUnparsed(ctx, found{}, tuple, err)
	}
	to.confirm(r)
	if p.supersedes(r) {
		return nil
	}
	if len(p.owed) > 0 {
		d := digestOf(to.rel, p.identity, r)
		if n, named := p.owed[d]; n > 0 {
			p.owed[d]--
			return nil
		} else if named && len(p.identity) < len(to.columns) {
			to.ambiguous()
		}
	}
	if key := p.unconfirmed.take(r); key != nil {
		if to.t.index != nil {
			to.t.index.add(r, key)
		}
		return nil
	}
	if to.t.Partial && to.t.Key != nil {
		return to.overwrite(ctx, r, tuple)
	}
	return to.insert(ctx, r, tuple)
}
