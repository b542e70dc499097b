package schemachange

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// Session is what a definition needs from the session that runs it.
type Session interface {
	Transaction
	Queries
	// Catalog returns the definitions that the next statement sees: Changer.Catalog, or else the committed and temporary ones.
	Catalog() *catalog.Snapshot
	Database() delta.RelationID
	Identity() Identity
	// Notice sends a notice or a warning to the client.
	Notice(sql.Notice)
	// AwaitUnused fails if other sessions stay connected to a database. With force it terminates them.
	AwaitUnused(ctx context.Context, database *catalog.Database, force bool) error
}

// Transaction is the session's transaction.
type Transaction interface {
	// Tx returns the open transaction or nil. Begin opens one if necessary.
	Tx() *txn.Tx
	Begin() *txn.Tx
	Commit(ctx context.Context) error
	ReadOnly() bool
	// InBlock reports whether the statement shares its transaction with others, and InExplicitBlock whether BEGIN opened it.
	InBlock() bool
	InExplicitBlock() bool
	// Lock takes the lock that a statement needs on a relation.
	Lock(ctx context.Context, rel *catalog.Relation, mode txn.Mode) error
	LockTimeout() time.Duration
	// CatchUp waits for the records of committed relations that an external Kafka cluster has acknowledged.
	CatchUp(ctx context.Context, relations ...delta.RelationID) error
	// Writes starts a statement that reads and changes rows.
	Writes() *write.Statement
}

// Queries runs statements and expressions for a definition.
type Queries interface {
	// Run executes statements that return no rows.
	Run(ctx context.Context, text string) error
	// Try runs a query within the bounds of a materialized view, and discards its rows.
	Try(ctx context.Context, query string) error
	// EachOf is Try that calls fn with each row.
	EachOf(ctx context.Context, query string, fn func(row.Row) error) error
	// InSchema calls f with a schema at the front of the search path.
	InSchema(schema string, f func() error) error
	// EachStored calls fn with every committed row of a stream.
	EachStored(ctx context.Context, stream *catalog.Relation, fn func(row.Row) error) error
	Expression() *expr.Ctx
	Format() row.Format
	// Context returns the context of the running statement.
	Context() context.Context
}

// Identity is the roles of a session.
type Identity struct {
	Login   uint32        // the role that authenticated
	Session *auth.Subject // after SET SESSION AUTHORIZATION
	Current *auth.Subject // after SET ROLE
}
