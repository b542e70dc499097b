package access

import (
	"errors"
	"maps"
	"math"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/ratelimit"
)

// StatementsPerSecond is the setting of a role by which ALTER ROLE … SET limits it. A value set in a session has no effect.
const StatementsPerSecond = "miracledb.statements_per_second"

// Limits are how much clients may do: SQL statements, requests of HTTP and Kafka, messages of WebSockets. The zero value sets no limit.
type Limits struct {
	// User is the requests per second of each role that has no StatementsPerSecond of its own. 0 means no limit.
	User float64
	// Address is the requests and connections per second of each address, or of each /64 network for IPv6. 0 means no limit.
	Address float64
	// CountOnly counts the requests that exceed a limit, but does not refuse them.
	CountOnly bool
}

type limiter struct {
	limits     atomic.Pointer[Limits]
	buckets    *ratelimit.Buckets
	neighbours neighbours
	mu         struct {
		sync.Mutex
		refused map[Refusals]int64
		failed  map[string]int64
	}
}

// Refusals is the key under which requests over a limit are counted.
type Refusals struct {
	Listener, By string // the listener, and the limit: user, address or failed logins
	Counted      bool   // the requests were served, because of Limits.CountOnly
}

func (l *limiter) init() {
	l.limits.Store(&Limits{})
	l.buckets = ratelimit.NewBuckets(nil)
	l.mu.refused, l.mu.failed = map[Refusals]int64{}, map[string]int64{}
}

// SetLimits changes the limits; they hold from the next request on.
func (g *Gate) SetLimits(l Limits) { g.limiter.limits.Store(&l) }

// Refused returns how many requests were over a limit.
func (g *Gate) Refused() map[Refusals]int64 {
	g.limiter.mu.Lock()
	defer g.limiter.mu.Unlock()
	return maps.Clone(g.limiter.mu.refused)
}

// FailedLogins returns how many logins were refused, by protocol.
func (g *Gate) FailedLogins() map[string]int64 {
	g.limiter.mu.Lock()
	defer g.limiter.mu.Unlock()
	return maps.Clone(g.limiter.mu.failed)
}

// Limited is why a request is refused: the limit, and when to try again.
type Limited struct {
	PerSecond float64 // 0: failed logins
	Wait      time.Duration
	err       *errs.Error
}

func (l *Limited) Error() string { return l.err.Error() }

// Unwrap gives the error with its SQLSTATE, 53400.
func (l *Limited) Unwrap() error { return l.err }

// WaitOf returns the Limited that err wraps, if there is one.
func WaitOf(err error) (l *Limited, ok bool) { return l, errors.As(err, &l) }

func limited(perSecond float64, wait time.Duration, format string, args ...any) *Limited {
	return &Limited{perSecond, wait, errs.SQL(codes.ConfigurationLimitExceeded, format, args...).WithHint("Try again in %s.", wait.Round(time.Millisecond))}
}

// userRate is how many requests a second a role may send.
func (g *Gate) userRate(name string) float64 {
	if r := g.Store.Current().Role(name); r != nil && r.rate != nil {
		return *r.rate
	}
	return g.limiter.limits.Load().User
}

// Rates returns the limits that hold for a role, so that a statement that waits can notice a change.
func (g *Gate) Rates(name string) Limits {
	l := *g.limiter.limits.Load()
	l.User = g.userRate(name)
	return l
}

// never and always are values for the parameter owes, which Admit describes.
func never() bool  { return false }
func always() bool { return true }

// SpendUser takes one request from a role's own rate. Errors: Limited.
func (g *Gate) SpendUser(listener, name string) error { return g.byUser(listener, name, never).orNil() }

// SpendAddress charges one unauthenticated request or connection to an address's rate. Errors: Limited.
func (g *Gate) SpendAddress(listener string, from netip.Addr) error {
	return g.SpendShare(listener, "", from)
}

// SpendShare takes one request or connection from a role's share of an address's rate. Errors: Limited.
func (g *Gate) SpendShare(listener, name string, from netip.Addr) error {
	return g.byAddress(listener, name, from, never).orNil()
}

// Charge takes one request that is served in any case, and returns how long its client must be muted afterwards.
func (g *Gate) Charge(listener, name string, from netip.Addr) time.Duration {
	if over := g.Admit(listener, name, from, always); over != nil {
		return over.Wait
	}
	return 0
}

// Admit takes one request from the rates of a role and of its address, and returns nil if it is within both. Otherwise it calls owes: true
// takes the request on credit, which is repaid after Wait; false refuses it.
func (g *Gate) Admit(listener, name string, from netip.Addr, owes func() bool) *Limited {
	over := g.byUser(listener, name, owes)
	if over != nil && !owes() {
		return over
	}
	if other := g.byAddress(listener, name, from, owes); over == nil || other != nil && other.Wait > over.Wait {
		return other
	}
	return over
}

func (l *Limited) orNil() error {
	if l == nil {
		return nil
	}
	return l
}

func (g *Gate) byUser(listener, name string, owes func() bool) *Limited {
	rate := g.userRate(name)
	if rate == 0 {
		return nil
	}
	counted, key := g.limiter.limits.Load().CountOnly, "user "+name
	wait := g.limiter.buckets.Take(key, perSecond(rate), 1)
	if wait == 0 {
		return nil
	}
	g.limiter.count(Refusals{listener, "user", counted})
	if counted {
		return nil
	}
	if owes() {
		wait = g.limiter.buckets.Charge(key, perSecond(rate), 1)
	}
	return limited(rate, wait, "role %q may send %g statements a second", name, rate)
}

func (g *Gate) byAddress(listener, name string, from netip.Addr, owes func() bool) *Limited {
	l := g.limiter.limits.Load()
	if l.Address == 0 {
		return nil
	}
	if l.CountOnly {
		owes = never // counting leaves no debt
	}
	wait := g.limiter.share(from, name, l.Address, owes)
	if wait == 0 {
		return nil
	}
	g.limiter.count(Refusals{listener, "address", l.CountOnly})
	if l.CountOnly {
		return nil
	}
	return limited(l.Address, wait, "%s may send %g requests a second", hostOf(from), l.Address)
}

func (l *limiter) countFailure(listener string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.failed[listener]++
}

func (l *limiter) count(r Refusals) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.refused[r]++
}

// networkOf returns the address under which a client is limited. For IPv6 that is its /64 network, all of whose addresses one client can use.
func networkOf(a netip.Addr) netip.Addr {
	if a = a.Unmap().WithZone(""); a.Is6() {
		p, _ := a.Prefix(64)
		return p.Addr()
	}
	return a
}

// hostOf is networkOf as a text.
func hostOf(a netip.Addr) string {
	if a = networkOf(a); a.Is6() {
		return a.String() + "/64"
	}
	return a.String()
}

// ParseRate reads a value of StatementsPerSecond. Errors: 22023.
func ParseRate(text string) (float64, error) {
	rate, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(rate) || rate < 0 {
		return 0, errs.SQL(codes.InvalidParameterValue, "invalid value for parameter %q: %q", StatementsPerSecond, text).
			WithHint("Use a number of statements per second, or 0 for no limit.")
	}
	return rate, nil
}

// rateOf reads a role's StatementsPerSecond; nil: it has none that is a number.
func rateOf(settings map[string]string) *float64 {
	text, ok := settings[StatementsPerSecond]
	if !ok {
		return nil
	}
	rate, err := ParseRate(text)
	if err != nil {
		return nil
	}
	return &rate
}
