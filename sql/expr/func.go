package expr

import (
	"github.com/miracledb/miracledb/internal/row"
)

// FuncKind says where a function may appear.
type FuncKind uint8

// The kinds (pg_proc.prokind; a set-returning function is a function with proretset).
const (
	ScalarFunc FuncKind = iota
	AggregateFunc
	WindowFunc
	SetFunc
)

// Volatility follows pg_proc.provolatile. Only immutable and stable functions may be folded within a statement; a
// materialized view takes immutable ones (and now() by way of the log's time).
type Volatility uint8

// The volatilities.
const (
	Immutable Volatility = iota
	Stable
	Volatile
)

// Func is one overload of a function or operator. Built-in Funcs are unique: compare pointers.
type Func struct {
	OID  row.OID // our own or PostgreSQL's pg_proc oid; for pg_proc
	Name string
	Args []row.OID
	// Variadic, when not 0, is the element type of any number of further arguments.
	Variadic row.OID
	// Ret is the result type; AnyArray and friends have been resolved in Call.Typ.
	Ret    row.OID
	Kind   FuncKind
	Volat  Volatility
	Strict bool // NULL when an argument is NULL, without calling Eval
	// Queries functions call Env.Query: the statement reads one version, which their queries read too.
	Queries bool
	// Encrypted says that its arguments and result of type bytea are encrypted integers.
	Encrypted bool

	// Eval computes a scalar function. Args are never changed and may be kept.
	Eval func(ctx *Ctx, args []row.Value) (row.Value, error)
	// Set computes a set-returning function: the rows it returns (one Value per column of its result).
	Set func(ctx *Ctx, args []row.Value) ([]row.Row, error)
	// Series, when not nil, gives the values of Set a few at a time, so that there may be any number of them.
	Series func(ctx *Ctx, args []row.Value) (Series, error)
	// SetColumns are the names and types of Set's columns.
	SetColumns []row.Column
	// Aggregate makes the state of an aggregate or of a window function over a frame.
	Aggregate func() Accumulator

	// Routine is set for a function that a user created. Each call has its own Func, whose Name includes the schema.
	Routine *Routine

	// What the registry adds: forms without a slice of arguments, and forms that know a call's types (Bind...).
	eval1         func(a row.Value) (row.Value, error)
	eval2         func(a, b row.Value) (row.Value, error)
	bind          binder
	bindSet       func(args []row.Type, result row.Type) func(ctx *Ctx, args []row.Value) ([]row.Row, error)
	bindAggregate aggregate
	// exactFirst lets this overload be chosen only if the first argument has exactly its type.
	exactFirst bool
	inPostgres bool
	// readsZone is set by the trait zoneReading.
	readsZone bool
	// released is set by WithReleasedHash.
	released bool
}

// Accumulator is the state of one aggregate over one group.
type Accumulator interface {
	// Add takes one row's arguments and does not keep the slice; strict aggregates are not called with NULLs.
	Add(ctx *Ctx, args []row.Value) error
	// Result is the aggregate of what was added; it may be called more than once.
	Result(ctx *Ctx) (row.Value, error)
}

// Sized is an Accumulator whose state may take much memory although it does not keep all its arguments.
type Sized interface {
	Accumulator
	// Bytes is about what the state refers to beyond its own fields.
	Bytes() int64
}

// Collector is an Accumulator that needs all its items to compute a small result. An executor may keep the items for it, on disk.
type Collector interface {
	Accumulator
	// Take hands the items that were added to keep, and forgets them.
	Take(keep func(item row.Row) error) error
	// SortTypes are the types of an item's columns when ResultOf needs the items in ascending order; nil: in the order of Take.
	SortTypes() []row.Type
	// ResultOf is the aggregate of n items that were taken. at gives NULL once it has failed, and the caller then drops the result.
	ResultOf(ctx *Ctx, n int, at func(item, column int) row.Value) (row.Value, error)
}

// Additive is an Accumulator whose state is a sum, stored as a fixed number of int64 words. A value can be subtracted again, and the order of
// values does not matter. So a live view keeps only those words, not all values of a group, and does not use the Accumulator's own state.
type Additive interface {
	Accumulator
	// Words is how many words a sum has; all are 0 before the first value.
	Words() int
	// AddTo adds a row's arguments so many times; less than 0 takes them out.
	AddTo(words []int64, args []row.Value, times int64) error
	// ResultOf is Result of a sum.
	ResultOf(words []int64) (row.Value, error)
}

// Env is the session as functions see it (current_setting, regclass, pg_get_viewdef...).
type Env interface {
	Database() string
	User() string
	BackendPID() int32
	SearchPath() []string
	Setting(name string) (string, bool)
	SetSetting(name, value string, local bool) error
	// Describe answers catalog functions by PostgreSQL's function name with their evaluated arguments, such as
	// ("pg_get_viewdef", oid); ok is false when it has no such object (the function then returns NULL).
	Describe(function string, args []row.Value) (v row.Value, ok bool, err error)
	// Query runs one SELECT, or the EXPLAIN of one, as the session's user and gives all its rows. It reads what the running
	// statement reads, ends when that is cancelled, and may change nothing: no row, no lock, no setting (25006). Params
	// are the values of $1... in text form; the text of the query gives their types.
	Query(text string, params []string) ([]row.Column, []row.Row, error)
}
