package txn

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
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
	// Heap is the heap of tables, in which the conditions on events are checked.
	Heap heap.Reader
	// Catalog tells what a foreign key refers to.
	Catalog *catalog.Catalog
	// WaitApplied waits until the heap has applied position p.
	WaitApplied func(ctx context.Context, p log.Position) error
	// AwaitTable, if set, waits until a table or an index is not behind the rest of the heap.
	AwaitTable func(context.Context, delta.RelationID) error
	// Hurry asks the applier not to let appends gather. With it, small commits are acknowledged as soon as they are durable, which needs a log
	// whose tables are written through this Sequencer alone. nil: every commit waits for the heap.
	Hurry func()
	// Codec gives a record codec of one version of a table, for the caller alone.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Space takes what is too large for memory; nil: all of it stays there. Over a log.BulkLog only.
	Space *spill.Space
	// Spill is about how much of its changes a transaction holds in memory then, by Size; 0: 64 MiB.
	Spill limit.Bytes
	// Memory is what transactions share with queries. They spill early when it is short. nil: there is no such limit.
	Memory *limit.Pool
	// DiskFull, if set, reports whether the applier may be waiting for space.
	DiskFull func() bool
	// OrderStream makes Admit the hook of a stream's topic, and waits until the batches that were appended without it are durable.
	OrderStream func(context.Context, *catalog.Relation) error
	// Patience is how long a produced batch waits for a transaction that holds it back without working; 0: five seconds.
	Patience time.Duration
}

// Sequencer orders the commits of one node.
type Sequencer struct {
	o Options
	// strong counts the transactions that hold, or have asked for, a lock of a relation above ROW EXCLUSIVE: see Tx.LockTable.
	strong [strongBuckets]atomic.Int32
	// behind is set while the heap has not reached mu.early.
	behind atomic.Bool
	mu     struct {
		sync.Mutex
		locks      lockTable
		pending    resourceMap[*pendingRow]            // rows appended and not yet applied
		queue      []*pendingRow                       // the same; those of one table are in order of position
		unlisted   map[delta.RelationID][]producedRows // pending rows that are in neither yet
		attached   []attachment                        // in order of position
		producedAt log.Position                        // of the last record that a client has produced into a table
		written    map[delta.RelationID]log.Position   // of the last change of each relation since the start; 0: of the catalog
		applied    log.Position                        // what the heap has
		defined    map[delta.RelationID]uint64         // the last version of each relation defined since the start
		reshaped   map[delta.RelationID]uint64         // the last of those versions that writers had to wait for
		prunes     int                                 // see forgetPruned
		stamps     stamps
		history    history
		departures departures
		last       *log.Ticket               // of the newest append that was ordered here
		defining   *log.Ticket               // of the newest append with definitions
		early      log.Position              // of the newest commit that does not wait for the heap
		barrier    log.Position              // see setBarrier
		viewed     map[delta.RelationID]bool // the relations that views of viewedIn read
		viewedIn   *catalog.Snapshot
		nextTx     uint64
		active     *Tx // the first of the transactions that may hold locks
	}
}

// New makes a sequencer.
func New(o Options) *Sequencer {
	if o.Spill == 0 {
		o.Spill = 64 * limit.MiB
	}
	if o.Patience == 0 {
		o.Patience = 5 * time.Second
	}
	if o.AwaitTable == nil {
		o.AwaitTable = func(context.Context, delta.RelationID) error { return nil }
	}
	s := &Sequencer{o: o}
	s.mu.unlisted = map[delta.RelationID][]producedRows{}
	s.mu.written = map[delta.RelationID]log.Position{}
	s.mu.defined = map[delta.RelationID]uint64{}
	s.mu.reshaped = map[delta.RelationID]uint64{}
	s.mu.departures = departures{newest: map[Resource]*departure{}, unlisted: map[delta.RelationID]log.Position{}}
	return s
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

// forgetPruned forgets the objects that the catalog has pruned, once for each prune. It waits until the catalog has every ordered definition,
// and spares what a snapshot may still ask about. The caller holds mu.
func (s *Sequencer) forgetPruned() {
	if len(s.mu.defined) == 0 || s.mu.applied.Less(s.mu.written[0]) {
		return
	}
	snap := s.o.Catalog.Current()
	if snap.CountPrunes() == s.mu.prunes {
		return
	}
	s.mu.prunes = snap.CountPrunes()
	oldest := s.mu.applied
	for _, tx := range s.mu.history.readers {
		oldest = earlier(oldest, tx.snapshot.at)
	}
	for id := range s.mu.defined {
		if snap.Version(id) != 0 || oldest.Less(s.mu.written[id]) {
			continue
		}
		delete(s.mu.defined, id)
		delete(s.mu.reshaped, id)
		delete(s.mu.written, id)
		delete(s.mu.history.untracked, id)
		delete(s.mu.departures.unlisted, id)
	}
}

// refused forgets the definitions of an append that has failed.
func (s *Sequencer) refused(records []*catalog.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		s.mu.defined[r.ID] = min(s.mu.defined[r.ID], r.Version-1)
		s.mu.reshaped[r.ID] = min(s.mu.reshaped[r.ID], r.Version-1)
	}
}
