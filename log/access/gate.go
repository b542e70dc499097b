package access

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Gate authenticates SQL and HTTP clients by one rule: a role with a password must always present it, and a role without one can log in only
// from this machine. The Kafka listener has its own rule.
type Gate struct {
	Store *Store
	// Trusted are addresses that count as this machine.
	Trusted []netip.Prefix
	// Secure trusts no address, not even loopback, and has the listeners require TLS.
	Secure bool
	// Audit is called for every event, and may wait until it is stored. It may be nil.
	Audit func(Event)
	// AwaitRoles waits until the Store has the changes that another node has acknowledged. It may be nil.
	AwaitRoles func(context.Context)

	limiter  limiter
	failures failures
	proofs   proofs
	uses     uses
	// guarded is set once a role has had a password, so that the removal of the last one is audited too.
	guarded atomic.Bool
}

// NewGate makes a gate.
func NewGate(s *Store, trusted []netip.Prefix) *Gate {
	g := &Gate{Store: s, Trusted: trusted}
	g.limiter.init()
	g.failures.init()
	g.proofs.init()
	return g
}

// CatchUp must precede the check of a login, so that a follower neither admits a disabled role nor refuses a new one.
func (g *Gate) CatchUp(ctx context.Context) {
	if g.AwaitRoles != nil {
		g.AwaitRoles(ctx)
	}
}

// Visit is an attempt to authenticate.
type Visit struct {
	Listener string // kafka, postgresql, http
	Name     string // the user name that the client has sent
	From     netip.Addr
	// Proxy is the address of the proxy that forwarded the request, or invalid if there is none. From is then the client that the proxy names. A
	// proxied client never counts as local.
	Proxy netip.Addr
	// Renews is set when an authenticated connection proves its password again. Failures of other connections do not refuse it.
	Renews bool
	// Repeats, unless it is nil, is called after a wrong password, and reports whether the client has only repeated a login that is counted
	// already.
	Repeats func() bool
}

// connected returns the address of the connection's other end: the proxy if there is one, and otherwise the client.
func (v Visit) connected() netip.Addr {
	if v.Proxy.IsValid() {
		return v.Proxy
	}
	return v.From
}

// Near reports whether an address is this machine's own, or trusted like it.
func (g *Gate) Near(a netip.Addr) bool {
	if g.Secure {
		return false
	}
	a = a.Unmap().WithZone("")
	if a.IsLoopback() {
		return true
	}
	for _, p := range g.Trusted {
		if p.Contains(a) {
			return true
		}
	}
	return false
}

// near reports whether a client counts as local: its address is Near, and it does not come through a proxy.
func (g *Gate) near(v Visit) bool { return !v.Proxy.IsValid() && g.Near(v.From) }

// Identify returns the role for a visitor's name, or nil. open is true if the visitor need not authenticate. A local client without a name is
// the bootstrap role as long as that has no password, so a laptop needs no set-up.
func (g *Gate) Identify(v Visit) (role *Role, open bool) {
	now, near := g.Store.Current(), g.near(v)
	role = now.Role(v.Name)
	if v.Name == "" && g.admitsNameless(now, v) {
		role = now.Role(Bootstrap)
	}
	return role, near && role != nil && role.Password == nil
}

func (g *Gate) admitsNameless(now *Snapshot, v Visit) bool {
	return g.near(v) && now.Role(Bootstrap).Password == nil
}

// RefuseUnknown refuses and audits a name that no role has, if the visitor could list the roles anyway. Any other visitor must not learn
// which roles exist, and is refused by the check of its password. Errors: 28P01.
func (g *Gate) RefuseUnknown(v Visit) error {
	now := g.Store.Current()
	if v.Name == "" || now.Role(v.Name) != nil || !g.admitsNameless(now, v) {
		return nil
	}
	err := errs.SQL(codes.InvalidPassword, "role %q does not exist", v.Name).
		WithHint("Log in as %s, as in `psql -U %[1]s`. CREATE USER adds other roles.", Bootstrap)
	g.Failed(v, err)
	return err
}

// Closed refuses a remote client while no role has a password, with a hint on how to set one. Otherwise it returns nil. Errors: 28000.
func (g *Gate) Closed(v Visit) error {
	now, from := g.Store.Current(), v.connected()
	if g.near(v) {
		return nil
	}
	if now.AnyPassword() {
		return nil
	}
	if g.Secure {
		return errs.SQL(codes.InvalidAuthorizationSpecification, "no user has a password yet, and this server runs with --secure").
			WithHint("Start it with --bootstrap-user %s --bootstrap-password-file FILE.", Bootstrap)
	}
	if v.Proxy.IsValid() {
		return errs.SQL(codes.InvalidAuthorizationSpecification, "no user has a password yet, so this server accepts no logins through a proxy").
			WithHint("On the server's machine, `miracledb user create %s` sets a password.", Bootstrap)
	}
	return errs.SQL(codes.InvalidAuthorizationSpecification, "no user has a password yet, so this server accepts no logins from %s", from.Unmap()).
		WithHint("On the server's machine, `miracledb user create %s` sets a password; --trust %s accepts its clients without one.", Bootstrap, around(from))
}

// ErrClear refuses a client without TLS where the Gate is Secure.
var ErrClear = errs.SQL(codes.InvalidAuthorizationSpecification, "this server requires TLS").
	WithHint("Connect with sslmode=verify-full, or by https://.")

// AnyPassword reports whether any role has a password that is valid for every protocol.
func (s *Snapshot) AnyPassword() bool { return s.passwords }

// WrongPassword is SQL's and HTTP's word for ErrAuthentication. Errors: 28P01.
func WrongPassword(name string) error {
	return errs.SQL(codes.InvalidPassword, "password authentication failed for user %q", name).
		WithHint("`miracledb user create NAME` creates a user, or sets a new password.")
}

// around returns the /24 network of an address, or for IPv6 its /64, which a hint suggests for --trust.
func around(a netip.Addr) netip.Prefix {
	bits := 24
	if a = a.Unmap().WithZone(""); a.Is6() {
		bits = 64
	}
	p, _ := a.Prefix(bits)
	return p
}

// AddressOf is the address of a connection's other end; the zero Addr never counts as local.
func AddressOf(a net.Addr) netip.Addr {
	if t, ok := a.(*net.TCPAddr); ok {
		return t.AddrPort().Addr()
	}
	return netip.Addr{}
}
