package identity

import (
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

// foreign refuses what a page of somebody else has a browser send. Errors: Denied.
func (d *handler) foreign(r *http.Request, v access.Visit) error {
	host := hostName(r.Host)
	if !v.Proxy.IsValid() && d.o.Gate.Near(v.From) && !d.knows(host) {
		return errs.New(errs.Denied, "host name %q is not allowed for requests from this machine, because a web page could have sent them", host).
			WithHint("Use localhost or the address, or start the server with --http-hosts %s.", host)
	}
	if d.portDropped(r) {
		r.Header.Del("Origin")
	}
	if err := d.origins.Check(r); err != nil {
		return errs.New(errs.Denied, "a page of another site (%q) may not make changes", r.Header.Get("Origin")).WithHint("List allowed sites in --http-hosts.")
	}
	// A WebSocket begins with a GET, and no browser keeps its answers from a page of another site.
	origin := r.Header.Get("Origin")
	if origin == "" || !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return nil
	}
	u, err := url.Parse(origin)
	switch {
	case err == nil && strings.EqualFold(u.Host, r.Host):
	case err == nil && d.hosts[strings.ToLower(u.Host)]:
		r.Header.Del("Origin") // whoever opens the socket would compare it with the host once more
	default:
		return errs.New(errs.Denied, "a page of another site (%q) may not open a WebSocket here", origin).WithHint("List allowed sites in --http-hosts.")
	}
	return nil
}

// portDropped reports whether a request's origin is its own host, one of Options.Hosts, of which a proxy has left the port out.
func (d *handler) portDropped(r *http.Request) bool {
	u, err := url.Parse(r.Header.Get("Origin"))
	return err == nil && u.Port() != "" && strings.EqualFold(u.Hostname(), r.Host) &&
		slices.ContainsFunc(d.o.Hosts, func(h string) bool { return strings.EqualFold(h, r.Host) })
}

// knows reports whether a host is the server's own: an address, which no name leads to, or a name that somebody on this machine has given it.
func (d *handler) knows(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return true
	}
	return d.hosts[host] || d.hosts["*"] || strings.HasSuffix(host, ".localhost")
}

// hostName is the name or address of HOST:PORT, in lower case.
func hostName(hostPort string) string {
	host, _, err := net.SplitHostPort(hostPort)
	if err != nil {
		host = strings.Trim(hostPort, "[]")
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}
