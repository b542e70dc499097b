package admin

import (
	"context"
	"encoding/json"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Session is the caller of the procedures.
type Session interface {
	// Context is that of the running statement.
	Context() context.Context
	// Catalog includes the transaction's own definitions. Relation finds what a regclass names in it.
	Catalog() *catalog.Snapshot
	Relation(id delta.RelationID) (*catalog.Relation, error)
	Format() row.Format
	Location() *time.Location

	Subject() *auth.Subject
	// MayWrite fails in a read-only transaction. what names the function.
	MayWrite(what string) error
	MayReadPast() error
	// AcceptsPartialErasure returns miracledb.partial_erasure.
	AcceptsPartialErasure() bool
	// ReadsSince returns the Position from which the role may read the past of a relation.
	ReadsSince(*catalog.Relation) log.Position

	Begin() *txn.Tx
	Lock(ctx context.Context, rel *catalog.Relation, mode txn.Mode) error
	LockTimeout() time.Duration
	Written() *write.Transaction
	// Table locks a relation for writing, and checks that its definition is current.
	Table(rel *catalog.Relation) (*write.Table, error)
	Commit(ctx context.Context) error
	// EventCondition checks a condition over the events of a stream, and returns its stored text.
	EventCondition(stream *catalog.Relation, text string) (string, error)
	// SubscriptionOf returns the name of the subscription that replicates a table, or "".
	SubscriptionOf(*catalog.Relation) string
	// EachOf runs a query.
	EachOf(ctx context.Context, query string, fn func(row.Row) error) error

	Warn(state codes.Code, format string, args ...any)
	Audit(kind, text string)
}

// Circuits checks what is computed from the rows of relations.
type Circuits interface {
	// Verify computes a view again and counts the rows that the view lacks, and that it has too many.
	Verify(ctx context.Context, at *version.Version, rel *catalog.Relation) (missing, extra int64, err error)
	// Inspect compares the indexes of a relation, and the columns of a table, with its rows.
	Inspect(ctx context.Context, at *version.Version, rel *catalog.Relation) ([]version.Finding, error)
}

// Options are the parts of the server that the procedures use.
type Options struct {
	Log       log.Log
	Catalog   *catalog.Catalog
	Sequencer *txn.Sequencer
	Codec     func(*catalog.Relation) (*ingest.Codec, error)
	Circuits  Circuits
	Purges    Purges
}

// Procedures runs the procedures for one session.
type Procedures struct {
	o        Options
	s        Session
	reader   *route.Reader
	changer  *schemachange.Changer
	undoing  undoChecks
	restated restatedTexts
}

// New returns the Procedures of a session, given its Reader and its Changer.
func New(o Options, s Session, reader *route.Reader, changer *schemachange.Changer) *Procedures {
	return &Procedures{o: o, s: s, reader: reader, changer: changer}
}

// Function is a SQL function, whose arguments have the declared types.
type Function func(p *Procedures, args []row.Value) (row.Value, error)

var functions = map[string]Function{
	"erase_key":      (*Procedures).eraseKey,
	"erasure_status": (*Procedures).erasureStatus,
	"erasures":       (*Procedures).erasures,
	"remove_events":  (*Procedures).removeEvents,
	"reprocess":      (*Procedures).reprocess,
	"check_relation": func(p *Procedures, args []row.Value) (row.Value, error) {
		return p.checkRelation(delta.RelationID(args[0].Int()), false)
	},
	"repair_relation": func(p *Procedures, args []row.Value) (row.Value, error) {
		return p.checkRelation(delta.RelationID(args[0].Int()), true)
	},
	"undo_transaction": func(p *Procedures, args []row.Value) (row.Value, error) {
		return p.undoTransaction(args[0].Str())
	},
	"undo_table": func(p *Procedures, args []row.Value) (row.Value, error) {
		return p.undoTables("undo_table", args[0], args[1].Str())
	},
	"undo_tables": func(p *Procedures, args []row.Value) (row.Value, error) {
		return p.undoTables("undo_tables", args[0], args[1].Str())
	},
	"table_transactions": func(p *Procedures, args []row.Value) (row.Value, error) {
		return p.tableTransactions(delta.RelationID(args[0].Int()))
	},
}

// Find returns the function with a name, or nil.
func Find(name string) Function { return functions[name] }

// jsonList returns a list as a jsonb array.
func jsonList[T any](list []T) (row.Value, error) { return jsonOf(append([]T{}, list...)) }

func jsonOf(value any) (row.Value, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return row.Null, err
	}
	return row.ParseText(row.T(row.JSONB), string(text))
}
