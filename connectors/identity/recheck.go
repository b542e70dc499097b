package identity

import (
	"context"
	"net/http"
	"time"

	"github.com/miracledb/miracledb/log/access"
)

// recheckEvery is how often a request that lasts has its token or session checked.
const recheckEvery = time.Second

// rechecked ends a request's context with access.ErrRevoked when its token or session ends. A password is checked once, as in PostgreSQL.
func (d *door) rechecked(r *http.Request, who visitor) (_ *http.Request, stop func()) {
	if who.by != "token" && who.by != "session" {
		return r, func() {}
	}
	cookie := d.cookie(r)
	check := func() error {
		users := d.o.Gate.Store.Current()
		if who.by == "session" {
			if _, ok := d.sessions.find(cookie, users); ok {
				return nil
			}
		} else if _, err := users.TokenRole(who.token); err == nil {
			return nil
		}
		return access.ErrRevoked
	}
	ctx, cancel := context.WithCancelCause(r.Context())
	watch := time.AfterFunc(recheckEvery, func() {
		tick := time.NewTicker(recheckEvery)
		defer tick.Stop()
		for check() == nil {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		cancel(access.ErrRevoked)
	})
	return r.WithContext(access.WithRecheck(ctx, check)), func() { watch.Stop(); cancel(nil) }
}
