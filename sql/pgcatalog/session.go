package pgcatalog

import (
	"crypto/tls"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/views/catalog"
)

// Session is what the system relations may know of the session that reads them.
type Session interface {
	Snapshot() *catalog.Snapshot
	// Subject is the role in whose name the statement runs.
	Subject() *auth.Subject
	Database() string
	SearchPath() []string
	Settings() *settings.Session
	// Activities has one entry per open session.
	Activities() []Activity
	// Statements and Cursors are the session's own, by name.
	Statements() []Statement
	Cursors() []Cursor
	// Stats estimates a relation's rows, and the bytes that it takes on disk.
	Stats(id delta.RelationID) (rows, bytes int64)
	// LastValue is the newest value of a sequence; NULL before the first.
	LastValue(sequence *catalog.Relation) row.Value
}

// Progress is a Session that knows how far a new index has been filled: done of the table's rows. ok is false if none is being built.
type Progress interface {
	Filling() (relation, index delta.RelationID, rows, done int64, ok bool)
}

// Activity is an open session.
type Activity struct {
	PID      int32
	Database delta.RelationID
	// Role is the OID of the role, which a rename does not change.
	Role        uint32
	Application string
	// Remote is the client's address as host:port, "" when it is not known.
	Remote string
	// TLS is nil for a connection in clear.
	TLS *tls.ConnectionState
	// Started is when the session began, TxStarted and QueryStarted when its transaction and newest statement did; zero:
	// there is none.
	Started, TxStarted, QueryStarted time.Time
	// State is active, idle, "idle in transaction" or "idle in transaction (aborted)".
	State string
	Query string
	// WaitType and Wait say what an active session waits for (Lock, relation...).
	WaitType, Wait string
	// Copy is what a COPY FROM that runs has taken; nil: none does.
	Copy *Copy
}

// Copy is how far a COPY FROM is.
type Copy struct {
	Relation    delta.RelationID
	Rows, Bytes int64
}

// Statement is a named prepared statement.
type Statement struct {
	Name, Text string
	Created    time.Time
	Params     []row.Type
	// FromSQL is set if PREPARE created it, and not the protocol.
	FromSQL bool
}

// Cursor is an open cursor.
type Cursor struct {
	Name, Text   string
	Created      time.Time
	Hold, Scroll bool
}
