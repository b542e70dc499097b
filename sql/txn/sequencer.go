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
	// AnyRow and AnyEntry report whether any of many ascending keys exists. They are not called for temporary tables.
	AnyRow(rel delta.RelationID, keys [][]byte) (bool, error)
	AnyEntry(index delta.RelationID, entries [][]byte) (bool, error)
}

// Options are what a Sequencer needs.
type Options struct {
	Log  log.Log
	Rows Rows
	// Heap is the heap of tables, in which the conditions on events are checked.
	Heap *heap.Store
	// Catalog tells what a foreign key refers to.
	Catalog *catalog.Catalog
	// WaitApplied waits until the heap has applied position p.
	WaitApplied func(ctx context.Context, p log.Position) error
	// AwaitTable, if set, waits until a table or an index is not behind the rest of the heap.
	AwaitTable func(context.Context, delta.RelationID) error
	// AwaitBehind, if set, waits for the background work of the written relations, and of those that some catalog records concern.
	AwaitBehind func(ctx context.Context, records []*catalog.Record, written []delta.RelationID) error
	// Hurry asks the applier to apply appends at once instead of gathering them. If it is set, small commits are acknowledged as soon as they
	// are durable, which needs a log whose tables are written through this Sequencer alone. If it is nil, every commit waits for the heap.
	Hurry func()
	// Codec returns a record codec of one version of a table, which the caller does not have to share.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Space stores the transactions that are too large for memory. If it is nil, they stay in memory.
	Space *spill.Space
	// Spill is about how much of its changes, by Tx.Size, a transaction holds in memory before it moves them to Space. It also bounds
	// the produced rows that wait for the applier (backlog.go). Default 64 MiB.
	Spill limit.Bytes
	// SlowRows bounds the locks and index entries that a transaction handles under one hold of the sequencer's mutex, which every other
	// transaction needs. The default is the constant SlowRows.
	SlowRows int
	// Memory is the pool that transactions share with queries. They spill early when it is short. If it is nil, there is no such limit.
	Memory *limit.Pool
	// DiskFull, if set, reports whether the applier may be waiting for space.
	DiskFull func() bool
	// OrderStream makes Admit the hook of a stream's topic, and waits until the batches that were appended without it are durable.
	OrderStream func(context.Context, *catalog.Relation) error
	// ProducerTimeout is how long a produced batch waits for an idle transaction that holds it back (producers.go), or for the applier.
	// Default five seconds.
	ProducerTimeout time.Duration
}

// wholeCatalog stands for the catalog among the ids of relations, in Sequencer.mu.lastWrite and for AwaitRelation.
const wholeCatalog delta.RelationID = 0

// Sequencer orders the writes to tables on one node: SQL's commits and produced batches. Each is submitted to the log under mu, so their
// order in the log is the order in which they took mu. mu also guards the lock table, and everything that describes the appends which the
// applier has not yet written to the heap, which stores the tables. The applier reports its progress through Applied.
type Sequencer struct {
	o Options
	// strongLockCounts counts the transactions that hold, or have asked for, a lock of a relation above ROW EXCLUSIVE: see Tx.LockTable.
	strongLockCounts [strongBuckets]atomic.Int32
	// heapIsBehind is set while the heap may lack an acknowledged commit, which is until it reaches mu.lastEarlyAck. Readers check it without the mutex.
	heapIsBehind atomic.Bool
	mu           struct {
		sync.Mutex
		locks            lockTable
		pending          resourceMap[*pendingRow]             // rows appended and not yet applied
		pendingQueue     []*pendingRow                        // the rows of pending, in log order within each table
		unindexed        map[delta.RelationID][]unindexedRows // unapplied rows that are not in pending and pendingQueue yet
		attached         []attachment                         // in order of position
		backlog          backlog                              // the size of the unapplied rows that clients have produced
		producedAt       log.Position                         // of the last record that a client has produced into a table
		lastWrite        map[delta.RelationID]log.Position    // last change of each relation since the start, and of wholeCatalog
		applied          log.Position                         // what the heap has
		definedVersions  map[delta.RelationID]uint64          // the last version of each relation defined since the start
		minWriteVersions map[delta.RelationID]uint64          // the last of those versions that writers had to wait for
		prunes           int                                  // how often the catalog had forgotten dropped objects, at the last forgetPruned
		stamps           stamps
		history          history
		departures       departures
		lastAppend       *log.Ticket  // of the newest append that was ordered here
		lastDefinition   *log.Ticket  // of the newest append with definitions
		lastEarlyAck     log.Position // of the newest commit that does not wait for the heap
		barrier          log.Position // until it is applied, every new commit waits for the applier
		nextTx           uint64
		active           *Tx // the first of the transactions that may hold locks
	}
}

// New makes a sequencer.
func New(o Options) *Sequencer {
	if o.Spill == 0 {
		o.Spill = 64 * limit.MiB
	}
	if o.SlowRows == 0 {
		o.SlowRows = SlowRows
	}
	if o.ProducerTimeout == 0 {
		o.ProducerTimeout = 5 * time.Second
	}
	if o.AwaitTable == nil {
		o.AwaitTable = func(context.Context, delta.RelationID) error { return nil }
	}
	s := &Sequencer{o: o}
	s.mu.unindexed = map[delta.RelationID][]unindexedRows{}
	s.mu.backlog.uncached = map[delta.RelationID]log.Position{}
	s.mu.lastWrite = map[delta.RelationID]log.Position{}
	s.mu.definedVersions = map[delta.RelationID]uint64{}
	s.mu.minWriteVersions = map[delta.RelationID]uint64{}
	s.mu.departures = departures{newest: map[Resource]*departure{}, untracked: map[delta.RelationID]log.Position{}}
	return s
}

// AwaitAllApplied waits until every append that was ordered before the call is applied. A transaction releases its locks before its append is durable
// or in the catalog, so the next holder needs AwaitAllApplied to see its effects. Appends that are ordered later have a higher Position than p.
func (s *Sequencer) AwaitAllApplied(ctx context.Context) (p log.Position, err error) {
	s.mu.Lock()
	t := s.mu.lastAppend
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

// AwaitRelation waits until every change of a relation's rows or definition that was ordered before the call is applied. For rel 0 it waits for
// every change of the catalog.
func (s *Sequencer) AwaitRelation(ctx context.Context, rel delta.RelationID) error {
	s.mu.Lock()
	behind := s.mu.applied.Less(s.mu.lastWrite[rel]) || s.o.Catalog.Current().Version(rel) < s.mu.definedVersions[rel]
	s.mu.Unlock()
	if !behind {
		return nil
	}
	_, err := s.AwaitAllApplied(ctx)
	return err
}

// forgetPruned forgets the dropped objects whose definitions the catalog has removed for good (pruned) since the last call. It does nothing
// until the catalog has every ordered definition, and keeps the objects that a snapshot may still ask about. The caller holds mu.
func (s *Sequencer) forgetPruned() {
	if len(s.mu.definedVersions) == 0 || s.mu.applied.Less(s.mu.lastWrite[wholeCatalog]) {
		return
	}
	snap := s.o.Catalog.Current()
	if snap.CountPrunes() == s.mu.prunes {
		return
	}
	s.mu.prunes = snap.CountPrunes()
	oldest := s.mu.applied
	for _, tx := range s.mu.history.readers {
		oldest = minPosition(oldest, tx.snapshot.at)
	}
	for id := range s.mu.definedVersions {
		if snap.Version(id) != 0 || oldest.Less(s.mu.lastWrite[id]) {
			continue
		}
		delete(s.mu.definedVersions, id)
		delete(s.mu.minWriteVersions, id)
		delete(s.mu.lastWrite, id)
		delete(s.mu.history.untracked, id)
		delete(s.mu.departures.untracked, id)
	}
}

// forgetDefinitions forgets the definitions of an append that has failed.
func (s *Sequencer) forgetDefinitions(records []*catalog.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		s.mu.definedVersions[r.ID] = min(s.mu.definedVersions[r.ID], r.Version-1)
		s.mu.minWriteVersions[r.ID] = min(s.mu.minWriteVersions[r.ID], r.Version-1)
	}
}
