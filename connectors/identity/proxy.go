package identity

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/log/access"
)

// Forwarding are the headers that proxies, tunnels and load balancers add. Whoever sends one is not on this machine, or does not want to be.
var Forwarding = []string{
	"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix", "X-Forwarded-Proto", "X-Forwarded-Scheme",
	"X-Forwarded-Server", "X-Forwarded-Ssl", "X-Original-Forwarded-For", "X-Real-Ip", "X-Client-Ip", "X-Cluster-Client-Ip", "True-Client-Ip",
	"Cf-Connecting-Ip", "Cdn-Loop", "Fastly-Client-Ip", "Fly-Client-Ip", "X-Envoy-External-Address",
}

// thisMachine is the default of Options.Proxies.
var thisMachine = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

func (d *handler) trusts(a netip.Addr) bool {
	return slices.ContainsFunc(d.o.Proxies, func(p netip.Prefix) bool { return p.Contains(a.Unmap().WithZone("")) })
}

// visit finds out where a request comes from, and removes the forwarding headers of a sender that is no trusted proxy. Each proxy appends
// the address that it has seen, so the client is the last one that is not a trusted proxy.
func (d *handler) visit(r *http.Request) (access.Visit, access.Client) {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr)
	v := access.Visit{Listener: ListenerName, From: peer.Addr()}
	if !slices.ContainsFunc(Forwarding, func(name string) bool { return len(r.Header[name]) > 0 }) {
		return v, access.Client{Address: peer, TLS: r.TLS}
	}
	v.Proxy = v.From
	if !d.trusts(v.From) {
		for _, name := range Forwarding {
			r.Header.Del(name)
		}
		return v, access.Client{Address: peer, TLS: r.TLS}
	}
	for _, hop := range slices.Backward(hops(r.Header)) {
		a, ok := parseHop(hop)
		if !ok {
			break
		}
		v.From = a
		if !d.trusts(a) {
			break
		}
	}
	return v, access.Client{Address: netip.AddrPortFrom(v.From, 0), TLS: r.TLS}
}

// hops lists the addresses in the first of X-Forwarded-For, X-Real-IP and Forwarded (RFC 7239) that a request has.
func hops(h http.Header) (list []string) {
	for _, name := range []string{"X-Forwarded-For", "X-Real-Ip"} {
		if values := h[name]; len(values) > 0 {
			return strings.Split(strings.Join(values, ","), ",")
		}
	}
	for element := range strings.SplitSeq(strings.Join(h["Forwarded"], ","), ",") {
		hop := ""
		for pair := range strings.SplitSeq(element, ";") {
			if name, value, _ := strings.Cut(strings.TrimSpace(pair), "="); strings.EqualFold(name, "for") {
				hop = value
			}
		}
		list = append(list, hop)
	}
	return list
}

// parseHop reads an address, which may have quotes, brackets and a port.
func parseHop(text string) (netip.Addr, bool) {
	text = strings.Trim(text, " \t\"")
	if a, err := netip.ParseAddrPort(text); err == nil {
		return a.Addr().WithZone(""), true
	}
	a, err := netip.ParseAddr(strings.Trim(text, "[]"))
	return a.WithZone(""), err == nil
}

// RequireTLS refuses every request in clear.
func RequireTLS(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil {
			refuse(w, r, access.ErrClear)
			return
		}
		next.ServeHTTP(w, r)
	})
}
