package identity

import (
	"strings"
	"testing"
	"time"
)

func TestWhereAndHowLongACookieIsValid(t *testing.T) {
	d := start(t, Options{})
	d.role("ann", "secret", nil)
	d.role("local", "", nil)
	own := d.Handler.(*handler).o.Sessions
	cookie := func(of *Sessions, user string, age time.Duration) string {
		role := d.gate.Store.Current().Role(user)
		return "Cookie: miracledb_=" + of.sign(t.Context(), session{role.OID, 1, time.Now().Add(-age).Unix()}, role)
	}
	d.want(d.ask("127.0.0.1", "GET", "/x", "", cookie(own, "local", 0)), 200, "local")
	d.want(d.ask(there, "GET", "/x", "", cookie(own, "local", 0)), 401, "")
	d.want(d.ask(there, "GET", "/x", "", cookie(&Sessions{Cluster: func() string { return "branch" }, Secret: own.Secret}, "ann", 0)), 401, "")
	d.want(d.ask(there, "GET", "/x", "", cookie(own, "ann", 13*time.Hour)), 401, "")
	old := cookie(own, "ann", 11*time.Hour)
	renewed, _, _ := strings.Cut("Cookie: "+d.ask(there, "GET", "/x", "", old).Header().Get("Set-Cookie"), ";")
	d.want(d.ask(there, "GET", "/x", "", renewed), 200, "ann")
	left, _, _ := strings.Cut("Cookie: "+d.ask(there, "POST", "/v1/logout", "", renewed).Header().Get("Set-Cookie"), ";")
	d.want(d.ask("127.0.0.1", "GET", "/x", "", left), 401, "")
	d.want(d.ask(there, "GET", "/x", "", old), 401, "")
	for i := range int64(maxLogouts) { // they push the first logout out of the list
		own.end(t.Context(), session{role: d.gate.Store.Current().Role("ann").OID, began: 2 + i})
	}
	d.want(d.ask(there, "GET", "/x", "", old), 401, "")
}
