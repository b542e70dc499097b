package txn

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Rows are the newest applied rows of the heap, as bytes.
type Rows interface {
	Get(rel delta.RelationID, key []byte) (row []byte, found bool, err error)
	// GetIndex finds the primary key of an entry of a unique index.
	GetIndex(index delta.RelationID, entry []byte) (key []byte, found bool, err error)
	// AnyRow and AnyEntry look for many rising keys at once. They are not asked about temporary tables.
	AnyRow(rel delta.RelationID, keys [][]byte) (bool, error)
	AnyEntry(index delta.RelationID, entries [][]byte) (bool, error)
}

// Options are what a Sequencer needs.
type Options struct {
	Log  log.Log
	Rows Rows
	// Catalog tells what a foreign key refers to.
	Catalog *catalog.Catalog
	// WaitApplied waits until the heap has applied position p.
	WaitApplied func(ctx context.Context, p log.Position) error
	// Hurry asks the applier not to let appends gather. With it, small commits are acknowledged as soon as they are durable, which needs a log
	// whose tables are written through this Sequencer alone. nil: every commit waits for the heap.
	Hurry func()
	// Codec gives a record codec of one version of a table, for the caller alone.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Dir is where transactions put what is too large for memory; "": all of it stays there. Over a log.BulkLog only. New empties it.
	Dir string
	// Spill is about how much of its changes a transaction holds in memory then, by Size; 0: 64 MiB.
	Spill limit.Bytes
	// Memory is what transactions share with queries. They spill early when it is short. nil: there is no such limit.
	Memory *limit.Pool
	FS     vfs.FS // nil: the operating system's
}

// Sequencer orders the commits of one node.
type Sequencer struct {
	o Options
	// strong counts the locks of whole relations that are stronger than statements take, held or asked for: see Tx.LockTable.
	strong atomic.Int32
	// behind is set while the heap has not reached mu.early.
	behind atomic.Bool
	mu     struct {
		sync.Mutex
		locks    lockTable
		pending  map[Resource]*pendingRow          // rows appended and not yet applied
		queue    []*pendingRow                     // the same, in order of position
		written  map[delta.RelationID]log.Position // of the last change of each relation since the start; 0: of the catalog
		applied  log.Position                      // what the heap has
		defined  map[delta.RelationID]uint64       // the last version of each relation defined since the start
		last     *log.Ticket                       // of the newest append that was ordered here
		early    log.Position                      // of the newest commit that does not wait for the heap
		barrier  log.Position                      // see setBarrier
		viewed   map[delta.RelationID]bool         // the relations that views of viewedIn read
		viewedIn *catalog.Snapshot
		nextTx   uint64
		active   *Tx // the first of the transactions that may hold locks
	}
}

// New makes a sequencer.
func New(o Options) *Sequencer {
	if o.Spill == 0 {
		o.Spill = 64 * limit.MiB
	}
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.Dir != "" {
		_ = o.FS.RemoveAll(o.Dir) // what stays takes space alone
	}
	s := &Sequencer{o: o}
	s.mu.locks.locks = map[Resource]*lock{}
	s.mu.pending = map[Resource]*pendingRow{}
	s.mu.written = map[delta.RelationID]log.Position{}
	s.mu.defined = map[delta.RelationID]uint64{}
	return s
}

// Change is one row's change: Old is nil for an insert, New for a delete. Key is the heap key of the row.
type Change struct {
	Relation *catalog.Relation
	Key      []byte
	Old, New row.Row
	// Moved is what a deleted row goes on as under another key, which has a change of its own; nil: it is gone.
	Moved row.Row
}

// Settle waits until everything that was ordered before the call is applied. A transaction's locks are free before its append is
// durable, let alone in the catalog: who takes them over may not have seen what it did. What is ordered later has a higher Position
// than the one given.
func (s *Sequencer) Settle(ctx context.Context) (p log.Position, err error) {
	s.mu.Lock()
	t := s.mu.last
	s.mu.Unlock()
	if t != nil {
		p = t.Position
		err = t.Wait(ctx)
		if ctx.Err() != nil {
			return p, ctx.Err()
		}
		if err != nil {
			p = s.o.Log.End() // an append that failed did nothing, and the next one may have its Position
		}
	}
	return p, s.o.WaitApplied(ctx, s.o.Log.End())
}

// Current waits until every change of a relation's rows or definition that was ordered before the call is applied; 0: of the catalog.
func (s *Sequencer) Current(ctx context.Context, rel delta.RelationID) error {
	s.mu.Lock()
	behind := s.mu.applied.Less(s.mu.written[rel]) || s.o.Catalog.Current().Version(rel) < s.mu.defined[rel]
	s.mu.Unlock()
	if !behind {
		return nil
	}
	_, err := s.Settle(ctx)
	return err
}

// Admit is the admission hook of a table's topic: a produced batch is an upsert in the order of all writes. With
// refuse, a record that does not decode fails the batch (log.RecordError) instead of standing in t__rejected. Batches of Kafka
// transactions take their place in the order when they are committed (AdmitTxn), and are refused now.
func (s *Sequencer) Admit(rel func() *catalog.Relation) log.AdmissionHook {
	return func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		s.mu.Lock()
		applied := s.mu.applied // the catalog that decodes the batch has at least this
		s.mu.Unlock()
		r := rel()
		transactional := ofTransaction(a)
		if r == nil || (r.Kind != catalog.Table || transactional) && r.Options["on_fault"] != "refuse" {
			return submit(a)
		}
		codec, err := s.o.Codec(r)
		if err != nil {
			return nil, err
		}
		// Attachments stand only for appends of a single batch: what Kafka clients send to one partition at once.
		var rows *ingest.Decoded
		var changes []ingest.RecordChange
		for i := range a.Batches {
			d, err := codec.DecodeWithin(a.Batches[i].Batch, ingest.Place{Topic: r.Topic, Partition: a.Batches[i].Partition.Index}, max(s.o.Memory.Limit(), leastBatchRows))
			if err != nil {
				return nil, err
			}
			if f := d.FirstFault(); f != nil && r.Options["on_fault"] == "refuse" {
				return nil, errs.New(errs.Constraint, "%q refuses the record: %w", r.Name, &log.RecordError{Index: int(f.Index), Message: f.Reason})
			}
			rows = d
			changes = append(changes, d.Changes...)
		}
		if transactional || r.Kind != catalog.Table {
			return submit(a)
		}
		if len(a.Batches) == 1 && codec.Final(rows) {
			a.Attachment = rows
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if applied.Less(s.mu.written[0]) {
			a.Attachment = nil // decoded when it is applied, with the definitions then in force: the table's, and those of its types
		}
		t, err := submit(a)
		if err != nil || t.Duplicate || rows == nil {
			return t, err
		}
		s.mu.last = t
		s.produced(r, changes, t)
		return t, nil
	}
}

// ofTransaction reports whether an append has batches of a Kafka transaction: then all are.
func ofTransaction(a log.Append) bool {
	for i := range a.Batches {
		if b, err := record.ParseHeader(a.Batches[i].Batch); err == nil && b.Transactional() {
			return true
		}
	}
	return false
}

// refused forgets the definitions of an append that has failed.
func (s *Sequencer) refused(records []*catalog.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		s.mu.defined[r.ID] = min(s.mu.defined[r.ID], r.Version-1)
	}
}

// produced makes changes pending that a foreign writer has appended. The caller holds mu.
func (s *Sequencer) produced(r *catalog.Relation, changes []ingest.RecordChange, t *log.Ticket) {
	for _, h := range s.mu.locks.holders(Resource{ID: r.ID}) {
		if conflicts[RowExclusive]&h.modes != 0 {
			h.tx.overtake(r) // it has locked the table against writers, and a produced record waits for nobody
		}
	}
	removable, referred := false, false // referred: by values that a new version of the row may lack
	for _, fk := range rows.Referring(s.o.Catalog.Current(), r) {
		removable, referred = true, referred || fk.Index != 0
	}
	for i := range changes {
		c := &changes[i]
		undecided := removable
		if c.Row != nil {
			if undecided = r.Constrained() || referred; undecided {
				s.contest(r, c, t)
			}
		}
		if c.Generated {
			continue // its key is known when it is applied; nobody else can mean it
		}
		res := Resource{r.ID, string(c.Key)}
		for _, h := range s.mu.locks.holders(res) {
			if h.modes&^Mode(plan.ForKeyShare).set() != 0 || c.Row == nil || referred { // else the row that it refers to stays
				h.tx.overtake(r)
			}
		}
		s.setPending(&pendingRow{res: res, row: c.Encoded, ticket: t, undecided: undecided})
	}
	s.mu.written[r.ID] = t.Position
	s.setBarrier(t.Position)
}

// contest ends the transactions that have relied on there being no such row as c, which comes before theirs: those that gave another one
// its unique values, or removed what it refers to. The caller holds mu.
func (s *Sequencer) contest(r *catalog.Relation, c *ingest.RecordChange, t *log.Ticket) {
	for x, entry := range rows.Unique(r, c.Row) {
		res := Resource{x.ID, string(entry)}
		for _, h := range s.mu.locks.holders(res) {
			h.tx.overtake(r)
		}
		s.setPending(&pendingRow{res: res, row: c.Key, ticket: t, undecided: true})
	}
	for _, to := range rows.References(s.o.Catalog.Current(), r, c.Row) {
		if to.Parent == nil {
			continue
		}
		id := to.Index
		if id == 0 {
			id = to.Parent.KeyID
		}
		for _, h := range s.mu.locks.holders(Resource{id, string(to.Key)}) {
			h.tx.overtake(r)
		}
	}
}

// AdmitTxn is the hook of the Kafka transactions that commit records of tables: all of them take their place in the order
// of all writes at once.
func (s *Sequencer) AdmitTxn(table func(log.TopicID) *catalog.Relation) log.TxnHook {
	return func(ctx context.Context, batches []log.PartitionBatch, submit func() (*log.Ticket, error)) (*log.Ticket, error) {
		type write struct {
			table   *catalog.Relation
			changes []ingest.RecordChange
		}
		var writes []write
		codecs := map[log.TopicID]*ingest.Codec{}
		for _, b := range batches {
			r := table(b.Partition.Topic)
			if r == nil || r.Kind != catalog.Table {
				continue
			}
			codec := codecs[r.Topic]
			if codec == nil {
				var err error
				if codec, err = s.o.Codec(r); err != nil {
					return nil, err
				}
				codecs[r.Topic] = codec
			}
			d, err := codec.Decode(b.Batch, ingest.Place{Topic: r.Topic, Partition: b.Partition.Index})
			if err != nil {
				return nil, err
			}
			writes = append(writes, write{r, d.Changes})
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		t, err := submit()
		if err != nil || t.Position.IsZero() { // ended before: a retry
			return t, err
		}
		s.mu.last = t
		for _, w := range writes {
			s.produced(w.table, w.changes, t)
		}
		return t, nil
	}
}

// leastBatchRows is the memory that the rows of one produced batch may always take: 10,000 records, librdkafka's default, for the widest table.
const leastBatchRows = 768 * limit.MiB
