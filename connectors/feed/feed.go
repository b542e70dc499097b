package feed

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Query is a planned query that computes its result from each row of one relation separately. One goroutine at a time may use it.
type Query interface {
	Relation() *catalog.Relation
	Columns() []sql.Column
	// Evaluate calls read with a function that computes the result's rows in the version v, and is valid only during the call. Only a query
	// with Request.Follow produces several rows from one.
	Evaluate(ctx context.Context, v *views.Held[*version.Version], read func(rowsOf) error) error
	// ReadsState reports whether the result's rows may depend on the version, as when the query reads tables. Only a query with
	// Request.Follow may.
	ReadsState() bool
	// Sort returns a text by which the result's row is ordered, or "" if the query has no ORDER BY.
	Sort(row.Row) (string, error)
	// Key returns the result's columns that show the relation's key; nil when some part of the key is not shown.
	Key() []int
	// EventKey returns the only key of a keyed stream whose events can be in the result, or NULL if there may be several keys.
	EventKey() row.Value
	// Named returns the relations whose definitions the query depends on, and the search path along which their names were found.
	Named() (relations []*catalog.Relation, path []string)
	// Computed returns the types of the values that the query computes, on whose definitions it depends too.
	Computed() []row.Type
	// Meaning is equal for two plans of one text that compute the same result for the same role.
	Meaning() string
	// Owner identifies the role if the same request can give another role other rows, and is "" otherwise.
	Owner() string
	// Check fails when the user may not follow the query any more, and with NotFound when it has another Meaning. It is cheap while nothing has
	// changed, and safe for concurrent use.
	Check(context.Context) error
	// ReadsSince returns the Position from which the user may read the past.
	ReadsSince() log.Position
	// ReadsAll is the user's version.ReadsAll. It is safe for concurrent use.
	ReadsAll(*catalog.Relation) bool
}

// rowsOf passes the result's rows for one row of the relation to yield.
type rowsOf = func(r row.Row, yield func(row.Row) error) error

// Options are what subscriptions read.
type Options struct {
	Log      log.Log
	Catalog  *catalog.Catalog
	Tables   *heap.Store
	Views    *heap.Store
	Versions *views.Latest[*version.Version]
	// Codec returns a record codec of a stream, which the caller need not share. Only released.go uses it.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Query plans the Query of a request. Its errors say why it cannot be followed, or that the user may not read it.
	Query func(context.Context, Request) (Query, error)
	// EventQuery returns the query that gives an append-only view's rows for each event of a keyed stream, or nil if there is none. It may be nil.
	EventQuery func(*catalog.Snapshot, *catalog.Relation) *EventQuery
	// Caller returns the search path of a user. If it is nil, the path is public.
	Caller func(user string) (sql.Caller, error)
	// Tally returns an empty tally, with which a replicated database sorts rows: see inSharedOrder.
	Tally func() *spill.Tally
	// Shards is nil outside a sharded cluster. Split is that of the node's shard.
	Shards *dist.Cluster
	Split  log.Split
	// Frozen says that the log never grows.
	Frozen bool
	// Memory bounds the memory of all subscribers together. The default is 256 MiB.
	Memory limit.Bytes
	// Spill takes the large messages beyond Memory. If it is nil, their subscriptions fail.
	Spill *spill.Space
	// Idle is the longest silence toward a subscriber, because a proxy may close an idle connection. The default is 15 s.
	Idle time.Duration
}

// Feed opens subscriptions. The subscribers of the same user and query share one reader of changes, called a channel.
type Feed struct {
	o     Options
	share *share
	mu    struct {
		sync.Mutex
		channels map[subject]*channel
	}
}

// New makes a feed. It starts nothing: channels run as long as they have subscribers.
func New(o Options) *Feed {
	o.Idle = cmp.Or(o.Idle, 15*time.Second)
	if o.Caller == nil {
		o.Caller = func(string) (sql.Caller, error) { return sql.Caller{SearchPath: []string{"public"}}, nil }
	}
	f := &Feed{o: o, share: newShare(cmp.Or(o.Memory, 256*limit.MiB), o.Spill)}
	f.mu.channels = map[subject]*channel{}
	o.Shards.ServeStream(f.o.shardStream())
	return f
}

// Request is what a subscriber asks for.
type Request struct {
	User     string
	Relation string // [schema.]name; set either Relation or Query
	Query    string // over one relation
	Params   []json.RawMessage
	Claims   string // of the user's JWT
	Snapshot bool   // send the existing rows before the changes
	From     string // the token to resume from; "" starts now
	// Follow says that the subscriber follows events and keeps no rows. It gets only inserts, and its query never has a circuit.
	Follow bool
	// Authenticated fails when the subscriber's credential has been revoked or has expired. It may be nil.
	Authenticated func() error
}

// Open checks a request. Errors: NotFound for an unknown relation, Invalid for a bad token, Unsupported for what cannot be followed.
func (f *Feed) Open(ctx context.Context, q Request) (*Subscription, error) {
	text, err := f.QueryOf(q)
	if err != nil {
		return nil, err
	}
	holdsRows := q.Snapshot || HoldsRows(q.From)
	if holdsRows && q.Follow {
		return nil, errs.New(errs.Invalid, "follow cannot be used with a snapshot").WithHint("Begin with from=0/0.")
	}
	result, at, err := f.plan(ctx, Request{User: q.User, Claims: q.Claims, Query: text, Params: q.Params, Snapshot: holdsRows, Follow: q.Follow})
	if err != nil {
		return nil, err
	}
	s := &Subscription{feed: f, request: q, result: result, checked: result.definition, opened: at, at: token{from: at}}
	// Tokens are signed only where the past may have rows that SELECT lacks, which is not so if rows are only added.
	if rel := result.rel; !rel.OnlyAdds() && rel.Kind != catalog.Raw {
		if s.signer, err = auth.NewSigner(ctx, f.o.Log, q.User, q.Claims, text, q.Params...); err != nil {
			return nil, err
		}
	}
	if q.From != "" {
		given, err := f.token(ctx, q.From)
		if err != nil {
			return nil, err
		}
		if !q.Snapshot {
			s.at = given
		}
	}
	return s, nil
}

// QueryOf returns the request's query, or one that selects all of its relation.
func (f *Feed) QueryOf(q Request) (string, error) {
	if q.Relation != "" && q.Query != "" {
		return "", errs.New(errs.Invalid, "relation and query cannot be used together")
	} else if q.Query != "" {
		return q.Query, nil
	}
	c, err := f.o.Caller(q.User)
	if err != nil {
		return "", err
	}
	rel, err := find(f.o.Catalog.Current().In(catalog.DatabaseID), c.SearchPath, q.Relation)
	if err == nil && rel.Kind != catalog.View {
		_, err = follow(rel)
	}
	if err != nil {
		return "", err
	}
	return "SELECT * FROM " + sql.Quote(rel.Schema) + "." + sql.Quote(rel.Name), nil
}

// find looks a relation up by [schema.]name.
func find(snap *catalog.Snapshot, searchPath []string, name string) (*catalog.Relation, error) {
	if name == "" {
		return nil, errs.New(errs.Invalid, "no relation given: add ?relation=NAME")
	}
	for _, schema := range searchPath {
		if rel, ok := snap.Lookup(schema, name); ok {
			return rel, nil
		}
	}
	if schema, rest, ok := strings.Cut(name, "."); ok {
		if rel, ok := snap.Lookup(schema, rest); ok {
			return rel, nil
		}
	}
	return nil, errs.New(errs.NotFound, "relation %q does not exist", name)
}

// follow returns rel, or an error if relations of its kind have no changes to follow.
func follow(rel *catalog.Relation) (*catalog.Relation, error) {
	switch rel.Kind {
	case catalog.System, catalog.View, catalog.Sequence:
		return nil, errs.New(errs.Unsupported, "changes of %s %q cannot be followed", rel.Kind, rel.Name).
			WithHint("Create a materialized view of it.")
	}
	return rel, nil
}
