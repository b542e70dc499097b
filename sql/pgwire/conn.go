package pgwire

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
)

// This file is the message loop of a connection (PostgreSQL 55.2). In the simple protocol, a Query message has whole statements. In the
// extended protocol, Parse creates a prepared statement, Bind gives it arguments and so creates a portal, Execute runs the portal, and Sync
// ends the batch. After an error in a batch, all messages up to its Sync are skipped. The handlers append their responses to conn.out.

// Limits on the server's memory that one client can hold.
const (
	maxPortals = 1000
	readBuffer = 16 << 10
)

// conn is one client's connection. One goroutine runs it. While that goroutine waits for the client, another may write LISTEN notifications. The
// lock in the field idle keeps the two apart.
type conn struct {
	// accepted is the original connection from the listener, without TLS or other wrappers. It is the key in the Server's maps of connections.
	accepted net.Conn

	server *Server
	net    net.Conn
	in     *bufio.Reader
	out    []byte
	start  int // the index in out of the length field of the message being written
	// channelBinding is the data for SCRAM's channel binding, or nil. certificateName is the name in the client's verified certificate, or "".
	channelBinding  []byte
	certificateName string
	untrusted       bool                 // the node that relays this connection requires credentials from the client
	role            *access.Role         // nil until the client has authenticated
	tlsState        *tls.ConnectionState // nil without TLS
	rateState       rateState
	session         sql.Session
	format          row.Format
	// walsender is the session if the client has asked for logical replication, in the database with the name database.
	walsender sql.Walsender
	database  string

	unnamed *statement
	portals map[string]*portal
	// skipUntilSync is set after an error in the extended protocol: messages are ignored until Sync.
	skipUntilSync bool
	head          [5]byte
	body          []byte // the body of the last message; its memory is reused
	messages      messages
	termination   termination
	idle          idle
	watcher       *disconnectWatcher
	poller        poller
}

// messages has one decoded message of each type in the extended protocol. They are reused to avoid allocations.
type messages struct {
	parse    pgproto3.Parse
	bind     pgproto3.Bind
	describe pgproto3.Describe
	execute  pgproto3.Execute
	close    pgproto3.Close
}

// statement is a prepared statement of the extended protocol.
type statement struct {
	prepared sql.Prepared // nil for the empty statement
}

func newConn(s *Server, accepted net.Conn) *conn {
	c := direct(accepted)
	return &conn{server: s, accepted: accepted, net: c, in: bufio.NewReaderSize(c, readBuffer), termination: termination{socket: c},
		portals: map[string]*portal{}}
}

func (c *conn) close() {
	c.closePortals()
	if c.session != nil {
		_ = c.session.Close()
	}
}

// run handles messages until the client disconnects or violates the protocol, or the connection is terminated.
func (c *conn) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.watcher = newDisconnectWatcher(c.termination.socket, cancel)
	defer c.watcher.end()
	defer c.idle.delivering.Wait()
	defer cancel() // This second cancel runs before the deferred Wait, and ends the goroutine that delivers notifications, so that Wait can return.
	c.idle.Lock()
	defer c.idle.Unlock()
	c.idle.readyForQuery = true
	for {
		if err := c.awaitMessage(ctx); err != nil {
			_ = c.fatal(err)
			return
		}
		tag, body, err := c.read(limit.PGMessage)
		if err != nil {
			return
		}
		c.idle.readyForQuery = tag == 'Q' || tag == 'S' // Query and Sync are answered with ReadyForQuery.
		c.format = c.session.Format()
		c.watcher.begin() // While the message is handled, the watcher cancels ctx if the client disconnects.
		err = c.handleMessage(ctx, tag, body)
		c.watcher.end()
		if err != nil {
			return
		}
		if c.idle.readyForQuery {
			c.freeMessages()
		}
		if len(c.out) > flushAt {
			if err := c.flush(); err != nil {
				return
			}
		}
	}
}

// handleMessage handles one message; an error ends the connection.
func (c *conn) handleMessage(ctx context.Context, tag byte, body []byte) error {
	switch tag {
	case 'X': // Terminate
		_ = c.flush()
		return io.EOF
	case 'S': // Sync
		c.handleSync(ctx)
		return nil
	case 'H': // Flush
		if c.skipUntilSync {
			return nil
		}
		return c.flush()
	case 'Q': // Query
		if c.skipUntilSync {
			return nil
		}
		return c.handleQuery(ctx, body)
	case 'd', 'c', 'f': // CopyData, CopyDone and CopyFail arrive here only after a COPY has failed, and are ignored.
		return nil
	case 'p', 'F': // PasswordMessage and FunctionCall
		return c.fatal(errs.SQL(codes.ProtocolViolation, "unexpected message %q", tag))
	}
	var handle func(context.Context) error
	var err error
	m := &c.messages
	switch tag {
	case 'P':
		handle, err = c.handleParse, m.parse.Decode(body)
	case 'B':
		handle, err = c.handleBind, m.bind.Decode(body)
	case 'D':
		handle, err = c.handleDescribe, m.describe.Decode(body)
	case 'E':
		handle, err = c.handleExecute, m.execute.Decode(body)
	case 'C':
		handle, err = c.handleClose, m.close.Decode(body)
	default:
		return c.fatal(errs.SQL(codes.ProtocolViolation, "invalid frontend message type %d", tag))
	}
	if err != nil {
		return c.fatal(errs.SQL(codes.ProtocolViolation, "malformed message %q: %v", tag, err))
	}
	if c.skipUntilSync {
		return nil
	}
	if err := handle(ctx); err != nil {
		if isConnectionError(err) {
			return err
		}
		c.session.Fail()
		c.reportError(err)
		c.skipUntilSync = true
	}
	return nil
}

// connectionError wraps an error of the connection itself. It ends the connection, whereas the error of a statement is sent to the client.
type connectionError struct{ error }

func isConnectionError(err error) bool {
	var b connectionError
	return errors.As(err, &b)
}

// reportError sends the error of a statement. If the connection is being terminated, it sends nothing, because a FATAL message follows. An error
// that tells the outcome of a commit is sent even then.
func (c *conn) reportError(err error) {
	if c.termination.reason() != nil && !isCommitOutcome(err) {
		c.termination.unanswered = true
		return
	}
	c.writeNotices()
	c.writeError(err, "ERROR")
}

// handleSync handles Sync, which ends a batch of the extended protocol and commits its implicit transaction.
func (c *conn) handleSync(ctx context.Context) {
	failed := c.skipUntilSync
	c.skipUntilSync = false
	c.resetRateState()
	if c.session.Status() == sql.Idle { // Outside a transaction block, Sync ends the transaction, and its portals with it.
		c.closePortals()
	}
	// If the batch has failed, Sync rolls it back, and the client has already got the batch's one error.
	if err := c.session.Sync(ctx); err != nil && !failed {
		c.reportError(err)
	}
	c.writeReadyForQuery()
}

// writeResult writes a statement's rows, or runs its COPY.
func (c *conn) writeResult(ctx context.Context, r sql.Result) error {
	if cp := r.Copy(); cp != nil {
		if cp.In {
			return c.copyIn(ctx, cp)
		}
		return c.copyOut(ctx, r, cp)
	}
	if r.Columns() != nil {
		c.writeRowDescription(r.Columns(), nil)
	}
	for {
		batch, err := r.Next(ctx)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, row := range batch {
			c.writeDataRow(row, r.Columns(), nil)
			if len(c.out) > flushAt {
				if err := c.flush(); err != nil {
					return connectionError{err}
				}
			}
		}
	}
}

func (c *conn) handleParse(ctx context.Context) error {
	m := &c.messages.parse
	if m.Name == "" {
		c.unnamed = nil
	} else if _, taken := c.session.Named(m.Name); taken {
		return errs.SQL(codes.DuplicatePreparedStatement, "prepared statement %q already exists", m.Name)
	}
	list, err := c.session.Parse(m.Query)
	if err != nil {
		return err
	}
	st := &statement{}
	switch len(list) {
	case 0: // The text is empty, so st.prepared stays nil.
	case 1:
		types := make([]row.Type, len(m.ParameterOIDs))
		for i, oid := range m.ParameterOIDs {
			types[i] = row.T(row.OID(oid))
		}
		if st.prepared, err = c.session.Prepare(ctx, list[0], types); err != nil {
			return err
		}
	default:
		return errs.SQL(codes.Syntax, "cannot insert multiple commands into a prepared statement")
	}
	if m.Name == "" {
		c.unnamed = st
	} else if err := c.session.Keep(m.Name, st.prepared); err != nil {
		return err
	}
	c.writeEmpty('1') // ParseComplete
	return nil
}

// findStatement returns the prepared statement with a name, or the unnamed statement if the name is empty.
func (c *conn) findStatement(name string) (*statement, error) {
	if name == "" {
		if c.unnamed == nil {
			return nil, errs.SQL(codes.InvalidSQLStatementName, "unnamed prepared statement does not exist")
		}
		return c.unnamed, nil
	}
	p, ok := c.session.Named(name)
	if !ok {
		return nil, errs.SQL(codes.InvalidSQLStatementName, "prepared statement %q does not exist", name)
	}
	return &statement{p}, nil
}

func (c *conn) handleBind(context.Context) error {
	m := &c.messages.bind
	st, err := c.findStatement(m.PreparedStatement)
	if err != nil {
		return err
	}
	if m.DestinationPortal != "" && c.portals[m.DestinationPortal] != nil {
		return errs.SQL(codes.DuplicateCursor, "cursor %q already exists", m.DestinationPortal)
	}
	if len(c.portals) >= maxPortals {
		return errs.SQL(codes.InsufficientResources, "more than %d open portals", maxPortals)
	}
	if old := c.portals[m.DestinationPortal]; old != nil {
		c.dropPortal(m.DestinationPortal, old)
	}
	// The portal may keep m.ResultFormatCodes although m is reused, because Decode allocates a new slice for each message.
	p := &portal{st: st, formats: m.ResultFormatCodes, savepoints: c.session.Savepoints()}
	if st.prepared != nil {
		if err := c.decodeArguments(p, m); err != nil {
			return err
		}
	}
	c.portals[m.DestinationPortal] = p
	c.writeEmpty('2') // BindComplete
	return nil
}

// decodeArguments validates a Bind message against the portal's statement, and decodes its parameters into p.args.
func (c *conn) decodeArguments(p *portal, m *pgproto3.Bind) error {
	types := p.st.prepared.Params()
	if len(m.Parameters) != len(types) {
		return errs.SQL(codes.ProtocolViolation, "bind message supplies %d parameters, but prepared statement %q requires %d",
			len(m.Parameters), m.PreparedStatement, len(types))
	}
	if n := len(m.ParameterFormatCodes); n > 1 && n != len(types) {
		return errs.SQL(codes.ProtocolViolation, "bind message has %d parameter formats but %d parameters", n, len(types))
	}
	if n := len(p.formats); n > 1 && n != len(p.st.prepared.Columns()) {
		return errs.SQL(codes.ProtocolViolation, "bind message has %d result formats but query has %d columns", n, len(p.st.prepared.Columns()))
	}
	for _, f := range append(append(make([]int16, 0, 32), m.ParameterFormatCodes...), p.formats...) {
		if f != textFormat && f != binaryFormat {
			return errs.SQL(codes.InvalidParameterValue, "unsupported format code: %d", f)
		}
	}
	p.args = make([]row.Value, len(types))
	size := 0
	for _, b := range m.Parameters {
		size += len(b)
	}
	// growth limits how much larger the parsed values may be than the message. A numeric such as 1e100000 expands to 100,001 digits.
	growth := row.StatementGrowth(size)
	for i, b := range m.Parameters {
		if b == nil { // A nil parameter is NULL, which is the zero Value.
			continue
		}
		var err error
		if formatOf(m.ParameterFormatCodes, i) == binaryFormat {
			p.args[i], err = row.ParseBinary(c.session.Bind(types[i]), b) // session.Bind gives an enum the labels that the statement sees.
		} else {
			p.args[i], err = c.format.ParseText(c.session.Bind(types[i]), string(b))
		}
		if err == nil {
			err = growth.Parsed(types[i], p.args[i], len(b))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) handleDescribe(context.Context) error {
	m := &c.messages.describe
	var st *statement
	var formats []int16
	if m.ObjectType == 'S' { // The object type is 'S' for a prepared statement, and 'P' for a portal.
		var err error
		if st, err = c.findStatement(m.Name); err != nil {
			return err
		}
		var params []row.Type
		if st.prepared != nil {
			params = st.prepared.Params()
		}
		c.begin('t') // ParameterDescription
		c.int16(int16(len(params)))
		for _, t := range params {
			c.int32(int32(t.CatalogOID()))
		}
		c.end()
	} else {
		p := c.portals[m.Name]
		if p == nil {
			// The protocol also treats a cursor that DECLARE has opened as a portal.
			if cols, ok := c.session.Cursor(m.Name); ok {
				c.writeRowDescription(cols, nil)
				return nil
			}
			return errs.SQL(codes.InvalidCursorName, "portal %q does not exist", m.Name)
		}
		st, formats = p.st, p.formats
	}
	if st.prepared == nil || st.prepared.Columns() == nil {
		c.writeEmpty('n') // NoData
		return nil
	}
	c.writeRowDescription(st.prepared.Columns(), formats)
	return nil
}

func (c *conn) handleExecute(ctx context.Context) error {
	m := &c.messages.execute
	p := c.portals[m.Portal]
	if p == nil {
		return errs.SQL(codes.InvalidCursorName, "portal %q does not exist", m.Portal)
	}
	if p.st.prepared == nil {
		c.writeEmpty('I') // EmptyQueryResponse
		return nil
	}
	// A portal that has already run does not go through session.Execute again, so a failed transaction is checked here.
	if p.result != nil && c.session.Status() == sql.FailedTx {
		return errs.SQL(codes.InFailedSQLTransaction, "current transaction is aborted, commands ignored until end of transaction block")
	}
	// A finished portal of a query may be executed again, and returns no rows. That of any other statement may not.
	if p.done && p.result.Columns() == nil {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "portal %q cannot be run", m.Portal)
	}
	if p.result == nil { // The first Execute runs the statement. Later ones only fetch further rows of its result.
		more := !c.syncFollows() // Unless Sync is the next message, further statements may share this statement's implicit transaction.
		if err := c.applyRateLimit(ctx, more, p.st.prepared.Statement()); err != nil {
			return err
		}
		if more {
			c.session.Pipeline()
		}
		r, err := c.session.Execute(ctx, p.st.prepared, p.args)
		if err != nil {
			return err
		}
		p.result, p.savepoints = r, c.session.Savepoints()
		c.dropEndedPortals(r.Tag(), p)
		if cp := r.Copy(); cp != nil { // A COPY runs to its end at once, whatever the row limit.
			if err := c.writeResult(ctx, r); err != nil {
				return err
			}
			p.done = true
			c.writeCommandComplete(r.Tag())
			return nil
		}
	}
	return c.writePortalRows(ctx, p, int64(m.MaxRows))
}

// writePortalRows writes the next rows of a portal. The parameter most is the row limit of the Execute message, and 0 means no limit.
func (c *conn) writePortalRows(ctx context.Context, p *portal, most int64) error {
	cols := p.result.Columns()
	n := int64(0)
	for {
		if most > 0 && n == most {
			c.writeEmpty('s') // PortalSuspended is sent even if no row is left, as in PostgreSQL.
			p.resumed = true
			return nil
		}
		if len(p.batch) == 0 && !p.done {
			batch, err := p.result.Next(ctx)
			switch {
			case err == io.EOF:
				p.done = true
			case err != nil:
				return err
			}
			p.batch = batch
		}
		if len(p.batch) == 0 {
			break
		}
		c.writeDataRow(p.batch[0], cols, p.formats)
		p.batch = p.batch[1:]
		n++
		if len(c.out) > flushAt {
			if err := c.flush(); err != nil {
				return connectionError{err}
			}
		}
	}
	c.writeNotices()
	tag := p.result.Tag()
	if p.resumed && strings.HasPrefix(tag, "SELECT ") {
		tag = "SELECT " + strconv.FormatInt(n, 10) // The tag of a resumed portal counts only the rows of this Execute.
	}
	c.writeCommandComplete(tag)
	return nil
}

func (c *conn) handleClose(context.Context) error {
	m := &c.messages.close
	if m.ObjectType == 'S' {
		if m.Name == "" {
			c.unnamed = nil
		} else {
			c.session.Forget(m.Name)
		}
	} else if p := c.portals[m.Name]; p != nil {
		c.dropPortal(m.Name, p)
	}
	c.writeEmpty('3') // CloseComplete
	return nil
}
