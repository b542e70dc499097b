package mode

import (
	"context"
	"errors"
	"log/slog"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/raft"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Env is what every mode may use of its node. What only some modes need is in their own options.
type Env struct {
	// Dir is open from Mode.Enter on.
	Dir    *datadir.Dir
	Logger *slog.Logger
	*Stores
	// Replication is the node's half of a replica.Replica.
	Replication replica.Options

	// Recovered is closed by EndRecovery, which admits sessions and appends. Ready is closed once the node has announced its listeners.
	Recovered, Ready <-chan struct{}
	EndRecovery      func()
	// Term returns the present term. There is one from Mode.Run on.
	Term func() *Term
	// OnClose adds a function that the node calls when it closes, the newest first.
	OnClose func(func() error)
	// AnswerWhileOpening gives HTTP clients a reason for a long start, until stop is called.
	AnswerWhileOpening func(ctx context.Context, reason error) (stop func())
}

// ReportViews adds to a member's report what the leader needs to know of its views and their readers.
func (e Env) ReportViews(r *raft.Report) {
	r.AwaitsCuts = e.Versions.IsSharedAwaited()
	if log.Recovering(e.Recovered) == nil {
		r.Saved = e.Runner.Saved()
	}
}

// Stores are what the node computes from the log. The log opens first and already calls its mode, so the node sets these fields as it goes.
type Stores struct {
	// These are nil until Mode.Attach.
	Catalog  *catalog.Catalog
	Tables   *heap.Store
	Versions *views.Latest[*version.Version]
	Schemas  *schemas.Store
	// These are nil until the runner has opened, between Mode.Attach and Mode.Run.
	Runner    *runner.Runner
	Publisher *publish.Publisher
}

// AwaitVersion waits until there is a version at or after a Position of a log, and returns the Position of that version.
func (s *Stores) AwaitVersion(ctx context.Context, l log.Log, p log.Position) (log.Position, error) {
	held, err := s.Versions.Acquire(ctx, p)
	if err != nil {
		return log.Position{}, err
	}
	at := held.Value.At
	return at, errors.Join(version.RefuseUndone(l, p), held.Release())
}

// NewCatalog returns a catalog of the system relations alone.
func NewCatalog() *catalog.Catalog {
	c := catalog.New(pgcatalog.Relations()...)
	c.Compile(func(r *catalog.Relation) (catalog.Program, error) { return bind.CompileIndexes(r) })
	return c
}

// ReadCatalog returns the definitions of a log up to a Position, which the stores may be far behind.
func ReadCatalog(l log.Log, to log.Position) (*catalog.Catalog, error) {
	c := NewCatalog()
	return c, apply.ReadCatalog(&runner.Options{Log: l, Catalog: c}, to)
}

// ResignWithin is how long a leader that resigns has to save the counters and hand over.
const ResignWithin = 5 * time.Second

// Term is a period in which a node keeps its role. It leads for one term of the log, or it follows, however often the leader changes.
type Term struct {
	Log    Log // the term's handle
	Number uint64
	Leads  bool

	Sequencer *txn.Sequencer
	Database  *session.Database
	Ready     chan struct{} // closed when clients are served
}

// Continues reports whether the term goes on under a role.
func (t *Term) Continues(r log.Role) bool {
	return r.Leads == t.Leads && (!t.Leads || r.Term == t.Number)
}

// RaiseAlarm adds an alarm to a report.
type RaiseAlarm = func(severity, message, hint string)

// AppendAlarms returns the RaiseAlarm that appends to a list.
func AppendAlarms(list *[]httpapi.Alarm) RaiseAlarm {
	return func(severity, message, hint string) {
		*list = append(*list, httpapi.Alarm{Severity: severity, Message: message, Hint: hint})
	}
}
