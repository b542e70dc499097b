package schemachange

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/backfill"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/temporary"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Options are the parts of the server that definitions work with.
type Options struct {
	Log       log.Log
	Catalog   *catalog.Catalog
	Temporary *temporary.Store
	Versions  *views.Latest[*version.Version]
	Sequencer *txn.Sequencer
	Clock     clock.Clock
	Circuits  Circuits
	Publisher Publisher
	// DrainSlots waits a limited time until the replication slots have sent a member's changes. It returns the name of one that has not, or "".
	DrainSlots func(context.Context, *catalog.Member) string
	// StageIndex begins the entries of a table's new index. rel is the definition that has the index. It may be nil.
	StageIndex func(rel *catalog.Relation, x *catalog.Index) StagedIndex
	// Codec returns a codec for the records of a stream, which no other caller shares.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Room returns how much may be written before the disk counts as full.
	Room func() limit.Bytes
	// Access stores the roles, and Roles returns the committed ones.
	Access *access.Store
	Roles  func() *auth.Roles
	Guard  *auth.Guard
	// Estimate returns the approximate number of rows of a relation.
	Estimate func(*catalog.Relation) int64
	// LastValue returns the newest value of a sequence.
	LastValue func(context.Context, *catalog.Relation) (int64, error)
	// MaxTransaction bounds the bytes that a transaction holds in memory.
	MaxTransaction limit.Bytes
	// LongWork is the number of rows from which a migration works beside the writers of a relation, and beside the readers of an append-only
	// view. Zero means 10,000. Less is done under the lock, because raising a lock later could deadlock.
	LongWork int64
}

// Circuits is what definitions need from the runner of materialized views.
type Circuits interface {
	// Backfill begins to compute a view before its definition commits. The result must be released after an error too.
	Backfill(context.Context, backfill.Request) (backfill.Run, error)
	// Try calls wait, which may wait for views to advance, for a statement that replaces the view old. If the views cannot advance until
	// that replacement commits, Try cancels or skips the call and returns no error. old need not exist.
	Try(ctx context.Context, old delta.RelationID, wait func(context.Context) error) error
	// FindStop returns the catalog.Record.StoppedAfter for a replacement of the view old, which need not exist.
	FindStop(old delta.RelationID) (log.Position, error)
	// HoldRows keeps the rows of a relation from expiring until release is called.
	HoldRows(ctx context.Context, id delta.RelationID) (release func(), err error)
	// Replicated reports whether the members of a cluster compute the same relations.
	Replicated() bool
}

// Database is what the definitions of all sessions share.
type Database struct {
	o      Options
	ids    ids
	naming chan struct{} // capacity 1: see lockNames
}

// New returns the Database of a server.
func New(o Options) *Database {
	o.LongWork = cmp.Or(o.LongWork, 10_000)
	return &Database{o: o, naming: make(chan struct{}, 1)}
}
