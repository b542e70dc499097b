package identity

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/log/access"
)

// ListenerName is the name of the HTTP listener in the gate's audit events and metrics.
const ListenerName = "http"

// Options are the middleware's parts.
type Options struct {
	Gate     *access.Gate
	Sessions *Sessions
	// Provider verifies JWTs. It may be nil.
	Provider *Provider
	// Hosts are names that the server is known by beside localhost and the machine's own; "*" is any.
	Hosts []string
	// Names are the server's own host names, as advertised to clients. Unlike Hosts, they are not trusted origins.
	Names []string
	// Proxies are the senders whose forwarding headers are believed; nil: this machine.
	Proxies []netip.Prefix
	// Connections is how many the listener takes, of which no role gets all; 0: any number.
	Connections int
	// Admit, unless it is nil, wraps what serves a login and an authenticated request.
	Admit func(http.Handler) http.Handler
}

type handler struct {
	o        Options
	hosts    map[string]bool
	origins  *http.CrossOriginProtection
	places   places
	own      *http.ServeMux
	next     http.Handler
	admitted http.Handler // route behind Options.Admit
}

// New puts the checks before a handler.
func New(o Options, next http.Handler) http.Handler {
	d := &handler{o: o, hosts: map[string]bool{"localhost": true}, origins: http.NewCrossOriginProtection(), next: next, own: http.NewServeMux()}
	if o.Proxies == nil {
		d.o.Proxies = thisMachine
	}
	if name, err := os.Hostname(); err == nil {
		d.hosts[strings.ToLower(name)] = true
	}
	d.admitted = http.HandlerFunc(d.route)
	if o.Admit != nil {
		d.admitted = o.Admit(d.admitted)
	}
	for _, name := range o.Names {
		d.hosts[strings.ToLower(name)] = true
	}
	for _, h := range o.Hosts {
		h = strings.ToLower(h)
		d.hosts[h] = true
		for _, scheme := range []string{"http://", "https://"} {
			_ = d.origins.AddTrustedOrigin(scheme + h) // a name that is no host is nobody's origin
		}
	}
	d.own.HandleFunc("POST /v1/login", d.login)
	d.own.HandleFunc("POST /v1/logout", d.logout)
	d.own.HandleFunc("GET /v1/me", d.me)
	d.own.HandleFunc("GET /v1/tokens", d.listTokens)
	d.own.HandleFunc("POST /v1/tokens", d.createToken)
	d.own.HandleFunc("DELETE /v1/tokens/{id}", d.revokeToken)
	return d
}

func (d *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/healthz" || r.URL.Path == "/readyz" {
		d.next.ServeHTTP(w, r)
		return
	}
	v, client := d.visit(r)
	ctx := access.WithClient(r.Context(), client)
	d.o.Gate.CatchUp(ctx)
	err := d.foreign(r, v)
	if _, own := d.own.Handler(r); err == nil && (own == "POST /v1/login" || own == "POST /v1/logout" && d.cookie(r) != "") { // both replace an invalid cookie
		d.admitted.ServeHTTP(w, r.WithContext(withVisitor(ctx, visitor{visit: v})))
		return
	}
	var who visitor
	if err == nil {
		who, err = d.who(r, v)
	}
	if err != nil || !stops(r) {
		err = d.spend(v, who, err)
	}
	if err != nil {
		refuse(w, r, err)
		return
	}
	if !stops(r) {
		release, err := d.places.take(who.role, d.o.Connections)
		if err != nil {
			w.Header().Set("Connection", "close")
			w.Header().Set("Retry-After", "1")
			refuse(w, r, err)
			return
		}
		defer release()
	}
	if who.by == "session" && who.session.age() > renewAfter {
		d.setCookie(w, r, d.o.Sessions.issue(ctx, who.session, who.role))
	}
	ctx = access.WithStorageKey(ctx, who.role)
	w, r, stop := d.rechecked(w, r.WithContext(access.WithRole(withVisitor(ctx, who), who.role.Name)), who)
	defer stop()
	d.admitted.ServeHTTP(w, r)
}

// stops reports whether a request cancels a query, revokes a token or signs out. No rate refuses these.
func stops(r *http.Request) bool {
	path := r.URL.Path
	return path == "/v1/logout" || r.Method == http.MethodDelete && (strings.HasPrefix(path, "/v1/query/") || strings.HasPrefix(path, "/v1/tokens/"))
}

// spend takes a request from the rates of its role, and returns why it is refused. One that is refused already counts as nobody's, so
// that it costs no role its share of the address.
func (d *handler) spend(v access.Visit, who visitor, refused error) error {
	if refused != nil {
		return cmp.Or(d.o.Gate.SpendAddress(ListenerName, v.From), refused)
	}
	if err := d.o.Gate.SpendUser(ListenerName, who.role.Name); err != nil {
		return err
	}
	return d.o.Gate.SpendShare(ListenerName, who.role.Name, v.From)
}

func (d *handler) route(w http.ResponseWriter, r *http.Request) {
	if _, own := d.own.Handler(r); own != "" {
		d.own.ServeHTTP(w, r)
		return
	}
	d.next.ServeHTTP(w, r)
}

// unknown is why somebody has to say who it is; errors that are not are answered by their kind.
type unknown struct{ error }

func (u unknown) Unwrap() error { return u.error }

// refuse answers with an error.
func refuse(w http.ResponseWriter, r *http.Request, err error) {
	status := fault.Status(err)
	if l, ok := access.WaitOf(err); ok {
		status = http.StatusTooManyRequests
		seconds := strconv.Itoa(int(math.Ceil(l.Wait.Seconds())))
		w.Header().Set("Retry-After", seconds)
		if l.PerSecond > 0 {
			w.Header().Set("RateLimit-Policy", fmt.Sprintf(`"requests";q=%d;w=1`, int(max(1, l.PerSecond))))
			w.Header().Set("RateLimit", `"requests";r=0;t=`+seconds)
		}
	} else if errors.As(err, new(unknown)) {
		status = http.StatusUnauthorized
		// A browser asks for the password in a window of its own, when it is told of Basic: a page has a better way.
		challenge := `Basic realm="MiracleDB", charset="UTF-8"`
		if r.Header.Get("Sec-Fetch-Mode") != "" && r.Header.Get("Sec-Fetch-Mode") != "navigate" {
			challenge = `Bearer realm="MiracleDB"`
		}
		w.Header().Set("WWW-Authenticate", challenge)
	}
	f := fault.Of(err)
	answer(w, status, problem{http.StatusText(status), status, f.Message, f.Code, f.Hint})
}

// problem is an error as RFC 9457 has it; see fault.Write.
type problem struct {
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
	Code   string `json:"code"`
	Hint   string `json:"hint,omitempty"`
}

func answer(w http.ResponseWriter, status int, body any) {
	kind := "application/json"
	if status >= http.StatusBadRequest {
		kind = "application/problem+json"
	}
	b, err := json.Marshal(body)
	if err != nil {
		status, b = http.StatusInternalServerError, nil
	}
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n'))
}
