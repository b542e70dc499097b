package sql

import (
	"context"
	"crypto/tls"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// Database opens sessions.
type Database interface {
	// Open starts a session. Errors: 3D000 (no such database), 28000 (no such user), 53300 (too many), 57P03 (not ready).
	Open(ctx context.Context, o Options) (Session, error)
	// Cancel asks the session with this process id and secret to end its running statement with SQLSTATE 57014. A wrong key does nothing.
	Cancel(pid int32, secret uint32)
}

// Options are the parameters with which a client connects.
type Options struct {
	// User is an authenticated role, whose defaults (ALTER ROLE … SET) the session gets. The empty string means the first role.
	User     string
	Database string
	Remote   string
	// Claims are the claims of the user's verified JWT, as JSON. They are empty for a user who has logged in as the role itself.
	Claims string
	// TLS is nil for an unencrypted connection.
	TLS *tls.ConnectionState
	// Settings are the startup parameters by their PostgreSQL names (application_name, TimeZone, options...).
	Settings map[string]string
	// Mode limits what the session's statements may do.
	Mode Mode
	// End closes the client's connection with a last error message. Any goroutine may call it. It is nil if the session has no connection.
	End func(reason error)
	// Waiting is called when a statement is going to wait for long, so that the protocol handler can flush its buffered rows and the session's
	// notices. It may be nil.
	Waiting func() error
	// Mark returns a batch that becomes a part of the append of each commit, such as the idempotency key of a request. It may be nil.
	Mark func() (log.PartitionBatch, error)
}

// Caller has the settings that apply to a request which opens no session. They come from the defaults of the user's role.
type Caller struct {
	// Role is current_user.
	Role string
	// ReadOnly is transaction_read_only.
	ReadOnly bool
	// SearchPath has the schemas of search_path that exist and that the role may use.
	SearchPath []string
}

// Mode bounds what a session's statements may do. No statement changes it.
type Mode byte

// The modes.
const (
	ReadsWrites Mode = iota
	// ReadsOnly sessions run SELECT, EXPLAIN and SHOW: no writes in WITH, no row locks, no functions that change anything.
	ReadsOnly
	// Trial sessions also change rows, and every transaction ends as a rollback, after all its checks.
	Trial
)

// TxStatus is the transaction state that ReadyForQuery reports.
type TxStatus byte

// The states.
const (
	Idle     TxStatus = 'I'
	InTx     TxStatus = 'T'
	FailedTx TxStatus = 'E'
)

// Session is the state of one client's connection. Only one goroutine calls its methods; other goroutines interrupt it with Database.Cancel.
type Session interface {
	// Key returns the process id and the secret with which a CancelRequest names this session.
	Key() (pid int32, secret uint32)

	// Parse splits a text into its statements, each of which remembers its own part of the text. An empty text has no statements. A syntax
	// error is 42601, with its position in text.
	Parse(text string) ([]Statement, error)

	// Prepare checks and plans a statement. types are the parameter types that the client has declared, and a zero OID is inferred.
	Prepare(ctx context.Context, s Statement, types []row.Type) (Prepared, error)

	// Execute runs a prepared statement. Outside a transaction block it runs in an implicit one that ends at Sync: the
	// write is durable, and seen by every later statement of the session, when Sync returns. An error puts the block in FailedTx.
	Execute(ctx context.Context, p Prepared, args []row.Value) (Result, error)

	// ExecuteOnce is Execute for a statement that the same request has just prepared, and whose columns the client has not been told. If DDL
	// has changed them meanwhile, the Result has the new columns, where Execute fails.
	ExecuteOnce(ctx context.Context, p Prepared, args []row.Value) (Result, error)
	// OnlyReads reports whether a statement changes nothing, in the database or in the session.
	OnlyReads(s Statement) bool
	// Wait calls wait before statement s runs. Database.Cancel ends the context of wait, and Wait then returns the error of a canceled
	// statement. Timeouts do not end that context.
	Wait(ctx context.Context, s Statement, wait func(context.Context)) error

	// Group says that the statements up to the next Sync came as one text: they are a transaction block of their own, unless they
	// say otherwise by BEGIN, COMMIT or ROLLBACK.
	Group()

	// Pipeline says that further statements may follow the next one before Sync. They share an implicit transaction, which does not count as a
	// transaction block.
	Pipeline()

	// Sync ends the implicit transaction, if there is one: commits it, or rolls it back when a statement failed.
	Sync(ctx context.Context) error

	// Fail says that the client has been sent an error, whose cause may lie in the protocol. The transaction fails as after a failed statement.
	Fail()

	// Status returns the transaction state for ReadyForQuery.
	Status() TxStatus
	// Savepoints counts the savepoints of the open transaction.
	Savepoints() int

	// Named returns the prepared statement with a name, whether the protocol or PREPARE created it. A nil Prepared is the empty statement.
	// Keep stores a statement under a name, and fails with 42P05 if the name is taken. Forget removes it, as DEALLOCATE and DISCARD ALL do.
	Named(name string) (p Prepared, ok bool)
	Keep(name string, p Prepared) error
	Forget(name string)

	// Patience returns the idle timeout, which is how long the client may be silent between statements, and the error with which the
	// connection then ends. Zero means no timeout.
	Patience() (time.Duration, error)

	// Setting reads a run-time setting (SHOW).
	Setting(name string) (string, bool)
	// Reports returns the settings for ParameterStatus messages that have changed since the last call. The first call returns all of them.
	Reports() []Setting
	// Notices returns the notices raised since the last call.
	Notices() []Notice
	// Bind returns t with the definition of its enum that the next statement sees.
	Bind(t row.Type) row.Type
	// Format returns the options for the text form of values, which depend on the session's settings and its catalog.
	Format() row.Format
	// Notifications returns the notifications for LISTEN that have arrived since the last call. It returns none in a transaction block.
	Notifications() []Notification
	// Notified returns a channel that receives a value when notifications have arrived. It is nil until the session has run LISTEN. Any
	// goroutine may wait on the channel.
	Notified() <-chan struct{}
	// Cursor returns the columns of a cursor that DECLARE has opened, which the protocol treats as a portal of that name.
	Cursor(name string) ([]Column, bool)
	// Close rolls back what is open.
	Close() error
}

// Setting is a run-time setting and its value.
type Setting struct{ Name, Value string }

// Notice is a message that is not an error.
type Notice struct {
	Severity string // NOTICE, WARNING, INFO
	State    string
	Message  string
	Detail   string
	Hint     string
}

// Notification is what NOTIFY of another session, or of this one, sends.
type Notification struct {
	PID              int32
	Channel, Payload string
}

// Statement is one parsed statement.
type Statement interface {
	// Text is the statement's own text.
	Text() string
	// EndsBlock reports whether it is COMMIT or ROLLBACK: allowed in a failed transaction.
	EndsBlock() bool
	// Resets reports whether it only controls the transaction, or discards session state.
	Resets() bool
}

// Column describes one column of a result.
type Column struct {
	Name string
	Type row.Type
	// Table and Attribute name the table column that this is; zero for an expression.
	Table     uint32
	Attribute int16
}

// Prepared is a checked statement with its parameters' and result's types.
type Prepared interface {
	Params() []row.Type
	// Columns is nil when the statement returns no rows.
	Columns() []Column
	Statement() Statement
}

// Result is a running statement: a stream of batches of rows, or a COPY.
type Result interface {
	// Columns is nil when no rows are returned.
	Columns() []Column
	// Next returns the next rows, at least one, or io.EOF. The rows are valid until the next call.
	Next(ctx context.Context) ([]row.Row, error)
	// Tag is the command tag, complete once Next has given io.EOF: "SELECT 5", "INSERT 0 1", "CREATE TABLE".
	Tag() string
	// Answered returns the engine that produces the rows, as EXPLAIN names it ("" if none was used), and the Position of the version that it
	// reads. The Position is zero if the statement reads the newest rows.
	Answered() (engine string, at delta.Position)
	// Copy is not nil when the statement is a COPY: the protocol handler sends (Out) or feeds (In) its rows in the requested format.
	Copy() *Copy
	// Close ends the statement early; its writes stay in the transaction.
	Close() error
}

// CopyFormat is the format of a COPY with PostgreSQL's options, defaults filled in.
type CopyFormat struct {
	Format       string // text, csv, binary
	Delimiter    byte
	Null         string
	Header       bool
	HeaderTest   bool // HEADER MATCH
	Quote        byte
	Escape       byte
	ForceQuote   map[string]bool // column names; "*" for all
	ForceNull    map[string]bool
	ForceNotNull map[string]bool
}

// Copy is a COPY in progress. For COPY TO the rows come from Result.Next.
type Copy struct {
	// In is true for COPY FROM.
	In      bool
	Format  CopyFormat
	Columns []Column
	// The protocol handler drives a COPY FROM with these functions. Write takes rows of Columns, and may modify them. Done completes the COPY
	// and sets the Result's Tag, and Fail abandons it.
	Write func(ctx context.Context, rows []row.Row) error
	Done  func(ctx context.Context) error
	Fail  func(err error)
	// Bytes counts what the client has sent. It may be nil.
	Bytes *atomic.Int64
}
