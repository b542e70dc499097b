package access

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/ratelimit"
)

const (
	// failuresOfName is how many logins of one name may fail from one address in any minute.
	failuresOfName = 5
	// failuresOfAddress is how many logins may fail from one address before each name has a single try a minute there.
	failuresOfAddress = 100
)

// failures counts failed logins.
type failures struct {
	// roles and invented count by address and name. Names of no role are kept in invented, so that a flood of them cannot fill roles.
	roles, invented *ratelimit.Windows
	addresses       *ratelimit.Windows
	tokens          *ratelimit.Windows
	turns           turns
}

func (f *failures) init() {
	for _, w := range []**ratelimit.Windows{&f.roles, &f.invented, &f.addresses, &f.tokens} {
		*w = ratelimit.NewWindows(time.Minute, nil)
	}
}

// origin returns the address under which a visit's failures are counted. A loopback address that a proxy reports is counted separately, so
// that its failures cannot lock out the clients that connect directly.
func (v Visit) origin() string {
	if v.Proxy.IsValid() && v.From.Unmap().IsLoopback() {
		return hostOf(v.From) + " by a proxy"
	}
	return hostOf(v.From)
}

func (v Visit) key() string { return v.origin() + "\x00" + v.Name }

func (g *Gate) failuresOf(name string) *ratelimit.Windows {
	if g.Store.Current().Role(name) == nil {
		return g.failures.invented
	}
	return g.failures.roles
}

// suspect reports whether very many logins have failed at a visit's address.
func (g *Gate) suspect(v Visit) bool {
	return g.failures.addresses.Full(v.origin(), failuresOfAddress) > 0
}

// Try refuses a name that has failed too often at an address. The failures of other names never refuse it. Errors: Limited.
func (g *Gate) Try(v Visit) error {
	if v.Renews {
		return nil
	}
	most := failuresOfName
	if g.suspect(v) {
		most = 1
	}
	wait := g.failuresOf(v.Name).Full(v.key(), most)
	if wait == 0 {
		return nil
	}
	g.limiter.count(Refusals{Listener: v.Listener, By: "failed logins"})
	return limited(0, wait, "too many failed logins of %q from %s", v.Name, v.origin())
}

// Attempt calls examine to check a secret, unless Try refuses, and counts a failure. Attempts of one name from one address take turns, so
// sending many at once gains no tries. Errors: Limited, examine's, ctx's.
func (g *Gate) Attempt(ctx context.Context, v Visit, examine func() error) error {
	done, err := g.failures.turns.take(ctx, v.key())
	if err != nil {
		return err
	}
	defer done()
	if err := g.Try(v); err != nil {
		return err
	}
	if err = examine(); err != nil && !errors.Is(err, ctx.Err()) {
		g.Failed(v, err)
	}
	return err
}

// Failed audits a refused login. Only a wrong name or password (ErrAuthentication) counts against the limits.
func (g *Gate) Failed(v Visit, why error) {
	if errors.Is(why, ErrAuthentication) && (v.Repeats == nil || !v.Repeats()) {
		g.failuresOf(v.Name).Take(v.key(), failuresOfName)
		g.failures.addresses.Take(v.origin(), 2*failuresOfAddress) // room above the threshold keeps a steady flood over it
	}
	g.limiter.countFailure(v.Listener)
	g.audit(v, "refusal", why.Error())
}

// Entered audits a login. Earlier failures still count: otherwise a busy client would renew the tries of a guesser at its address.
func (g *Gate) Entered(v Visit, role string) {
	v.Name = role
	g.audit(v, "login", "")
}

// turns is a lock for each key.
type turns struct {
	mu struct {
		sync.Mutex
		of map[string]*turn
	}
}

type turn struct {
	held  chan struct{}
	users int
}

// take waits for a key's lock, and returns the function that releases it.
func (t *turns) take(ctx context.Context, key string) (release func(), err error) {
	t.mu.Lock()
	if t.mu.of == nil {
		t.mu.of = map[string]*turn{}
	}
	one := t.mu.of[key]
	if one == nil {
		one = &turn{held: make(chan struct{}, 1)}
		t.mu.of[key] = one
	}
	one.users++
	t.mu.Unlock()
	leave := func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		one.users--
		if one.users == 0 {
			delete(t.mu.of, key)
		}
	}
	select {
	case one.held <- struct{}{}:
		return func() { <-one.held; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, ctx.Err()
	}
}
