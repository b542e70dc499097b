package access

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// The errors of an authentication. Test for them with errors.Is.
var (
	// ErrMechanism: there is no such mechanism, or it has no credentials.
	ErrMechanism = errs.New(errs.Unsupported, "unsupported SASL mechanism")
	// ErrAuthentication: wrong user, password or tokens. It does not say which.
	ErrAuthentication = errs.New(errs.Denied, "authentication failed: wrong user name or password")
)

// Exchange is the server's side of one SASL authentication. A token is one SASL message of the client: PLAIN has one, and SCRAM two.
type Exchange struct {
	users *Snapshot
	scram *scramServer // nil: PLAIN
	steps int
	over  bool
	user  string
}

// Begin starts an authentication on the Kafka listener, against the users of a Snapshot. Errors: ErrMechanism.
func (s *Snapshot) Begin(m Mechanism) (*Exchange, error) {
	switch m {
	case Plain:
		return &Exchange{users: s}, nil
	case ScramSHA256, ScramSHA512:
		return &Exchange{users: s, scram: &scramServer{mechanism: m}}, nil
	}
	return nil, errs.New(errs.Unsupported, "%w: %q", ErrMechanism, m)
}

// BeginAs begins an authentication by SCRAM-SHA-256 of a role that the protocol has named already. binding is the connection's channel
// binding, nil when it has none, and bound says that the client has chosen to use it (SCRAM-SHA-256-PLUS).
func (s *Snapshot) BeginAs(role string, binding []byte, bound bool) *Exchange {
	return &Exchange{users: s, scram: &scramServer{mechanism: ScramSHA256, user: role, named: true, binding: binding, bound: bound}}
}

// Step takes the client's next token in and gives the answer. Errors: ErrAuthentication, after which the exchange is over; what
// Role.MayLogin gives, when the password was right.
func (e *Exchange) Step(token []byte) (reply []byte, err error) {
	answer, ok, user := "", false, ""
	switch {
	case e.over:
	case e.scram == nil:
		e.over = true
		user, ok = e.plain(string(token))
	case e.steps == 0:
		answer, ok = e.scram.begin(string(token), e.lookup)
	default:
		e.over = true
		if answer, ok = e.scram.end(string(token)); ok {
			user = e.scram.user
		}
	}
	e.steps++
	if !ok {
		e.over = true
		return nil, errs.New(errs.Denied, "%w", ErrAuthentication)
	}
	if user != "" {
		if err := e.users.Role(user).MayLogin(); err != nil {
			return nil, err
		}
	}
	e.user = user
	return []byte(answer), nil
}

// lookup returns a user's credential. An unknown user gets keys that match no password, and always the same salt, so that a client cannot
// learn which users exist. An exchange from BeginAs accepts only a credential of the newest password; Kafka's accepts older ones too.
func (e *Exchange) lookup(user string) (Credential, bool) {
	m := e.scram.mechanism
	if c, ok := e.users.users[user][m]; ok && (!e.scram.named || e.users.opens(user, m)) {
		return c, true
	}
	return e.users.nobody(user, m), false
}

// opens reports whether a user's credential is valid for every protocol.
func (s *Snapshot) opens(user string, m Mechanism) bool {
	return slices.Contains(s.Role(user).mechanisms, m)
}

// NeedsPlain reports whether the user's newest password has only a SCRAM-SHA-512 credential, as Kafka's tools can set it. PostgreSQL's
// protocol has only SCRAM-SHA-256, so it can check such a password only if the client sends it in clear.
func (s *Snapshot) NeedsPlain(user string) bool {
	r := s.Role(user)
	return r != nil && r.Password != nil && r.Password.Mechanism() == ScramSHA512
}

// nobody makes the credential of a user who does not exist.
func (s *Snapshot) nobody(user string, m Mechanism) Credential {
	size := m.hash()().Size()
	return Credential{Salt: keyed(ScramSHA256, s.secret, user)[:saltSize], Iterations: DefaultIterations, StoredKey: make([]byte, size), ServerKey: make([]byte, size)}
}

// plain checks the one token of PLAIN: authorization identity, NUL, user, NUL, password (RFC 4616).
func (e *Exchange) plain(token string) (user string, ok bool) {
	parts := strings.Split(token, "\x00")
	if len(parts) != 3 {
		return "", false
	}
	identity, user, password := parts[0], parts[1], parts[2]
	actsAsAnother := identity != "" && identity != user
	if user == "" || password == "" || actsAsAnother {
		return "", false
	}
	return user, e.users.proves(user, password)
}

// proves reports whether password is the user's newest password. The check takes a few milliseconds, also for a user that does not exist.
func (s *Snapshot) proves(user, password string) bool {
	m := ScramSHA512
	if r := s.Role(user); r != nil && len(r.mechanisms) > 0 {
		m = r.mechanisms[len(r.mechanisms)-1]
	}
	c, ok := s.users[user][m]
	if !ok {
		c = s.nobody(user, m)
	}
	// Kafka's tools salt a password as it is.
	prepared := Prepare(password)
	isMatch := c.matches(m, prepared) || prepared != password && c.matches(m, password)
	return isMatch && ok // The match is computed even without a credential, so the time taken does not reveal which users exist.
}

// Claims returns the user as which the client tries to authenticate with its next token. For Kafka's SCRAM it is "" before the first Step.
func (e *Exchange) Claims(token []byte) string {
	if e.scram != nil {
		return e.scram.user
	}
	parts := strings.Split(string(token), "\x00")
	return parts[min(1, len(parts)-1)]
}

// User returns the authenticated user, or "" until the exchange has succeeded.
func (e *Exchange) User() string { return e.user }

// Role is the role of User, as it was when the exchange began.
func (e *Exchange) Role() *Role { return e.users.Role(e.user) }
