package txn

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// Rows reads the newest stored rows of tables, in encoded form. It does not see commits that are not applied yet.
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
	// Heap stores the rows of tables and the events of keyed streams. The conditions of Tx.ExpectNoEvents are checked against it.
	Heap *heap.Store
	// Catalog tells what a foreign key refers to.
	Catalog *catalog.Catalog
	// WaitApplied waits until the heap has applied position p.
	WaitApplied func(ctx context.Context, p log.Position) error
	// AwaitTable, if set, waits until the applier has finished any background writes to a table or an index.
	AwaitTable func(context.Context, delta.RelationID) error
	// AwaitBehind, if set, waits for the applier's background jobs on the relations that a commit is about to change. records are the
	// commit's catalog records, and written lists the relations to which it writes many rows.
	AwaitBehind func(ctx context.Context, records []*catalog.Record, written []delta.RelationID) error
	// AwaitViews, if set, waits while a view that is computed from a table or stream is too far behind for further writes.
	AwaitViews func(context.Context, delta.RelationID) error
	// Hurry asks the applier to apply appends at once instead of batching them. If it is set, small commits are acknowledged as soon as they
	// are durable, so it may be set only if all writes to tables pass through this Sequencer. If it is nil, every commit waits until it is
	// applied.
	Hurry func()
	// Codec returns a codec for the records of the given definition of a table. The caller has the codec for its exclusive use.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Space stores the transactions that are too large for memory. If it is nil, they stay in memory.
	Space *spill.Space
	// Spill is about how much memory a transaction's changes may take before they move to files in Space. It also bounds the memory of the
	// produced rows that are not applied yet (backlog.go). The default is 64 MiB.
	Spill limit.Bytes
	// SlowRows bounds the locks and index entries that a transaction handles under one hold of the sequencer's mutex, which every other
	// transaction needs. The default is the constant SlowRows.
	SlowRows int
	// Memory is the pool that transactions share with queries. They spill early when it is short. If it is nil, there is no such limit.
	Memory *limit.Pool
	// DiskFull, if set, reports whether the applier may be waiting for space.
	DiskFull func() bool
	// OrderStream installs Sequencer.Admit as the admission hook of a stream's topic, so that produced batches pass through the Sequencer.
	// It then waits until the batches that were appended without the hook are durable.
	OrderStream func(context.Context, *catalog.Relation) error
	// SettleKeys, if set, gets the evidence of a table's batch before that is admitted. It reports whether it has redefined the table.
	SettleKeys func(context.Context, *catalog.Relation, ingest.KeyEvidence) (bool, error)
	// ProducerTimeout is how long a produced batch waits for an idle transaction that blocks the table's producers (producers.go), or for
	// the applier to catch up. The default is five seconds.
	ProducerTimeout time.Duration
}

// wholeCatalog is a pseudo relation id that stands for the catalog. It is used as a key of Sequencer.mu.lastWrite and as an argument of
// AwaitRelation.
const wholeCatalog delta.RelationID = 0

// Sequencer orders the writes to tables on one node: SQL commits and batches from Kafka producers. Each is submitted to the log under mu, so
// their order in the log is the order in which they took mu. The applier later writes them to the heap, which stores the tables, and reports
// its progress through Applied. mu also guards the lock table, and all state about the appends that are not applied yet.
type Sequencer struct {
	o Options
	// strongLockCounts counts the transactions that hold or have requested a relation lock above ROW EXCLUSIVE. It is indexed by relation id
	// modulo its length. While a count is zero, weaker locks on its relations bypass the lock table (Tx.LockTable).
	strongLockCounts [strongBuckets]atomic.Int32
	// heapIsBehind is set while some acknowledged commit may not be applied yet, that is, until the applier reaches mu.lastEarlyAck. Queries
	// check it without the mutex.
	heapIsBehind atomic.Bool
	// producedIsBehind is the same for mu.producedAt.
	producedIsBehind atomic.Bool
	// conventions has the *convention of each table's topic.
	conventions sync.Map
	// commitMemory counts the bytes that running commits have reserved: see reserveCommit.
	commitMemory *semaphore.Weighted

	mu struct {
		sync.Mutex
		locks            lockTable
		pending          resourceMap[*pendingRow]             // rows appended and not yet applied
		pendingQueue     []*pendingRow                        // the rows of pending, in log order within each table
		unindexed        map[delta.RelationID][]unindexedRows // unapplied rows that are not in pending and pendingQueue yet
		attached         []attachment                         // decoded rows of unapplied appends, in log order
		backlog          backlog                              // the size of the unapplied rows that clients have produced
		producedAt       log.Position                         // the last append that a client has produced into a table
		lastWrite        map[delta.RelationID]log.Position    // the last change of each relation, and of the catalog, since startup
		applied          log.Position                         // the last append that the heap has
		definedVersions  map[delta.RelationID]uint64          // the newest definition of each relation defined since startup
		minWriteVersions map[delta.RelationID]uint64          // the oldest definition under which rows may still be committed
		prunes           int                                  // the catalog's CountPrunes when forgetPruned last ran
		stamps           stamps
		history          history
		departures       departures
		lastAppend       *log.Ticket  // the newest append that this Sequencer has submitted
		lastDefinition   *log.Ticket  // the newest append with catalog records
		lastEarlyAck     log.Position // the newest commit that is acknowledged before it is applied
		barrier          log.Position // until this append is applied, every new commit waits for the applier
		nextTx           uint64
		active           *Tx // the head of the list of transactions that may hold locks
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
	s := &Sequencer{o: o, commitMemory: semaphore.NewWeighted(int64(o.Memory.Limit()))}
	s.mu.unindexed = map[delta.RelationID][]unindexedRows{}
	s.mu.backlog.uncached = map[delta.RelationID]log.Position{}
	s.mu.lastWrite = map[delta.RelationID]log.Position{}
	s.mu.definedVersions = map[delta.RelationID]uint64{}
	s.mu.minWriteVersions = map[delta.RelationID]uint64{}
	s.mu.departures = departures{newest: map[Resource]*departure{}, untracked: map[delta.RelationID]log.Position{}}
	return s
}

// AwaitAllApplied waits until every append that was submitted before the call is applied. A transaction releases its locks before its append
// is durable or in the catalog, so the next lock holder needs this wait to see its effects. The result p is lower than the Position of any
// later append.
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
			// A failed append has changed nothing, and the next append may reuse its Position, so p falls back to the end of the log.
			p = s.o.Log.End()
		}
	}
	return p, s.o.WaitApplied(ctx, s.o.Log.End())
}

// AwaitRelation waits until every change of a relation's rows or definition that was ordered before the call is applied. For rel 0 it waits for
// every change of the catalog.
func (s *Sequencer) AwaitRelation(ctx context.Context, rel delta.RelationID) error {
	s.mu.Lock()
	// The wait is needed if the heap lacks the relation's last write, or if the catalog lacks its newest submitted definition.
	behind := s.mu.applied.Less(s.mu.lastWrite[rel]) || s.o.Catalog.Current().Version(rel) < s.mu.definedVersions[rel]
	s.mu.Unlock()
	if !behind {
		return nil
	}
	_, err := s.AwaitAllApplied(ctx)
	return err
}

// forgetPruned deletes the sequencer's entries for dropped relations that the catalog has since removed for good (pruned). It does nothing
// while a change of the catalog is unapplied. It keeps the entries of a relation whose last change is newer than an open snapshot, because
// conflict checks need them. The caller holds mu.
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
