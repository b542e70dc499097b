package plan

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// TransactionKind is the kind of a Transaction statement.
type TransactionKind uint8

// The kinds.
const (
	Begin TransactionKind = iota
	Commit
	Rollback
	Savepoint
	ReleaseSavepoint
	RollbackTo
)

// Transaction is BEGIN, COMMIT, ROLLBACK, SAVEPOINT...
type Transaction struct {
	control
	Kind      TransactionKind
	Name      string // savepoint
	Isolation string // "", read committed, repeatable read, serializable
	// SetReadOnly and SetDeferrable are the modes that BEGIN names, or nil.
	SetReadOnly, SetDeferrable *bool
	Chain                      bool
	Start                      bool // said as START TRANSACTION
}

// Tag depends on the kind.
func (s *Transaction) Tag() string {
	if s.Start {
		return "START TRANSACTION"
	}
	return [...]string{"BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT", "RELEASE", "ROLLBACK"}[s.Kind]
}

// Set is SET, RESET (Default) and SET LOCAL; Name "" with Default is RESET ALL.
type Set struct {
	control
	Name    string
	Value   string
	Local   bool
	Default bool
	Reset   bool // said as RESET
	// Next is the second of two: SET TRANSACTION ISOLATION LEVEL ... READ ONLY.
	Next *Set
}

// Tag depends on the form.
func (s *Set) Tag() string {
	if s.Reset {
		return "RESET"
	}
	return "SET"
}

// Form is how the statement was written: SET TRANSACTION, SET LOCAL or SET.
func (s *Set) Form() string {
	switch {
	case s.Local && (s.Name == "transaction_isolation" || s.Name == "transaction_read_only"):
		return "SET TRANSACTION"
	case s.Local:
		return "SET LOCAL"
	}
	return s.Tag()
}

// Show is SHOW; Name "all" lists every setting.
type Show struct {
	control
	Name string
}

func (*Show) Tag() string { return "SHOW" }

// Explain is EXPLAIN of a statement.
type Explain struct {
	control
	Statement Statement
	Analyze   bool
	Options   map[string]string
}

func (*Explain) Tag() string { return "EXPLAIN" }

// Prepare, Execute and Deallocate are SQL's own prepared statements; Text is the statement's text.
type Prepare struct {
	control
	Name  string
	Types []row.Type
	Text  string
}

func (*Prepare) Tag() string { return "PREPARE" }

// Execute runs a Prepare.
type Execute struct {
	control
	Name string
	Args []expr.Expr
}

func (*Execute) Tag() string { return "EXECUTE" }

// Deallocate forgets a Prepare; Name "" is all.
type Deallocate struct {
	control
	Name string
}

// Tag tells whether all are meant.
func (s *Deallocate) Tag() string {
	if s.Name == "" {
		return "DEALLOCATE ALL"
	}
	return "DEALLOCATE"
}

// DeclareCursor, Fetch and CloseCursor are SQL's cursors.
type DeclareCursor struct {
	access
	Name  string
	Query Node
	// Width is how many of the query's columns the cursor returns. The remaining columns identify the row of each of Leaves, the entries of
	// FROM, for WHERE CURRENT OF.
	Width  int
	Leaves []*Leaf
	Hold   bool
	// Scroll and NoScroll are the options SCROLL and NO SCROLL. With neither, the session decides whether the cursor can move backward.
	Scroll, NoScroll bool
}

func (*DeclareCursor) Tag() string { return "DECLARE CURSOR" }

// Direction is where a FETCH goes.
type Direction uint8

// The directions. Absolute and Relative give one row.
const (
	Forward Direction = iota
	Backward
	Absolute
	Relative
)

// Fetch reads from a cursor. Count is not negative for Forward and Backward: math.MaxInt64 is all, 0 the current row again. Move gives
// no rows.
type Fetch struct {
	control
	Name      string
	Direction Direction
	Count     int64
	Move      bool
}

func (*Fetch) Tag() string { return "FETCH" }

// CloseCursor closes a cursor; Name "" is all.
type CloseCursor struct {
	control
	Name string
}

// Tag tells whether all are meant.
func (s *CloseCursor) Tag() string {
	if s.Name == "" {
		return "CLOSE CURSOR ALL"
	}
	return "CLOSE CURSOR"
}

// Lock is LOCK TABLE.
type Lock struct {
	control
	Tables []*catalog.Relation
	// Mode counts PostgreSQL's modes from ACCESS SHARE, 0, to ACCESS EXCLUSIVE, 7.
	Mode   int
	NoWait bool
}

func (*Lock) Tag() string { return "LOCK TABLE" }

// SetConstraints is SET CONSTRAINTS. A nil List means ALL. Deferred constraints are checked at commit, and others after each statement.
type SetConstraints struct {
	control
	List     []delta.RelationID
	Deferred bool
}

// Tag is the command tag.
func (*SetConstraints) Tag() string { return "SET CONSTRAINTS" }

// Listen is LISTEN, and UNLISTEN when Stop is set: of every channel when Channel is "".
type Listen struct {
	control
	Channel string
	Stop    bool
}

// Tag is the command tag.
func (l *Listen) Tag() string {
	if l.Stop {
		return "UNLISTEN"
	}
	return "LISTEN"
}

// Notify is NOTIFY.
type Notify struct {
	control
	Channel, Payload string
}

// Tag is the command tag.
func (*Notify) Tag() string { return "NOTIFY" }

// Refresh is REFRESH MATERIALIZED VIEW: a view follows by itself, so it only waits until the view is current.
type Refresh struct {
	maintenance
	View *catalog.Relation
}

func (*Refresh) Tag() string { return "REFRESH MATERIALIZED VIEW" }

// Discard is DISCARD ALL|PLANS|TEMP|SEQUENCES.
type Discard struct {
	control
	What string
}

func (s *Discard) Tag() string { return "DISCARD " + s.What }

// Utility is a statement that is accepted and has nothing to do, such as VACUUM or CHECKPOINT. Word is its command tag.
type Utility struct {
	control
	Word string
}

func (s *Utility) Tag() string { return s.Word }

func (*Explain) TakesSnapshot() bool    { return true }
func (s *Explain) ChangesCatalog() bool { return s.Analyze && s.Statement.ChangesCatalog() }
func (s *Explain) ResultColumns() []Column {
	if s.Options["format"] == "json" {
		return []Column{{Name: "QUERY PLAN", Type: row.T(row.JSON)}}
	}
	return []Column{{Name: "QUERY PLAN", Type: row.T(row.Text)}}
}

func (*Execute) TakesSnapshot() bool { return true }

func (s *DeclareCursor) ReadOnly() bool          { return LockOf(s.Query) == NoLock }
func (s *DeclareCursor) ResultColumns() []Column { return nil }
func (s *DeclareCursor) Input() Node             { return s.Query }
