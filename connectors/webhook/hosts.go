package webhook

import (
	"cmp"
	"net/netip"
	"net/url"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Hosts lists where requests may go: HOST or *.DOMAIN, on any port or with :PORT. The empty list allows nothing.
type Hosts []string

// Validate refuses entries that can match no address.
func (h Hosts) Validate() error {
	for _, entry := range h {
		bare := strings.TrimPrefix(entry, "*.")
		if u, err := url.Parse("http://" + bare); err != nil || u.Host != bare || u.Hostname() == "" || strings.Contains(bare, "*") {
			return errs.New(errs.Invalid, "--webhook-hosts %q is not HOST, HOST:PORT or *.DOMAIN", entry)
		}
	}
	return nil
}

// Allow parses an address. Errors: 22023 for one that is malformed, 42501 for a host that is not listed.
func (h Hosts) Allow(address string) (*url.URL, error) {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" || defaultPorts[u.Scheme] == "" {
		return nil, errs.SQL(codes.InvalidParameterValue, "the webhook's address is not a URL such as https://example.com/path")
	}
	host, port := strings.ToLower(u.Hostname()), cmp.Or(u.Port(), defaultPorts[u.Scheme])
	_, notIP := netip.ParseAddr(host) // the zone of an IPv6 address can end like a domain
	for _, entry := range h {
		listed := url.URL{Host: strings.ToLower(entry)}
		domain, wildcard := strings.CutPrefix(listed.Hostname(), "*")
		if (host == listed.Hostname() || wildcard && notIP != nil && strings.HasSuffix(host, domain)) && cmp.Or(listed.Port(), port) == port {
			return u, nil
		}
	}
	return nil, errs.SQL(codes.InsufficientPrivilege, "host %q is not in --webhook-hosts", u.Host).WithHint("Start the server with --webhook-hosts %s.", u.Host)
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}
