package identity

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
)

// properties is a log's PropertyStore in memory.
type properties struct {
	sync.Mutex
	now *log.Properties
}

func (*properties) End() log.Position { return log.Position{} }

func (p *properties) Properties() *log.Properties {
	p.Lock()
	defer p.Unlock()
	return p.now
}

func (p *properties) ChangeProperties(_ context.Context, decide func(*log.Properties) (map[string][]byte, error)) error {
	p.Lock()
	defer p.Unlock()
	set, err := decide(p.now)
	if err == nil {
		p.now = p.now.With(set)
	}
	return err
}

// test is a door before a handler that says whose request it is.
type test struct {
	t    *testing.T
	gate *access.Gate
	http.Handler
}

func start(t *testing.T, o Options, trusted ...netip.Prefix) *test {
	store := &properties{now: &log.Properties{}}
	o.Gate = access.NewGate(access.NewStore(store), trusted)
	o.Sessions = &Sessions{Cluster: func() string { return "" }, Store: store, Secret: func(context.Context) ([]byte, error) { return []byte("secret"), nil },
		Share: func(ctx context.Context, logout []byte) error { return RecordLogout(ctx, store, logout) }}
	return &test{t, o.Gate, New(o, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(access.RoleOf(r.Context()))) }))}
}

func (d *test) role(name, password string, change func(*access.Role)) {
	d.t.Helper()
	r := access.NewRole(name)
	r.Login = true
	if name == access.Bootstrap {
		r.OID, r.Superuser = access.BootstrapOID, true
	}
	if change != nil {
		change(r)
	}
	c := access.RoleChange{Name: name, Role: r}
	if password != "" {
		c.Password, _ = access.NewPassword(password)
	}
	if _, err := d.gate.Store.ChangeRoles(d.t.Context(), func(*access.Snapshot) ([]access.RoleChange, error) { return []access.RoleChange{c}, nil }); err != nil {
		d.t.Fatal(err)
	}
}

// ask sends a request from an address, with headers "Name: value".
func (d *test) ask(from, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "http://127.0.0.1:8080"+path, strings.NewReader(body))
	r.RemoteAddr = from + ":5000"
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		if name == "Host" {
			r.Host = value
		}
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r)
	return w
}

func (d *test) want(w *httptest.ResponseRecorder, status int, body string) {
	d.t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), body) {
		d.t.Errorf("%d %s, want %d %q", w.Code, w.Body, status, body)
	}
}

const (
	here, there = "127.0.0.1", "192.0.2.7"
	wrong       = "Authorization: Basic YW5uOm5v"     // ann:no
	right       = "Authorization: Basic YW5uOsOkIDox" // ann:ä :1
)

func TestWhoComesIn(t *testing.T) {
	d := start(t, Options{}, netip.MustParsePrefix("198.51.100.0/24"))
	d.want(d.ask(here, "GET", "/x", ""), 200, "miracledb")
	d.want(d.ask("[::1]", "GET", "/x", ""), 200, "miracledb")
	d.want(d.ask("198.51.100.9", "GET", "/x", ""), 200, "miracledb")
	d.want(d.ask(there, "GET", "/x", ""), 403, "miracledb user create")
	d.want(d.ask(here, "GET", "/x", "", "X-Forwarded-For: 127.0.0.1"), 403, "through a proxy")
	for _, header := range Forwarding {
		d.want(d.ask(here, "GET", "/x", "", header+": 192.0.2.7"), 403, "through a proxy")
	}
	d.want(d.ask(here, "GET", "/x", "", right), 401, `role \"ann\" does not exist`)
	d.want(d.ask(here, "POST", "/v1/login", `{"user":"ann","password":"x"}`), 401, "psql -U miracledb")
	d.want(d.ask(there, "GET", "/healthz", ""), 200, "")
	d.want(d.ask(there, "GET", "/readyz", ""), 200, "")

	d.role("ann", "ä :1", nil)
	for _, from := range []string{here, there} {
		d.want(d.ask(from, "GET", "/x", "", right), 200, "ann")
		d.want(d.ask(from, "GET", "/x", "", wrong), 401, `password authentication failed for user \"ann\"`)
		d.want(d.ask(from, "GET", "/x", "", "Authorization: Basic !"), 401, "no valid user name and password")
		d.want(d.ask(from, "GET", "/x", "", "Authorization: Digest x"), 401, "Basic or Bearer")
	}
	d.want(d.ask(here, "GET", "/x", ""), 200, "miracledb")
	d.want(d.ask(there, "GET", "/x", ""), 401, "are required")
	if got := d.ask(there, "GET", "/x", "").Header().Get("WWW-Authenticate"); !strings.HasPrefix(got, "Basic ") {
		t.Error(got)
	}
	if got := d.ask(there, "GET", "/x", "", "Sec-Fetch-Mode: cors").Header().Get("WWW-Authenticate"); strings.HasPrefix(got, "Basic ") {
		t.Errorf("a page's request brings up the browser's own window: %s", got)
	}
	d.role(access.Bootstrap, "first", nil)
	d.want(d.ask(here, "GET", "/x", ""), 401, "are required")
	d.role("staff", "", func(r *access.Role) { r.Login = false })
	d.want(d.ask(here, "GET", "/x", "", "Authorization: Basic c3RhZmY6"), 401, "not permitted to log in")
}

func TestForeignPages(t *testing.T) {
	d := start(t, Options{Hosts: []string{"db.example"}})
	for _, host := range []string{"localhost:8080", "LOCALHOST", "[::1]:8080", "app.localhost", "db.example:8080", "127.0.0.1"} {
		d.want(d.ask(here, "GET", "/x", "", "Host: "+host), 200, "miracledb")
	}
	d.want(d.ask(here, "GET", "/x", "", "Host: rebound.example:8080"), 403, "--http-hosts rebound.example")
	socket := []string{"Connection: Upgrade", "Upgrade: websocket"}
	for _, c := range []struct {
		method, origin string
		more           []string
		status         int
	}{
		{"POST", "http://127.0.0.1:8080", nil, 200}, {"POST", "http://evil.example", nil, 403}, {"DELETE", "null", nil, 403},
		{"POST", "https://db.example", nil, 200}, {"GET", "http://evil.example", nil, 200},
		{"GET", "http://127.0.0.1:8080", socket, 200}, {"GET", "http://evil.example", socket, 403}, {"GET", "http://127.0.0.1:9999", socket, 403},
		{"GET", "https://db.example", socket, 200}, {"GET", "null", socket, 403}, {"GET", "%", socket, 403},
	} {
		if w := d.ask(here, c.method, "/x", "", append(c.more, "Origin: "+c.origin)...); w.Code != c.status {
			t.Errorf("%s of %s %v: %d %s, want %d", c.method, c.origin, c.more, w.Code, w.Body, c.status)
		}
	}
	d.want(d.ask(here, "POST", "/x", "", "Sec-Fetch-Site: cross-site"), 403, "another site")
}

func TestTokens(t *testing.T) {
	d := start(t, Options{})
	d.role("ann", "ä :1", nil)
	make := func(body, want string, status int, headers ...string) Token {
		t.Helper()
		w := d.ask(here, "POST", "/v1/tokens", body, headers...)
		d.want(w, status, want)
		var made Token
		_ = json.Unmarshal(w.Body.Bytes(), &made)
		return made
	}
	token := make(`{"role":"ann","expires":"1h","comment":"ci"}`, `"ci"`, 201)
	bearer := "Authorization: Bearer " + token.Text
	d.want(d.ask(there, "GET", "/x", "", bearer), 200, "ann")
	d.want(d.ask(there, "GET", "/v1/me", "", bearer), 200, `{"user":"ann","superuser":false,"by":"token"}`)
	d.want(d.ask(there, "GET", "/x", "", bearer+"x"), 401, "unknown, expired or revoked")
	d.want(d.ask(there, "GET", "/x", "", "Authorization: Bearer mdb__"), 401, "unknown, expired or revoked")
	if list := d.ask(here, "GET", "/v1/tokens", "").Body.String(); strings.Contains(list, token.Text) || !strings.Contains(list, token.ID) {
		t.Errorf("the list: %s", list)
	}
	make(`{"role":"miracledb","expires":"1h"}`, "only a superuser", 403, right)
	make(`{"role":"nobody","expires":"1h"}`, "does not exist", 404)
	make(`{"expires":"soon"}`, "such as 720h", 400)
	make(`{"expires":"-1h"}`, "in the future", 400)
	make(strings.Repeat(" ", maxLogin+1), "invalid JSON", 400)
	brief := make(`{"expires":"1ns"}`, "token", 201)
	time.Sleep(time.Millisecond)
	d.want(d.ask(there, "GET", "/x", "", "Authorization: Bearer "+brief.Text), 401, "unknown, expired or revoked")
	other := start(t, Options{})
	other.want(other.ask(here, "GET", "/x", "", bearer), 401, "unknown, expired or revoked") // of another server

	first := make(`{"expires":"1h"}`, "token", 201)
	d.want(d.ask(here, "DELETE", "/v1/tokens/"+first.ID, "", right), 403, "only a superuser")
	d.want(d.ask(here, "DELETE", "/v1/tokens/"+token.ID, "", right), 204, "")
	d.want(d.ask(there, "GET", "/x", "", bearer), 401, "unknown, expired or revoked")
	d.want(d.ask(here, "DELETE", "/v1/tokens/"+token.ID, ""), 404, "no token")
}

func TestSessions(t *testing.T) {
	d := start(t, Options{})
	d.role("ann", "ä :1", nil)
	login := func() string {
		t.Helper()
		w := d.ask(there, "POST", "/v1/login", `{"user":"ann","password":"ä :1"}`)
		d.want(w, 200, `{"user":"ann","superuser":false,"by":"session"}`)
		c := w.Header().Get("Set-Cookie")
		if !strings.Contains(c, "HttpOnly") || !strings.Contains(c, "SameSite=Strict") {
			t.Errorf("cookie %s", c)
		}
		value, _, _ := strings.Cut(c, ";")
		return "Cookie: " + value
	}
	d.want(d.ask(there, "POST", "/v1/login", `{"user":"ann","password":"no"}`), 401, "28P01")
	d.want(d.ask(there, "POST", "/v1/login", `{`), 400, "invalid JSON")
	d.want(d.ask(there, "POST", "/v1/login", `{"user":"ann","password":"ä :1"}`, "Origin: http://evil.example"), 403, "another site")
	cookie := login()
	d.want(d.ask(there, "GET", "/x", "", cookie), 200, "ann")
	d.want(d.ask(there, "POST", "/v1/logout", "", cookie), 204, "")
	d.want(d.ask(there, "GET", "/x", "", cookie), 401, "")
	cookie = login()
	d.role("ann", "new", nil)
	d.want(d.ask(there, "GET", "/x", "", cookie), 401, "") // a session ends with its password
}

func TestFailedLogins(t *testing.T) {
	d := start(t, Options{})
	d.role("ann", "ä :1", nil)
	for range 5 {
		d.want(d.ask(there, "GET", "/x", "", wrong), 401, "28P01")
	}
	w := d.ask(there, "GET", "/x", "", wrong)
	d.want(w, 429, "too many failed logins")
	if w.Header().Get("Retry-After") == "" {
		t.Error("no Retry-After")
	}
	d.want(d.ask("192.0.2.8", "GET", "/x", "", right), 200, "ann")
}

func TestLimits(t *testing.T) {
	d := start(t, Options{})
	d.role("ann", "ä :1", func(r *access.Role) { r.Settings = map[string]string{access.StatementsPerSecond: "2"} })
	count := func(from string, headers ...string) (refused int) {
		for range 20 {
			if w := d.ask(from, "GET", "/x", "", headers...); w.Code == 429 {
				refused++
				if w.Header().Get("RateLimit-Policy") == "" || w.Header().Get("Retry-After") != "1" {
					t.Errorf("%v", w.Header())
				}
			}
		}
		return refused
	}
	if n := count(there, right); n < 10 {
		t.Errorf("%d of 20 requests of ann were refused", n)
	}
	d.want(d.ask(there, "DELETE", "/v1/query/mine", "", right), 200, "ann")
	if n := count(here); n != 0 {
		t.Errorf("%d of somebody else's", n)
	}
	d.gate.SetLimits(access.Limits{Address: 3})
	if n := count(here); n < 10 {
		t.Errorf("%d of one address were refused", n)
	}
	d.gate.SetLimits(access.Limits{Address: 3, CountOnly: true})
	if n := count("127.0.0.2"); n != 0 || d.gate.Refused()[access.Refusals{Listener: ListenerName, By: "address", Counted: true}] < 10 {
		t.Errorf("%d were refused, %v counted", n, d.gate.Refused())
	}
}
