package identity

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/miracledb/miracledb/log/access"
)

func TestClientAddress(t *testing.T) {
	two := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
	for _, c := range []struct {
		proxies            []netip.Prefix
		from, header, want string
	}{
		{nil, here, "X-Forwarded-For: 1.1.1.1, 203.0.113.5", "203.0.113.5"},
		{nil, "[::1]", "X-Real-IP: 203.0.113.5", "203.0.113.5"},
		{nil, here, `Forwarded: for=1.1.1.1, proto=https;For="[2001:db8::1]:4711"`, "2001:db8::1"},
		{nil, here, "X-Forwarded-For: 1.1.1.1, unknown", here},
		{nil, there, "X-Forwarded-For: 127.0.0.1", there},
		{two, "10.0.0.1", "X-Forwarded-For: 1.1.1.1, 203.0.113.5:80, 10.0.0.2", "203.0.113.5"},
		{two, here, "X-Forwarded-For: 203.0.113.5", here},
		{[]netip.Prefix{}, here, "X-Forwarded-For: 203.0.113.5", here},
	} {
		d := start(t, Options{Proxies: c.proxies})
		got := ""
		d.gate.Audit = func(e access.Event) { got = e.Address }
		if w := d.ask(c.from, "GET", "/x", "", c.header); w.Code != http.StatusForbidden || got != c.want {
			t.Errorf("%s from %s: status %d, address %s, want %s", c.header, c.from, w.Code, got, c.want)
		}
	}
	d := start(t, Options{})
	d.role("ann", "x", nil)
	for from, want := range map[string]bool{here: true, there: false} {
		w := d.ask(from, "POST", "/v1/login", `{"user":"ann","password":"x"}`, "X-Forwarded-Proto: https")
		if cookie := w.Header().Get("Set-Cookie"); strings.Contains(cookie, "Secure") != want {
			t.Errorf("from %s: %s", from, cookie)
		}
	}
}

func TestProxyDropsThePort(t *testing.T) {
	d := start(t, Options{Hosts: []string{"db.example"}})
	d.want(d.ask(here, "GET", "/x", "", "Host: db.example", "Upgrade: websocket", "Origin: https://db.example:8443"), 200, "")
	d.want(d.ask(here, "POST", "/x", "", "Host: db.example", "Origin: https://db.example:8443"), 200, "")
	d.want(d.ask(here, "POST", "/x", "", "Host: db.example", "Origin: https://db.example:8443", "Sec-Fetch-Site: same-site"), 403, "another site")
	d.want(d.ask(here, "GET", "/x", "", "Host: localhost", "Upgrade: websocket", "Origin: http://localhost:3000"), 403, "another site")
}

// A request that lasts ends with the parent of its token, and the audit has each step.
func TestRequestEndsWithItsToken(t *testing.T) {
	d := start(t, Options{})
	var events []string
	d.gate.Audit = func(e access.Event) { events = append(events, e.Kind+" "+e.Address+" "+strings.Fields(e.Detail)[0]) }
	var parent, child Token
	_ = json.Unmarshal(d.ask(here, "POST", "/v1/tokens", `{"expires":"1h"}`).Body.Bytes(), &parent)
	_ = json.Unmarshal(d.ask(there, "POST", "/v1/tokens", `{"expires":"9h"}`, "Authorization: Bearer "+parent.Text).Body.Bytes(), &child)
	if child.Parent != parent.ID || !child.Expires.Equal(parent.Expires) {
		t.Fatalf("%+v of %+v", child, parent)
	}
	var cause error
	d.Handler = New(Options{Sessions: d.Handler.(*handler).o.Sessions, Gate: d.gate}, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		d.want(d.ask(here, "DELETE", "/v1/tokens/"+parent.ID, ""), 204, "")
		select {
		case <-r.Context().Done():
		case <-time.After(time.Minute):
		}
		cause = context.Cause(r.Context())
	}))
	if d.ask(there, "GET", "/x", "", "Authorization: Bearer "+child.Text); !errors.Is(cause, access.ErrRevoked) {
		t.Errorf("the request has ended with %v", cause)
	}
	want := "token 127.0.0.1 created, token 192.0.2.7 used, token 192.0.2.7 created, token 192.0.2.7 used, token 127.0.0.1 revoked"
	if got := strings.Join(events, ", "); got != want {
		t.Errorf("the audit has\n%s\nwant\n%s", got, want)
	}
}

func TestBodyAfterRevocation(t *testing.T) {
	d := start(t, Options{})
	var token Token
	_ = json.Unmarshal(d.ask(here, "POST", "/v1/tokens", `{"expires":"1h"}`).Body.Bytes(), &token)
	d.Handler = New(Options{Sessions: d.Handler.(*handler).o.Sessions, Gate: d.gate}, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.want(d.ask(here, "DELETE", "/v1/tokens/"+token.ID, ""), 204, "")
		if b, err := io.ReadAll(r.Body); err == nil || len(b) > 0 {
			t.Errorf("the route has read %q, %v", b, err)
		}
		http.Error(w, "unreadable", http.StatusInternalServerError)
	}))
	d.want(d.ask(there, "POST", "/x", "record", "Authorization: Bearer "+token.Text), 401, "no longer valid")
}

// A role that opens requests without end leaves room for others and for the superuser.
func TestNoRoleTakesAllConnections(t *testing.T) {
	d := start(t, Options{})
	d.role("flood", "", nil)
	d.role("ann", "", nil)
	const flood, ann = "Authorization: Basic Zmxvb2Q6", "Authorization: Basic YW5uOg=="
	open := 0
	d.Handler = New(Options{Sessions: d.Handler.(*handler).o.Sessions, Gate: d.gate, Connections: 50}, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if access.RoleOf(r.Context()) != "flood" {
			return
		}
		if open++; open < 100 && d.ask(here, "GET", "/x", "", flood).Code != http.StatusOK {
			d.want(d.ask(here, "GET", "/x", "", ann), 200, "")
			d.want(d.ask(here, "GET", "/x", ""), 200, "")
		}
	}))
	for range 2 {
		open = 0
		if d.ask(here, "GET", "/x", "", flood); open != 45 {
			t.Errorf("one role has %d of 50 connections", open)
		}
	}
}

func TestAuditHasOnlyText(t *testing.T) {
	d := start(t, Options{})
	var got access.Event
	d.gate.Audit = func(e access.Event) { got = e }
	d.ask(there, "POST", "/v1/login", `{"user":"a\u0000b`+strings.Repeat("é", 500)+`","password":"x"}`)
	if !strings.HasPrefix(got.Role, "a\ufffdb") || len(got.Role) > 300 || !utf8.ValidString(got.Role) {
		t.Errorf("%q", got.Role)
	}
}
