package pgcatalog

import (
	"crypto/tls"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

func pgStatSSL(c *scan) {
	for _, a := range c.session.Activities() {
		f := fields{"pid": num(a.PID), "ssl": row.NewBool(a.TLS != nil)}
		if !c.who().SeesStatistics(c.roles().ByOID(a.Role)) {
			f["ssl"] = row.Null
		} else if a.TLS != nil {
			cipher, bits := tls.CipherSuiteName(a.TLS.CipherSuite), 256
			if strings.Contains(cipher, "_128_") {
				bits = 128
			}
			f["version"], f["cipher"], f["bits"] = text(strings.Replace(tls.VersionName(a.TLS.Version), " ", "v", 1)), text(cipher), num(bits)
			if shown := a.TLS.PeerCertificates; len(shown) > 0 {
				f["client_dn"], f["issuer_dn"] = text(shown[0].Subject.String()), text(shown[0].Issuer.String())
			}
		}
		c.add(f)
	}
}
