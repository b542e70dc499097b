package routine

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/plpgsql"
	"github.com/miracledb/miracledb/views/catalog"
)

// TypeName is a type as a body spells it.
type TypeName = pg.TypeName

// Host runs the SQL of a routine, which the interpreter cannot do itself. It is a client's session, or the sealed host, which has no tables,
// clock or settings and so computes the same result on every replica.
type Host interface {
	// Enter begins a call. It returns the host of the body, which the caller must Leave, and the routine's current definition.
	// sealed says that the body runs on the sealed host even if the caller is a session.
	Enter(r *catalog.Routine, sealed bool) (Host, *catalog.Routine, error)
	Leave()
	Stack() *Stack
	// Refresh prepares a context for the body's expressions, and returns the plans that are valid now.
	Refresh(ctx *expr.Ctx) *Scope
	Type(name *TypeName) (Type, error)
	Prepare(st *parse.Statement, vars *Variables) (Statement, error)
	// Run runs a statement, passes its rows to each, and counts them. each may return ErrEnough to stop early. interleaved says that
	// each runs further statements between the rows, as the body of a FOR loop does.
	Run(st Statement, args []row.Value, interleaved bool, each func(row.Row) error) (count int64, err error)
	// Try runs body, and undoes its effects if it fails. undone is false after an error that must not be caught.
	Try(body func() error) (undone bool, err error)
	Notice(n sql.Notice)
}

// The values of the argument interleaved of Host.Run.
const (
	isInterleaved  = true
	notInterleaved = false
)

// Session is a Host with cursors and transactions.
type Session interface {
	Host
	// Open runs a DECLARE under a name, or under a new name if that is "".
	Open(name string, declare Statement, args []row.Value) (string, error)
	// Pin makes a cursor outlast COMMIT until the routine ends, for the loop that reads it.
	Pin(name string)
	// Control returns a FETCH or CLOSE for Run.
	Control(st plan.Statement) Statement
	EndTransaction(commit, chain bool) error
}

// Env is an expr.Env in which routines can run.
type Env interface{ Host() Host }

// Statement is a statement that a Host has bound.
type Statement interface {
	Plan() plan.Statement
	// Columns is nil for a statement that returns no rows.
	Columns() []sql.Column
}

// ErrEnough ends Host.Run early, without an error.
var ErrEnough = errors.New("no further row is needed")

// Type is the type of a variable. Check is nil, or enforces the rules of a domain.
type Type struct {
	row.Type
	Check func(*expr.Ctx, row.Value) error
}

// Scope keeps what has been planned under one catalog, role and search path. It may be used concurrently.
type Scope struct {
	instances sync.Map // by instanceKey
	casts     sync.Map // by the two types
}

// instanceKey separates the plans of a trigger function by trigger, because each has its own row type and transition tables.
type instanceKey struct {
	routine   *catalog.Routine
	trigger   delta.RelationID
	collation string
}

// instance has the plans of one routine by the IDs of its statements, and the types of its variables by slot.
type instance struct {
	program *plpgsql.Program
	plans   []atomic.Pointer[compiled]
	types   []atomic.Pointer[Type]
}

func (s *Scope) instance(key instanceKey) (*instance, error) {
	if in, ok := s.instances.Load(key); ok {
		return in.(*instance), nil
	}
	p, err := Program(key.routine)
	if err != nil {
		return nil, err
	}
	in := &instance{p, make([]atomic.Pointer[compiled], len(p.SQL)), make([]atomic.Pointer[Type], len(p.Vars))}
	if key.routine.ID != 0 { // DO runs once
		s.instances.Store(key, in)
	}
	return in, nil
}

// MaxDepth bounds the calls and triggers that run inside each other.
const MaxDepth = 1000

// Stack is the state that nested calls share: their frames, and the count of their work and memory.
type Stack struct {
	// MaxSteps bounds their work, unless it is 0. A step is a statement or a round of a loop, and a large value costs several.
	MaxSteps int64
	// MaxBytes bounds the memory of their variables and results. That memory is also charged to Account.
	MaxBytes limit.Bytes
	Account  limit.Account

	frames                  []*frame
	steps, nextCheck, bytes int64
	// operand is the size of the largest value that the running statement has computed. It may stay in use during a call.
	operand int64
	// returned keeps the types alive that returned records name: see row.WithOwnFields.
	returned map[row.Type]bool
}

// Depth is the number of running calls.
func (s *Stack) Depth() int { return len(s.frames) }

// StatementTime is that of the outermost running call.
func (s *Stack) StatementTime() time.Time { return s.frames[0].ctx.StatementTime }

// Spend counts steps, and fails beyond MaxSteps. Once it has failed it always fails, so no exception handler can continue the call.
func (s *Stack) Spend(steps int64) error {
	if s.steps += steps; s.MaxSteps == 0 || s.steps <= s.MaxSteps {
		return nil
	}
	return errs.SQL(codes.StatementTooComplex, "a function in a materialized view, index or constraint took more than %d steps", s.MaxSteps).
		WithHint("Look for a loop that does not end.")
}

// Computed implements expr.Meter.
func (s *Stack) Computed(bytes int64) error {
	if len(s.frames) > 0 { // a cursor can outlive its call
		s.operand = max(s.operand, bytes)
	}
	return s.Spend(bytes / stepBytes)
}

// Hold adds bytes, which may be negative, to the memory in use. It fails if that grows beyond a limit, and the bytes are added even then.
func (s *Stack) Hold(bytes int64) error {
	s.bytes += bytes
	if short := s.Account.SetWork(limit.Bytes(s.bytes)); bytes <= 0 || !short && s.bytes <= int64(s.MaxBytes) {
		return nil
	}
	state := codes.OutOfMemory
	if s.MaxSteps > 0 { // the limit is fixed, so the row is at fault
		state = codes.ProgramLimitExceeded
	}
	return errs.SQL(state, "the variables and results of functions need more than %v of memory", min(s.MaxBytes, limit.Bytes(s.bytes)))
}
