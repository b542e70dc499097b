package access

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// Why nobody comes in; find them with errors.Is.
var (
	// ErrMechanism: there is no such mechanism, or it has no credentials.
	ErrMechanism = errs.New(errs.Unsupported, "unsupported SASL mechanism")
	// ErrAuthentication: wrong user, password or tokens. It does not say which.
	ErrAuthentication = errs.New(errs.Denied, "authentication failed: wrong user name or password")
)

// Exchange is one authentication, from the client's first token on.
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

// lookup returns the credential of a user. One that there is not gets keys that no password has, and always the same salt, so that
// nobody learns who there is.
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

// NeedsPlain reports whether a user's newest password can only be checked as such: Kafka's tools have set it for SCRAM-SHA-512 alone.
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
	return user, e.users.proves(user, password, false)
}

// proves reports whether a password is a user's newest; everywhere asks for one that is valid in every protocol. It salts as often for users
// that do not exist: a few milliseconds.
func (s *Snapshot) proves(user, password string, everywhere bool) bool {
	mechanisms, valid := []Mechanism{ScramSHA512}, false
	if r := s.Role(user); r != nil && len(r.mechanisms) > 0 {
		mechanisms, valid = r.mechanisms[len(r.mechanisms)-1:], true
	} else if r != nil && !everywhere { // a user of an earlier release
		mechanisms, valid = []Mechanism{ScramSHA256, ScramSHA512}, true
	}
	for _, m := range mechanisms {
		c, ok := s.users[user][m]
		if ok = ok && valid; !ok {
			c = s.nobody(user, m)
		}
		// Kafka's tools salt a password as it is.
		prepared := Prepare(password)
		isMatch := c.matches(m, prepared) || prepared != password && c.matches(m, password)
		if isMatch && ok { // The match is computed even without a credential, so the time taken does not reveal which users exist.
			return true
		}
	}
	return false
}

// Claims returns the user whose password the next token is to prove; "": none is proven yet.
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
