package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/temporary"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Options are the components and the configuration that all sessions of a Database share.
type Options struct {
	// Purges tracks the removal of erased data from disk.
	Purges admin.Purges
	// BeginWait, if set, is called when a writer of a stream with a watermark may be kept waiting, and its result when that is over.
	BeginWait func(context.Context) (end func())

	Log       log.Log
	Catalog   *catalog.Catalog
	Tables    *temporary.Tables
	Temporary *temporary.Store // rows of temporary tables, which Tables reads too
	Views     *heap.Store      // rows of materialized views
	Versions  *views.Latest[*version.Version]
	Sequencer *txn.Sequencer
	// Engine is DuckDB, the analytical engine for large queries. If it is nil, every query runs in the row executor (sql/exec).
	Engine *duck.Engine
	Clock  clock.Clock
	// Codec returns a codec for the records of a stream. The codec is for the caller's exclusive use.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// WaitApplied waits until the stored rows of tables reflect the log up to p.
	WaitApplied func(ctx context.Context, p log.Position) error
	// Circuits keeps the materialized views current.
	Circuits Circuits
	// Storage lists what uses the disk. It may be nil.
	Storage func() []pgcatalog.Stored
	// HistoryHolds lists what keeps old data from being removed, such as a query of an earlier state (miracledb.as_of). It may be nil.
	HistoryHolds func() []pgcatalog.HistoryHold
	// HistoryStart returns the oldest time that miracledb.as_of may name. If it is nil or returns the zero time, every time whose data is still
	// stored is allowed.
	HistoryStart func() time.Time
	// Filling reports the progress of the index that is being built: its table has rows rows, of which done are indexed. ok is false if no index
	// is being built.
	Filling func() (relation, index delta.RelationID, rows, done int64, ok bool)
	// StageIndex starts to build a table's new index before the CREATE INDEX is committed. rel is the table's new definition, which includes the
	// index. StageIndex may be nil.
	StageIndex func(rel *catalog.Relation, x *catalog.Index) schemachange.StagedIndex
	// Publisher runs the publications, which send the changes of relations to topics and webhooks.
	Publisher Publisher
	// Slots serves the subscribers of PostgreSQL's logical replication.
	Slots Slots
	// Changes opens the change feed for a call of the SQL function changes(), with rows of the given columns. since is the resume token. If it is
	// empty, the feed starts at the present, and if snapshot is set too, the relation's existing rows come first.
	Changes func(ctx context.Context, rel *catalog.Relation, since string, snapshot bool, columns []row.Type) (Changes, error)
	// MaxTransaction bounds the rows that a transaction changes, in bytes of keys and values. Zero means an eighth of the machine's memory.
	MaxTransaction limit.Bytes
	// LongWork is schemachange.Options.LongWork.
	LongWork int64
	// QueryMemory is how much memory one statement may use in the row executor before it writes to temporary files in Spill. See exec.Options.
	QueryMemory limit.Bytes
	Spill       *spill.Space
	// Memory is the memory pool that all statements share. Nil means no limit.
	Memory *limit.Pool
	// Settings has the values of the settings that the server's configuration fixes, by their names in lower case.
	Settings map[string]string
	// MaxSessions bounds the open sessions. Zero means 1000. The last ReservedSessions of them are for superusers.
	MaxSessions int
	// Meter receives the metrics of statements. It may be nil.
	Meter Meter
	// Audit is called for each change of a definition, a grant or a setting of a role, a database or the server, with the user who made it.
	// It may be nil.
	Audit func(kind, user, remote, statement string)
	// Slow is called for each statement that reaches log_min_duration_statement; it may be nil.
	Slow func(SlowStatement)
	// Features is the directory in which each optional feature (package features) has a subdirectory for the files of its SQL functions. If it is
	// empty, the features have no such directories.
	Features string
	// Disk reports the free space of the data volume, and lets DROP and TRUNCATE work when it is full. It may be nil.
	Disk Disk
	// Recovered is closed when the log has been replayed. No session opens before that. If it is nil, sessions open at once.
	Recovered <-chan struct{}
	// Replication connects the node with the other members of its cluster. It is nil on a single node.
	Replication Replication
	// Standby is set on a follower, whose sessions can only read. Replication must then be set too.
	Standby bool
	// Frozen says that the log will never grow, as on a restored shard. Sessions then skip the waits that only a later append could end.
	Frozen bool
	// Shard says which partitions of each sharded relation this node stores.
	Shard log.Shard
	// Shards runs queries across the shards of a sharded cluster. It is nil outside such a cluster.
	Shards *dist.Cluster
}

// Database opens sessions, and holds what they share, such as cached plans, roles and sequence counters. It implements sql.Database.
type Database struct {
	// lostRows has the results of mayHaveLostRows by their topicUntil.
	lostRows sync.Map
	// produced has the log.Partitions for which hasProducer has returned true.
	produced sync.Map
	// columnStarts has the columnStarts of relations by their topics.
	columnStarts sync.Map
	// seenKeys has the seenKeys of each table by its id.
	seenKeys sync.Map
	// parseMemory counts the bytes that are reserved for parsing long texts.
	parseMemory *semaphore.Weighted

	o           Options
	plans       *planCache
	shapes      parse.Shapes
	codecs      codecPools
	writes      *write.Database
	stores      *route.Stores
	definitions *schemachange.Database
	nextPID     atomic.Int32
	lastTxID    atomic.Int64 // the newest value that txid_current() has returned in any session
	roleCache   roleCache
	started     time.Time
	notifyHub   notifyHub
	counters    counters
	statistics  statistics
	mu          struct {
		sync.Mutex
		sessions map[int32]*Session
	}
	subscriber Subscriber
}

var _ sql.Database = (*Database)(nil)

// New returns a Database that uses the components in o. It fills in the defaults of unset options.
func New(o Options) *Database {
	if o.MaxSessions == 0 {
		o.MaxSessions = 1000
	}
	if o.MaxTransaction == 0 {
		o.MaxTransaction = limit.Machine() / 8
	}
	if o.Meter == nil {
		o.Meter = noMeter{}
	}
	if o.Clock == nil {
		o.Clock = clock.System{}
	}
	writes := write.New(write.Options{Catalog: o.Catalog, Sequencer: o.Sequencer, Tables: o.Tables, MaxTransaction: o.MaxTransaction})
	d := &Database{o: o, plans: newPlanCache(o.Memory.Limit()), writes: writes, started: o.Clock.Now(),
		parseMemory: semaphore.NewWeighted(int64(o.Memory.Limit()))}
	d.stores = route.New(route.Options{
		Log:          o.Log,
		Catalog:      o.Catalog,
		Tables:       o.Tables,
		Temporary:    o.Temporary,
		Views:        o.Views,
		Versions:     o.Versions,
		Sequencer:    o.Sequencer,
		Circuits:     o.Circuits,
		Engine:       o.Engine,
		Clock:        o.Clock,
		Codec:        o.Codec,
		WaitApplied:  o.WaitApplied,
		Indexed:      writes.Indexed,
		QueryMemory:  o.QueryMemory,
		Spill:        o.Spill,
		Memory:       o.Memory,
		Shards:       o.Shards,
		Standby:      o.Standby,
		ViewQuery:    schemachange.ViewQuery,
		MergedQuery:  schemachange.MergedQuery,
		Frozen:       o.Frozen,
		AwaitStores:  d.awaitStores,
		HistoryStart: o.HistoryStart,
	})
	d.statistics.reset(pgcatalog.StatementKey{}, d.started)
	d.mu.sessions = map[int32]*Session{}
	d.roleCache.store = access.NewStore(o.Log)
	d.definitions = schemachange.New(schemachange.Options{
		Log:            o.Log,
		Catalog:        o.Catalog,
		Temporary:      o.Temporary,
		Versions:       o.Versions,
		Sequencer:      o.Sequencer,
		Clock:          o.Clock,
		Circuits:       o.Circuits,
		Publisher:      o.Publisher,
		DrainSlots:     func(ctx context.Context, m *catalog.Member) string { return o.Slots.Drain(ctx, m) },
		Access:         d.roleCache.store,
		Roles:          d.roleCache.current,
		Guard:          d.Guard(),
		Estimate:       d.stores.Estimate,
		LastValue:      d.lastValue,
		MaxTransaction: o.MaxTransaction,
		LongWork:       o.LongWork,
		StageIndex:     o.StageIndex,
		Codec:          o.Codec,
		Room:           d.room,
	})
	return d
}

// Work runs this node's part of a distributed query, over the rows of this node's shard.
func (d *Database) Work(ctx context.Context, v dist.Version, task *dist.Task) (dist.Rows, error) {
	return d.stores.Work(ctx, v, task)
}

// Cancel cancels the running statement of the session pid, provided that secret is that session's cancel key.
func (d *Database) Cancel(pid int32, secret uint32) {
	d.mu.Lock()
	s := d.mu.sessions[pid]
	d.mu.Unlock()
	if s != nil && s.secret == secret {
		s.interrupt(errs.SQL(codes.QueryCanceled, "canceling statement due to user request"))
	}
}

func (d *Database) forget(s *Session) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.mu.sessions, s.pid)
}

// Activities lists the open sessions.
func (d *Database) Activities() []pgcatalog.Activity {
	d.mu.Lock()
	sessions := slices.Collect(maps.Values(d.mu.sessions))
	d.mu.Unlock()
	var list []pgcatalog.Activity
	for _, s := range sessions {
		a := s.activity()
		if a.State == "active" {
			if wait, waits := d.o.Sequencer.Waiting(s.lockOwner); waits {
				a.WaitType, a.Wait = "Lock", string(wait.Kind)
			}
		}
		list = append(list, a)
	}
	return list
}

// Forget frees what is cached about a dropped table or stream.
func (d *Database) Forget(rel *catalog.Relation) {
	d.o.Sequencer.Forget(rel.Topic)
	d.columnStarts.Delete(rel.Topic)
	d.seenKeys.Delete(rel.ID)
}
