package cli

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/server/node"
)

// parseAccess is parse for the settings of addresses and trust.
func (e setting) parseAccess(c *node.Config) (err error) {
	switch e.Name {
	case "secure":
		if c.Secure, err = strconv.ParseBool(e.Value); err != nil {
			return usage{fmt.Errorf("--secure must be true or false, not %q", e.Value)}
		}
		c.Insecure = !c.Secure && e.Source != "default"
	case "pprof":
		if c.Secure && e.Value != "" {
			return usage{fmt.Errorf("--secure cannot be used with --pprof, which has neither TLS nor credentials")}
		}
	case "trust":
		c.Trust, err = e.networks()
	case "trusted-proxies":
		if e.Value != "none" {
			c.TrustedProxies, err = e.networks()
		}
		if c.TrustedProxies == nil {
			c.TrustedProxies = []netip.Prefix{} // nil would mean this machine
		}
	case "advertise":
		host, port, err := net.SplitHostPort(e.Value)
		if err != nil {
			c.Advertise = e.Value
			return nil
		}
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number == 0 || host == "" {
			return usage{fmt.Errorf("--advertise %q is not HOST, or HOST:PORT with a port from 1 to 65535", e.Value)}
		}
		c.Advertise, c.AdvertisePort = host, uint16(number)
	}
	return err
}

// networks reads a list of networks and addresses.
func (e setting) networks() (list []netip.Prefix, _ error) {
	for one := range strings.FieldsFuncSeq(e.Value, func(r rune) bool { return r == ',' || r == ' ' }) {
		p, err := netip.ParsePrefix(one)
		if a, aerr := netip.ParseAddr(one); aerr == nil {
			p, err = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if err != nil {
			return nil, usage{fmt.Errorf("--%s %q is not a network such as 192.168.1.0/24", e.Name, one)}
		}
		list = append(list, p.Masked())
	}
	return list, nil
}
