package pgwire

import (
	"context"
	"encoding/binary"
	"io"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
)

// This file handles the start of a connection (PostgreSQL 55.2.1): the negotiation of TLS, cancel requests, and the StartupMessage, after which the
// client is authenticated and gets a session.

// Codes of the first message (PostgreSQL 55.7).
const (
	protocol30 = 3 << 16
	codeCancel = 80877102
	codeSSL    = 80877103
	codeGSS    = 80877104
	maxStartup = 10000 // PostgreSQL's MAX_STARTUP_PACKET_LENGTH
)

// startup reads what comes before the first query: encryption requests, a cancel request, or the
// startup message. An error means that the connection is over.
func (c *conn) startup(ctx context.Context) error {
	c.limitRead(time.Now().Add(c.server.o.StartupTimeout))
	// A client with sslnegotiation=direct begins with a TLS handshake instead of an SSLRequest.
	if first, err := c.in.Peek(1); err == nil && first[0] == handshakeRecord {
		if err := c.encryptDirectly(ctx); err != nil {
			return err
		}
	}
	for range 3 { // A GSSENCRequest and an SSLRequest may precede the startup message.
		code, body, err := c.readStartup()
		if err != nil {
			return err
		}
		switch {
		case code == codeSSL && c.server.o.TLS != nil:
			if err := c.encrypt(ctx); err != nil {
				return err
			}
			continue
		case code == codeSSL || code == codeGSS:
			c.out = append(c.out, 'N') // The request is declined, and the client may continue without encryption.
			if err := c.flush(); err != nil {
				return err
			}
			continue
		// This node runs no sessions itself, and forwards both startup messages and cancel requests to the node that does.
		case c.server.o.Relay != nil:
			return c.relay(ctx, code, body)
		case code == codeCancel:
			// The body has the process id and the secret key of the session to cancel. A cancel request gets no response.
			if len(body) == 8 {
				c.server.o.Database.Cancel(int32(binary.BigEndian.Uint32(body)), binary.BigEndian.Uint32(body[4:]))
			}
			return io.EOF
		// The code of a StartupMessage is the protocol version, with the major number in its upper 16 bits.
		case code>>16 != 3:
			return c.fatal(errs.SQL(codes.ProtocolViolation, "unsupported frontend protocol %d.%d: server supports 3.0", code>>16, code&0xffff))
		}
		return c.handleStartupMessage(ctx, code, body)
	}
	return c.fatal(errs.SQL(codes.ProtocolViolation, "too many encryption requests"))
}

// readStartup reads a message of the startup phase. Such a message has a length and a request code, but no type byte.
func (c *conn) readStartup() (code uint32, body []byte, err error) {
	var head [8]byte
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return 0, nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n < 8 || n > maxStartup {
		return 0, nil, c.fatal(errs.SQL(codes.ProtocolViolation, "invalid length of startup packet"))
	}
	body = make([]byte, n-8)
	_, err = io.ReadFull(c.in, body)
	return binary.BigEndian.Uint32(head[4:]), body, err
}

// handleStartupMessage handles the StartupMessage: it authenticates the client, opens the session, and sends the first ReadyForQuery.
func (c *conn) handleStartupMessage(ctx context.Context, code uint32, body []byte) error {
	params, unknown, ok := parseParameters(body)
	if !ok {
		return c.fatal(errs.SQL(codes.ProtocolViolation, "invalid startup packet layout: expected terminator as last byte"))
	}
	if code != protocol30 || len(unknown) > 0 {
		c.begin('v') // NegotiateProtocolVersion tells the client that the server supports only version 3.0, and none of its protocol options.
		c.int32(protocol30)
		c.int32(int32(len(unknown)))
		for _, name := range unknown {
			c.string(name)
		}
		c.end()
	}
	user := params["user"]
	if user == "" {
		return c.fatal(errs.SQL(codes.InvalidAuthorizationSpecification, "no PostgreSQL user name specified in startup packet"))
	}
	if params["database"] == "" {
		params["database"] = user
		if user == "root" || user == "postgres" {
			// For these users, a missing database name selects the default database instead of a database named after the user.
			params["database"] = ""
		}
	}
	role, err := c.authenticate(ctx, user)
	if err != nil {
		return err
	}
	// The client has authenticated, so the startup timeout is lifted.
	c.limitRead(time.Time{})
	c.role = role
	if options := params["options"]; options != "" {
		delete(params, "options")
		if err := parseOptions(options, params); err != nil {
			return c.fatal(err)
		}
	}
	replicates, err := isReplication(params["replication"])
	if err != nil {
		return c.fatal(err)
	}
	s, err := c.server.o.Database.Open(ctx, sql.Options{User: role.Name, Database: params["database"], TLS: c.tlsState,
		Remote: c.net.RemoteAddr().String(), Settings: params, End: c.terminate, Waiting: c.flushWithNotices})
	if err != nil {
		return c.fatal(err)
	}
	c.session = s
	c.format = s.Format()
	if replicates {
		if err := c.becomeWalsender(params["database"]); err != nil {
			return c.fatal(err)
		}
	}
	c.begin('R')
	c.int32(authOK)
	c.end()
	c.writeParameterStatus()
	pid, secret := s.Key()
	c.begin('K') // BackendKeyData
	c.int32(pid)
	c.int32(int32(secret))
	c.end()
	c.writeReadyForQuery()
	return nil
}

// parseParameters reads the names and values in a StartupMessage. A name that begins with "_pq_." is a protocol option. The server supports none,
// and returns their names in the result unknown.
func parseParameters(body []byte) (params map[string]string, unknown []string, ok bool) {
	params = map[string]string{}
	next := func() (string, bool) {
		i := strings.IndexByte(string(body), 0)
		if i < 0 {
			return "", false
		}
		s := string(body[:i])
		body = body[i+1:]
		return s, true
	}
	for {
		name, has := next()
		if !has {
			return nil, nil, false
		}
		if name == "" {
			return params, unknown, len(body) == 0
		}
		value, has := next()
		if !has {
			return nil, nil, false
		}
		if strings.HasPrefix(name, "_pq_.") {
			unknown = append(unknown, name)
			continue
		}
		params[name] = value
	}
}

// parseOptions adds the settings in the startup parameter "options" to params. They have the form -c name=value or --name=value. A setting that is
// already in params takes precedence. Errors: 42601 (syntax_error).
func parseOptions(options string, params map[string]string) error {
	given := map[string]bool{}
	for name := range params {
		given[strings.ToLower(name)] = true
	}
	words := splitOptions(options)
	for i := 0; i < len(words); i++ {
		w := words[i]
		switch {
		case w == "-c" && i+1 < len(words):
			i++
			w = words[i]
		case strings.HasPrefix(w, "-c"), strings.HasPrefix(w, "--"):
			w = w[2:]
		default:
			return errs.SQL(codes.Syntax, "invalid command-line argument for server process: %s", w).
				WithHint("Options have the form -c name=value, with a backslash before each space in the value.")
		}
		name, value, ok := strings.Cut(w, "=")
		if !ok {
			return errs.SQL(codes.Syntax, "-c %s requires a value", w)
		}
		if name = strings.ToLower(strings.ReplaceAll(name, "-", "_")); !given[name] {
			params[name] = value
		}
	}
	return nil
}

// splitOptions splits at white space. A backslash makes the next character part of the word.
func splitOptions(options string) (words []string) {
	var word []byte
	for i := 0; i <= len(options); i++ {
		switch {
		case i == len(options) || strings.IndexByte(" \t\n\r\f\v", options[i]) >= 0:
			if len(word) > 0 {
				words, word = append(words, string(word)), word[:0]
			}
		case options[i] != '\\':
			word = append(word, options[i])
		case i+1 < len(options):
			i++
			word = append(word, options[i])
		}
	}
	return words
}
