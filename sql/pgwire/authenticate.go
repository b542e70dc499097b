package pgwire

import (
	"bytes"
	"context"
	"encoding/binary"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log/access"
)

// This file authenticates a client after its startup message. The policy belongs to the access.Gate, which all protocols share: it says who
// needs no password, limits failed logins, and audits logins. A client that must authenticate does so by a TLS certificate that names its
// role, by SCRAM-SHA-256, or, as an exception, by a cleartext password.

// maxSASL bounds a SASL message, which comes from an unauthenticated client (PostgreSQL's PG_MAX_SASL_MESSAGE_LENGTH).
const maxSASL = 1024

// maxPassword bounds a cleartext password.
const maxPassword = 8 << 10

// ListenerName is the name of the PostgreSQL listener in audit events and metrics.
const ListenerName = "postgresql"

// The codes of the Authentication message (PostgreSQL 55.7), and the name of the SCRAM mechanism with channel binding.
const (
	authOK           = 0
	authCleartext    = 3
	authSASL         = 10
	authSASLContinue = 11
	authSASLFinal    = 12
	scramPlus        = "SCRAM-SHA-256-PLUS"
)

// authenticate returns the role as which the client is logged in. After an error the connection must end, and the client has been told why.
func (c *conn) authenticate(ctx context.Context, name string) (*access.Role, error) {
	gate := c.server.o.Gate
	// Without a gate, every client is accepted as the user that it names. The limit -1 allows any number of sessions.
	if gate == nil {
		return &access.Role{Name: name, ConnectionLimit: -1}, nil
	}
	v := access.Visit{Listener: ListenerName, Name: name, From: access.AddressOf(c.net.RemoteAddr())}
	// The gate calls Repeats after a wrong password, so that libpq's automatic retry without TLS does not count as a second failure.
	v.Repeats = func() bool { return c.server.isRetryWithoutTLS(v, c.tlsState != nil) }
	// A secure gate requires TLS from every client.
	if gate.Secure && c.tlsState == nil {
		gate.Failed(v, access.ErrClear)
		return nil, c.fatal(access.ErrClear)
	}
	gate.CatchUp(ctx)
	if !c.untrusted {
		if err := gate.RefuseUnknown(v); err != nil {
			return nil, c.fatal(err)
		}
	}
	role, open := gate.Identify(v) // The result open is true if this client needs no password.
	audited := false
	// c.untrusted is set if another node relays the connection, and requires credentials from this client's address.
	isTrusted := open && !c.untrusted
	hasCertificate := role != nil && c.certificateName == role.Name
	if !isTrusted && !hasCertificate {
		var err error
		if role, audited, err = c.checkPassword(ctx, gate, v); err != nil {
			return nil, err
		}
	} else if err := role.MayLogin(); err != nil {
		gate.Failed(v, err)
		return nil, c.fatal(err)
	}
	// A connection counts against the rate limit only once its role is known, so that a flood from one role does not lock out other roles.
	if err := gate.SpendShare(ListenerName, role.Name, v.From); err != nil {
		return nil, c.fatal(errs.SQL(codes.TooManyConnections, "%v", err))
	}
	// The login is written to the audit log, unless the check of a cleartext password has already done so.
	if !audited {
		gate.Entered(v, role.Name)
	}
	return role, nil
}

// checkPassword checks the client's password. It uses SCRAM, unless the stored password cannot be verified that way and the connection is encrypted
// or local. In that case it asks for the cleartext password. The result audited is true if the login is already in the audit log.
func (c *conn) checkPassword(ctx context.Context, gate *access.Gate, v access.Visit) (role *access.Role, audited bool, err error) {
	// Try refuses a name that has failed too often from this address. Closed refuses a remote client while no role has a password.
	if err = gate.Try(v); err == nil {
		err = gate.Closed(v)
	}
	if err != nil {
		gate.Failed(v, err)
		return nil, false, c.fatal(err)
	}
	if gate.Store.Current().NeedsPlain(v.Name) && (c.tlsState != nil || v.From.IsLoopback()) {
		return c.authenticateCleartext(ctx, gate, v)
	}
	role, err = c.authenticateSCRAM(ctx, gate, v)
	return role, false, err
}

// authenticateCleartext asks for the cleartext password. The caller has checked that the connection is encrypted or local.
func (c *conn) authenticateCleartext(ctx context.Context, gate *access.Gate, v access.Visit) (role *access.Role, audited bool, err error) {
	c.begin('R')
	c.int32(authCleartext)
	c.end()
	body, err := c.readAuthResponse(maxPassword)
	if err != nil {
		return nil, false, err
	}
	password, _ := cString(body)
	role, known, err := gate.Password(ctx, v, password)
	if err != nil {
		return nil, false, c.fatal(access.Wrong(v.Name, err))
	}
	// gate.Password audits the login itself, unless it has already seen the same password succeed (known).
	return role, !known, nil
}

// authenticateSCRAM runs the SCRAM-SHA-256 exchange. It does so even for an unknown user, so that the client cannot find out which users exist.
func (c *conn) authenticateSCRAM(ctx context.Context, gate *access.Gate, v access.Visit) (*access.Role, error) {
	c.begin('R')
	c.int32(authSASL)
	if c.channelBinding != nil {
		c.string(scramPlus)
	}
	c.string(string(access.ScramSHA256))
	c.out = append(c.out, 0)
	c.end()
	first, err := c.readAuthResponse(maxSASL)
	if err != nil {
		return nil, err
	}
	// SASLInitialResponse has the mechanism's name, the length of the first token, and the token. A length of -1, which means no token, is refused.
	mechanism, rest, _ := bytes.Cut(first, []byte{0})
	bound := string(mechanism) == scramPlus
	wasOffered := string(mechanism) == string(access.ScramSHA256) || (bound && c.channelBinding != nil)
	if !wasOffered {
		return nil, c.fatal(errs.SQL(codes.ProtocolViolation, "client selected an invalid SASL authentication mechanism"))
	}
	if len(rest) < 4 || int64(binary.BigEndian.Uint32(rest)) != int64(len(rest)-4) {
		return nil, c.fatal(errs.SQL(codes.ProtocolViolation, "malformed SASL response"))
	}
	users := gate.Store.Current()
	e := users.BeginAs(v.Name, c.channelBinding, bound)
	token, answer := rest[4:], int32(authSASLContinue)
	for {
		var reply []byte
		// Attempt runs one step of the exchange under the limit on failed logins, and counts a failure.
		err := gate.Attempt(ctx, v, func() (err error) {
			reply, err = e.Step(token)
			return err
		})
		if err != nil {
			return nil, c.fatal(access.Wrong(v.Name, err))
		}
		// The exchange has a user only once the client has proved that it knows the password.
		if e.User() != "" {
			answer = authSASLFinal
		}
		c.begin('R')
		c.int32(answer)
		c.out = append(c.out, reply...)
		c.end()
		if answer == authSASLFinal {
			return users.Role(v.Name), nil
		}
		if token, err = c.readAuthResponse(maxSASL); err != nil {
			return nil, err
		}
	}
}

// readAuthResponse reads the client's next password or SASL message. A client without a password, such as psql before it prompts, disconnects here.
func (c *conn) readAuthResponse(most limit.Bytes) ([]byte, error) {
	tag, body, err := c.read(most)
	if err == nil && tag != 'p' {
		err = c.fatal(errs.SQL(codes.ProtocolViolation, "expected SASL response, got message type %d", tag))
	}
	return body, err
}
