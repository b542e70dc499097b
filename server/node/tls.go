package node

import (
	"fmt"
	"strings"
	"time"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/certs"
)

// This file loads the certificates that the node presents, and raises the alarms about their validity.

// openTLS loads the certificates. All listeners for clients present the same one, and differ in what they ask of a client. Kafka follows
// the configuration, HTTP asks for no certificate, and a PostgreSQL client may present one instead of a password, but never has to.
func (n *Node) openTLS() (err error) {
	// The connections between members load this certificate themselves. It is opened here for the alarms and the metrics.
	if o := n.config.ClusterTLS; o.Enabled() {
		files, err := certs.Open(o)
		if err != nil {
			return err
		}
		n.certificates = append(n.certificates, certificate{"cluster-tls-cert", files})
	}
	o := n.config.TLS
	if !o.Enabled() {
		return nil
	}
	o.Report = n.logConnectionError
	if n.tls.kafka, err = certs.Open(o); err != nil {
		return err
	}
	if n.tls.http, err = certs.Open(certs.Options{Cert: o.Cert, Key: o.Key, Report: o.Report}); err != nil {
		return err
	}
	n.certificates = append(n.certificates, certificate{"tls-cert", n.tls.http})
	if o.ClientCA != "" && o.ClientAuth != certs.ClientNone {
		o.ClientAuth = certs.ClientOffered
	}
	n.tls.pg, err = certs.Open(o)
	return err
}

// certificateWarningPeriod is how long before its expiry a certificate raises an alarm.
const certificateWarningPeriod = 14 * 24 * time.Hour

// certificate is a certificate that the node presents, with the flag that names its file.
type certificate struct {
	flag  string
	files *certs.Files
}

func (n *Node) certificateAlarms() (alarms []httpapi.Alarm) {
	for _, c := range n.certificates {
		at := c.files.Expires()
		a := httpapi.Alarm{Severity: "warning", Message: fmt.Sprintf("the certificate of --%s expires at %s", c.flag, at.UTC().Format(time.RFC3339)),
			Hint: "Replace its files; no restart is needed."}
		switch left, begins := time.Until(at), c.files.Begins(); {
		case time.Until(begins) > 0:
			a.Severity, a.Message = "error", fmt.Sprintf("the certificate of --%s is not valid before %s", c.flag, begins.UTC().Format(time.RFC3339))
		case left > certificateWarningPeriod:
			continue
		case left < 0:
			a.Severity, a.Message = "error", strings.Replace(a.Message, "expires", "has expired", 1)
		}
		alarms = append(alarms, a)
	}
	return alarms
}
