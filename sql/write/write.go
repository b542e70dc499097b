package write

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// Options are the parts that writers work with.
type Options struct {
	Catalog   *catalog.Catalog
	Sequencer *txn.Sequencer
	Tables    Tables
	// MaxTransaction bounds the rows that a transaction changes, in bytes of keys and values.
	MaxTransaction limit.Bytes
}

// Tables is the heap: the store with the newest applied rows of all tables.
type Tables interface {
	heap.Reader
	Stats(delta.RelationID) heap.Stats
	// HasIndex reports whether an index of a temporary table has been built.
	HasIndex(index delta.RelationID) bool
}

// Database is the state that all writers of a node share, including the cache of compiled constraints.
type Database struct {
	o  Options
	mu struct {
		sync.Mutex
		rules map[*catalog.Relation]*ingest.Rules
	}
}

// New returns a Database.
func New(o Options) *Database {
	d := &Database{o: o}
	d.mu.rules = map[*catalog.Relation]*ingest.Rules{}
	return d
}

// Settings are the callbacks through which a Transaction reaches its owner, such as a SQL session.
type Settings struct {
	// Catalog returns the definitions that the transaction sees now.
	Catalog func() *catalog.Snapshot
	// LockTimeout returns how long a statement waits for a lock. If it is nil or returns 0, only the context ends the wait.
	LockTimeout func() time.Duration
	// Lock takes the lock of a table that a foreign key leads to. Afterwards Catalog has the table's present definition.
	Lock func(ctx context.Context, rel *catalog.Relation, mode txn.Mode) error
	// Expr returns the context for the defaults that SET DEFAULT computes. If it is nil, they use the current time in UTC.
	Expr func() *expr.Ctx
	// Replica, which may be nil, reports whether session_replication_role is replica.
	Replica func() bool
}

// Transaction wraps a txn.Tx with the state of its constraints across statements.
type Transaction struct {
	db *Database
	tx *txn.Tx
	o  Settings
	Timing
	// putOff says that the check of a constraint waits for the transaction's end.
	putOff bool
	// skipped are the foreign keys whose ON DELETE or ON UPDATE actions were due while they were disabled.
	skipped []delta.RelationID
	// ended are the ranges of changes of the statements that have ended, in ascending order. An enclosing statement must not run their
	// foreign keys' actions again (withoutEnded).
	ended []span
	// unsettled counts the statements whose ON DELETE and ON UPDATE actions are unfinished while their triggers run. postponed says that a
	// row has lacked its parent meanwhile, so those statements must check all their changes again.
	unsettled int
	postponed bool
	// awaitsParents says that CheckParents has rows to check.
	awaitsParents bool
}

// Transaction returns a Transaction that writes in tx.
func (d *Database) Transaction(tx *txn.Tx, o Settings) *Transaction {
	if o.LockTimeout == nil {
		o.LockTimeout = func() time.Duration { return 0 }
	}
	if o.Expr == nil {
		o.Expr = func() *expr.Ctx {
			now := time.Now()
			return expr.At(now, time.UTC)
		}
	}
	return &Transaction{db: d, tx: tx, o: o}
}

// Statement is a group of changes whose constraints are checked together. They hold once End has returned nil, except those that are
// deferred.
type Statement struct {
	*Transaction
	origin   Origin
	triggers Triggers // nil if no triggers fire
	wait     time.Duration
	before   int // how many changes the transaction had when the statement began
	// removes says that the statement may have removed rows.
	removes        bool
	tables         []*catalog.Relation // the tables that were opened for writing
	all            bool                // other tables may have changed too
	withoutActions bool                // ON DELETE and ON UPDATE actions were not performed
	// lenient leaves a row as it is if a constraint refuses the ON DELETE action of its foreign key: see EndErasure.
	lenient bool
	// ParentsMayFollow lets a row refer to one that a later statement inserts. The owner must call CheckParents after the last of them.
	ParentsMayFollow bool
}

// Statement begins a statement.
func (t *Transaction) Statement(origin Origin) *Statement {
	t.Rewind()
	return &Statement{Transaction: t, origin: origin, wait: t.o.LockTimeout(), before: t.tx.Count()}
}

// StatementSince begins a statement that is responsible for checking all changes after the first n.
func (t *Transaction) StatementSince(n int) *Statement {
	return &Statement{Transaction: t, wait: t.o.LockTimeout(), before: n, removes: true, all: true}
}

// Table changes rows of one table or stream.
type Table struct {
	*Statement
	Relation *catalog.Relation
	rules    *ingest.Rules
	// Assigned are the columns that an UPDATE names, and Skipped counts the rows that triggers have left alone.
	Assigned []int
	Skipped  int64
	// announced are the kinds of change (insert, update, delete) whose statement-level AFTER triggers Conclude has yet to queue.
	announced catalog.Event
	// Defaulted are the columns of a keyed stream to which the statement gives no values.
	Defaulted []int
	// Receipt is the outcome of the last event that was inserted into a keyed stream.
	Receipt ingest.Receipt
	// Uncomputed is why a generated column of a replicated row was left NULL. The caller clears it.
	Uncomputed error
}

// Table opens a relation for writing. It fails with 42809 if the relation's rows are computed from other relations.
func (s *Statement) Table(rel *catalog.Relation) (*Table, error) {
	switch rel.Kind {
	case catalog.Table, catalog.Stream:
	case catalog.System:
		return nil, rel.System()
	default:
		return nil, errs.SQL(codes.WrongObjectType, "cannot change %s %q", rel.Kind, rel.Name).
			WithDetail("Its rows are computed from other relations.")
	}
	if !slices.Contains(s.tables, rel) {
		s.tables = append(s.tables, rel)
	}
	rules, err := s.db.rules(rel)
	return &Table{Statement: s, Relation: rel, rules: rules}, err
}

// Each calls fn with every row of a table, including the transaction's changes.
func (s *Statement) Each(ctx context.Context, rel *catalog.Relation, fn func(row.Row) error) error {
	if err := s.db.o.Sequencer.AwaitAcknowledged(ctx, rel); err != nil {
		return err
	}
	if err := s.eachOwn(rel, fn); err != nil {
		return err
	}
	return s.scan(ctx, rel, true, func(_ []byte, r row.Row) error { return fn(r) })
}

// EachCommitted calls fn with every row of a table, and its key, without the transaction's changes.
func (s *Statement) EachCommitted(ctx context.Context, rel *catalog.Relation, fn func(key []byte, r row.Row) error) error {
	if err := s.db.o.Sequencer.AwaitAcknowledged(ctx, rel); err != nil {
		return err
	}
	return s.scan(ctx, rel, false, fn)
}

// scan reads the heap's rows. If unchanged is set, it skips those that the transaction has changed.
func (s *Statement) scan(ctx context.Context, rel *catalog.Relation, unchanged bool, fn func(key []byte, r row.Row) error) error {
	if unchanged && s.tx.Truncated(rel.ID) {
		return nil
	}
	it := s.db.o.Tables.Scan(rel.ID, nil, nil, false)
	defer func() { _ = it.Close() }()
	for it.Next() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if unchanged {
			if _, changed := s.tx.Own(rel.ID, it.Key()); changed {
				continue
			}
		}
		r, err := rows.Decode(rel, it.Value())
		if err != nil {
			return err
		}
		if err := fn(it.Key(), r); err != nil {
			return err
		}
	}
	return it.Err()
}

// eachOwn calls fn with the rows that the transaction has written.
func (s *Statement) eachOwn(rel *catalog.Relation, fn func(row.Row) error) error {
	return s.tx.Each(rel.ID, func(c txn.Change) error {
		if c.New == nil {
			return nil
		}
		r, err := rows.Widen(rel, append(row.Row{}, c.New...))
		if err != nil {
			return err
		}
		return fn(r)
	})
}

// Indexed reports whether a heap has the entries of an index. The catalog is ahead of the heap while they are built or removed.
func (d *Database) Indexed(r heap.Reader, rel *catalog.Relation, index delta.RelationID) bool {
	if rel.Temporary() {
		return d.o.Tables.HasIndex(index)
	}
	now, ok := d.o.Catalog.Current().ByID(rel.ID)
	if !ok {
		return false
	}
	since := rel.Since
	if since.IsZero() { // this transaction's definition
		since = now.Since
	}
	for x := range now.AsTable().IndexesWithEntries() {
		if x.ID == index {
			return !r.Position().Less(since)
		}
	}
	return false
}
