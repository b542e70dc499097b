package kafka

import (
	"context"
	"crypto/tls"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// This file authenticates connections by SASL or by a TLS client certificate. SaslHandshake selects a mechanism, and tokens are then
// exchanged in SaslAuthenticate requests, or without headers after a handshake of version 0. The connection's reader handles both on
// arrival, because they decide how, and under which principal, the next request is read.

const (
	saslHandshakeKey    = 17
	saslAuthenticateKey = 36
	// maxUnauthenticatedRequest bounds a frame of an unauthenticated client, so that even the maximum number of such connections holds less than the
	// memory for requests. Kafka's sasl.server.max.receive.size is 512 KiB, because Kerberos tickets are large.
	maxUnauthenticatedRequest = 16 << 10
	// failedAuthenticationDelay delays the answer to a failed authentication (connection.failed.authentication.delay.ms).
	failedAuthenticationDelay = 100 * time.Millisecond
)

// Authentication says when clients must authenticate.
type Authentication string

// The values of Authentication.
const (
	// AuthenticateWithUsers requires authentication as soon as any user exists.
	AuthenticateWithUsers Authentication = "auto"
	AuthenticateAlways    Authentication = "required"
	AuthenticateNever     Authentication = "none"
)

// identity is the authentication state of a connection. Only the connection's reader uses it. Each request carries a copy of the principal
// under which it was sent.
type identity struct {
	principal access.Principal
	// isAuthenticated is set when the client has authenticated, by SASL or by a certificate.
	isAuthenticated bool
	// mechanism is the mechanism of the exchange in progress, or "" if there is none.
	mechanism access.Mechanism
	exchange  *access.Exchange
	// raw is set while tokens arrive without request headers, after a handshake of version 0.
	raw bool
	// bySASL is the mechanism with which the client has authenticated. expires is when it must authenticate again (KIP-368).
	bySASL  access.Mechanism
	expires time.Time
	// role is the role as which the client has authenticated by SASL. The name is not enough, because another role may get it later.
	role *access.Role
	// closing is set if the connection ends after the next answer.
	closing bool
	// requiredSince is the time from which the client has been required to authenticate. It is zero if the client need not, or has done so.
	requiredSince time.Time
}

// setFromCertificate sets the principal to the subject of the client's verified certificate, if there is one.
func (i *identity) setFromCertificate(c *tls.Conn) {
	if certs := c.ConnectionState().VerifiedChains; len(certs) > 0 {
		i.principal, i.isAuthenticated = access.Subject(certs[0][0]), true
	}
}

// mustAuthenticate reports whether unauthenticated clients are refused.
func (s *Server) mustAuthenticate() bool {
	switch s.options.Authentication {
	case AuthenticateAlways:
		return true
	case AuthenticateNever:
		return false
	}
	return s.access.Current().HasUsers()
}

// needsAuthentication reports whether the client must authenticate before it may ask for anything.
func (c *conn) needsAuthentication() bool {
	return !c.identity.isAuthenticated && c.server.mustAuthenticate()
}

// authenticationDeadline returns the deadline by which the client must have authenticated, or zero if it has no deadline.
func (c *conn) authenticationDeadline() time.Time {
	if !c.needsAuthentication() {
		return time.Time{}
	}
	if c.identity.requiredSince.IsZero() {
		c.identity.requiredSince = clock.System{}.Now()
	}
	return c.identity.requiredSince.Add(c.server.options.StallTimeout)
}

// isUserRemoved reports whether the user that a client has authenticated as, if any, was deleted, dropped or renamed.
func (s *Server) isUserRemoved(role *access.Role) bool {
	return role != nil && !role.SameUser(s.access.Current().Role(role.Name))
}

// isAccessRevoked reports whether a fetch has lost its privilege on a topic since it began.
func (s *Server) isAccessRevoked(r *request, id log.TopicID) bool {
	topic, ok := s.log.TopicByID(id)
	return ok && (s.isUserRemoved(r.role) || !s.mayTopic(r, topic.Name))
}

// checkAuthenticated refuses a request before or during authentication, after the session has expired, or after the user was removed. The error closes
// the connection, as in Kafka.
func (c *conn) checkAuthenticated(key int16) error {
	switch {
	case c.server.isUserRemoved(c.identity.role):
		return errs.New(errs.Denied, "kafka: the connection's user was deleted, dropped or renamed")
	case key == apiVersionsKey, key == saslHandshakeKey, key == saslAuthenticateKey:
		return nil
	case c.identity.mechanism != "":
		return errs.New(errs.Denied, "kafka: API key %d during authentication", key)
	case !c.identity.expires.IsZero() && !c.server.options.Clock.Now().Before(c.identity.expires):
		return errs.New(errs.Denied, "kafka: the session has expired")
	case c.needsAuthentication():
		return errs.New(errs.Denied, "kafka: API key %d before authentication", key)
	}
	return nil
}

// beginSASLHandshake selects the mechanism. It acts on arrival, because the handshake decides how the next frame is read.
func (s *Server) beginSASLHandshake(ctx context.Context, r *request) (finisher, error) {
	return serveOnArrival(ctx, s, r, func(q *kmsg.SASLHandshakeRequest) answer {
		a := kmsg.NewPtrSASLHandshakeResponse()
		for _, m := range access.Mechanisms {
			a.SupportedMechanisms = append(a.SupportedMechanisms, string(m))
		}
		i := &r.conn.identity
		again := i.bySASL != "" // The client authenticates again (KIP-368).
		s.logins.CatchUp(ctx)
		exchange, err := s.access.Current().Begin(access.Mechanism(q.Mechanism))
		switch {
		case i.mechanism != "", again && s.options.SessionLifetime == 0:
			a.ErrorCode = kerr.IllegalSaslState.Code
		case err != nil, again && access.Mechanism(q.Mechanism) != i.bySASL:
			a.ErrorCode = kerr.UnsupportedSaslMechanism.Code
		default:
			i.mechanism, i.exchange, i.raw = access.Mechanism(q.Mechanism), exchange, r.version == 0
		}
		return answer{response: a}
	})
}

// beginSASLAuthenticate processes one token of the exchange, on arrival.
func (s *Server) beginSASLAuthenticate(ctx context.Context, r *request) (finisher, error) {
	return serveOnArrival(ctx, s, r, func(q *kmsg.SASLAuthenticateRequest) answer {
		a := kmsg.NewPtrSASLAuthenticateResponse()
		i := &r.conn.identity
		if i.exchange == nil || i.raw {
			a.ErrorCode, a.ErrorMessage = kerr.IllegalSaslState.Code, message(errs.New(errs.Invalid, "SaslAuthenticate before SaslHandshake"))
			i.closing = !i.isAuthenticated
			return answer{response: a, closesConn: i.closing}
		}
		reply, err := r.conn.authenticate(ctx, q.SASLAuthBytes)
		if err != nil {
			i.closing = true
			a.ErrorCode, a.ErrorMessage = kerr.SaslAuthenticationFailed.Code, message(err)
			return answer{response: a, closesConn: true, delay: failedAuthenticationDelay}
		}
		a.SASLAuthBytes = reply
		if i.exchange == nil && r.version >= 1 {
			a.SessionLifetimeMillis = s.options.SessionLifetime.Milliseconds()
		}
		return answer{response: a}
	})
}

// beginToken processes a token that arrived without a request header. The reply has no header either. A failure gets no reply, and closes
// the connection.
func (s *Server) beginToken(ctx context.Context, r *request) finisher {
	reply, err := r.conn.authenticate(ctx, r.body)
	a := answer{token: reply, isRawToken: true}
	if err != nil {
		r.conn.identity.closing = true
		a = answer{closesConn: true, delay: failedAuthenticationDelay}
	}
	return func(context.Context) (answer, error) { return a, nil }
}

// ListenerName is the name of the Kafka listener in the gate's audit events and metrics.
const ListenerName = "kafka"

// stepSASL passes a token to the SASL exchange, unless the user has failed to log in too often. It reports the outcome to the access.Gate,
// which limits and audits logins.
func (c *conn) stepSASL(ctx context.Context, token []byte) (reply []byte, err error) {
	gate, i := c.server.logins, &c.identity
	v := access.Visit{Listener: ListenerName, Name: i.exchange.Claims(token), From: access.AddressOf(c.net.RemoteAddr())}
	v.Renews = i.bySASL != "" && access.User(v.Name) == i.principal
	step := func() (err error) {
		if i.mechanism == access.Plain {
			done, err := gate.Salting(ctx, v) // Checking a plain password takes milliseconds of a processor, so such checks are queued.
			if err != nil {
				return err
			}
			defer done()
		}
		reply, err = i.exchange.Step(token)
		return err
	}
	if v.Name != "" && c.server.options.Gate != nil {
		err = gate.Attempt(ctx, v, step)
	} else if err = step(); err != nil {
		gate.Failed(v, err)
	}
	if user := i.exchange.User(); user != "" && i.bySASL == "" { // not when it authenticates again
		gate.Entered(v, user)
	}
	return reply, err
}

// authenticate passes a token to the SASL exchange. When the exchange has succeeded, its user becomes the connection's principal.
func (c *conn) authenticate(ctx context.Context, token []byte) (reply []byte, err error) {
	i := &c.identity
	if reply, err = c.stepSASL(ctx, token); err != nil {
		return nil, err
	}
	user := i.exchange.User()
	if user == "" {
		return reply, nil // more tokens to come
	}
	principal := access.User(user)
	if i.bySASL != "" && principal != i.principal {
		return nil, errs.New(errs.Denied, "%w: a connection cannot change its user", access.ErrAuthentication)
	}
	*i = identity{principal: principal, isAuthenticated: true, bySASL: i.mechanism, role: i.exchange.Role()}
	if lifetime := c.server.options.SessionLifetime; lifetime > 0 {
		i.expires = c.server.options.Clock.Now().Add(lifetime)
	}
	return reply, nil
}
