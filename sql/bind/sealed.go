package bind

import (
	"cmp"
	"context"
	"io"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// The limits of one call without a session. They decide which records a table accepts, so they must not depend on the server or change.
const (
	sealedSteps  = 1_000_000
	sealedMemory = 64 * limit.MiB
	// batchSteps is the cost of a batch of rows in a query.
	batchSteps = 64
)

// sealedHost runs the SQL of sealed routines: those that compute from their arguments alone, and so need no session. Reach decides from a
// routine's text whether it is sealed, but the host checks each statement again and refuses one that could do more.
type sealedHost struct {
	in    *catalog.Snapshot
	stack *routine.Stack
	// session, unless nil, provides the limits and gets the notices.
	session routine.Host
	def     *catalog.Routine
	ctx     *expr.Ctx
}

// SealedHost returns the host for one call of a sealed routine. session is that of the caller, or nil.
func SealedHost(in *catalog.Snapshot, session routine.Host) routine.Host {
	if session != nil {
		return &sealedHost{in: in, stack: session.Stack(), session: session}
	}
	return &sealedHost{in: in, stack: &routine.Stack{MaxSteps: sealedSteps, MaxBytes: sealedMemory}}
}

func sealedOptions(in *catalog.Snapshot, r *catalog.Routine) Options {
	return Options{Catalog: in.In(max(r.Database, catalog.DatabaseID)), SearchPath: sealedPath(r), As: auth.NewRoles(nil).Root(), sealed: true}
}

func (h *sealedHost) Enter(r *catalog.Routine, sealed bool) (routine.Host, *catalog.Routine, error) {
	// Only the outermost call is checked, because the reach of a routine includes its callees.
	if h.def == nil && h.session == nil {
		if x := ReachOf(h.in, r); !x.Sealed() && !(sealed && PureReachOf(h.in, r).Sealed()) {
			return nil, nil, errs.SQL(codes.FeatureNotSupported, "%s %s cannot be called here: %s", r.Kind, r.Name, x.Obstacle)
		}
	}
	callee := *h
	callee.def = r
	return &callee, r, nil
}

func (h *sealedHost) Leave()                {}
func (h *sealedHost) Stack() *routine.Stack { return h.stack }

// Try has nothing to undo. An error that depends on the server's resources is not caught, so that it cannot change a result.
func (h *sealedHost) Try(body func() error) (bool, error) {
	err := body()
	return !exec.OutOfMemory(err), err
}

func (h *sealedHost) Notice(n sql.Notice) {
	if h.session != nil {
		h.session.Notice(n)
	}
}

type sealedScopeKey struct{}

func (h *sealedHost) Refresh(ctx *expr.Ctx) *routine.Scope {
	h.ctx, ctx.Sealed = ctx, h
	if h.session == nil {
		ctx.Env, ctx.Clock, ctx.Now, ctx.StatementTime, ctx.MaxValue = nil, nil, time.Time{}, time.Time{}, sealedMemory
	} else if ctx.Check == nil { // the call is not part of a query, which would have set its limits
		h.session.Refresh(ctx)
	}
	return catalog.Derived(h.in, sealedScopeKey{}, func() *routine.Scope { return &routine.Scope{} })
}

func (h *sealedHost) Type(name *pg.TypeName) (routine.Type, error) {
	t, _, err := DeclaredType(name, sealedOptions(h.in, h.def))
	return t, err
}

type sealedQuery struct {
	query   *plan.Select
	columns []sql.Column
	program func() (*exec.Prepared, error)
}

func (q *sealedQuery) Plan() plan.Statement  { return q.query }
func (q *sealedQuery) Columns() []sql.Column { return q.columns }

func (h *sealedHost) Prepare(st *parse.Statement, vars *routine.Variables) (routine.Statement, error) {
	o := sealedOptions(h.in, h.def)
	o.Variables = vars
	checked, _, err := Analyze(st, o)
	if err != nil {
		return nil, err
	}
	sel, ok := checked.(*plan.Select)
	if !ok || !repeatable(sel.Query) {
		return nil, errs.SQL(codes.FeatureNotSupported, "immutable function %s depends on more than its arguments", h.def.Name)
	}
	program := sync.OnceValues(func() (*exec.Prepared, error) { return exec.Prepare(optimize.Optimize(sel.Query)) })
	q := &sealedQuery{query: sel, columns: []sql.Column{}, program: program}
	for _, c := range sel.ResultColumns() {
		q.columns = append(q.columns, sql.Column{Name: c.Name, Type: c.Type})
	}
	return q, nil
}

func repeatable(query plan.Node) bool {
	// A body may compare types without a session. It fails only where it prints the name of one.
	need := plan.SessionNeed(query)
	ok := !plan.Modifies(query) && (need == "" || need == plan.TypeNameNeed)
	plan.EachNode(query, func(n plan.Node) {
		_, scans := n.(*plan.Scan)
		ok = ok && !scans
	})
	plan.WalkAll(query, func(e expr.Expr, _ int) {
		c, calls := e.(*expr.Call)
		ok = ok && (!calls || c.Func.Repeatable())
	})
	return ok
}

// metered is the context of a sealed query. The executor asks for its error once in each batch, which counts as steps.
type metered struct {
	context.Context
	host *sealedHost
	err  error
}

func (m *metered) Err() error {
	if m.err == nil {
		m.err = m.host.stack.Spend(batchSteps)
	}
	if m.err == nil && m.host.ctx.Check != nil {
		m.err = m.host.ctx.Check()
	}
	return m.err
}

func (h *sealedHost) Run(st routine.Statement, args []row.Value, _ bool, each func(row.Row) error) (n int64, err error) {
	program, err := st.(*sealedQuery).program()
	if err != nil {
		return 0, err
	}
	ctx, ectx := &metered{Context: context.Background(), host: h}, *h.ctx
	ectx.Params = args
	rows, err := program.Run(ctx, nil, &ectx, exec.Options{Memory: sealedMemory})
	if err != nil {
		return 0, cmp.Or(ctx.err, err)
	}
	defer func() { _ = rows.Close() }()
	for err == nil {
		var batch []row.Row
		batch, err = rows.Next()
		for i := 0; i < len(batch) && err == nil; i++ {
			err = each(batch[i])
			n++
		}
	}
	if err == io.EOF || err == routine.ErrEnough {
		return n, nil
	}
	return n, cmp.Or(ctx.err, err)
}
