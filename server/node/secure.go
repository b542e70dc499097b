package node

import (
	"errors"
	"fmt"
	"net"
	"strings"

	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/kafka"
)

// This file enforces --secure, which requires TLS and credentials on every listener. Without that flag it lists what a client can do
// without them, for the alarms.

// ValidateSecure returns an error for each setting that contradicts Secure.
func (c Config) ValidateSecure() error {
	if !c.Secure {
		return nil
	}
	var faults []error
	for _, f := range []struct {
		broken bool
		why    string
	}{
		{!c.TLS.Enabled(), "needs a certificate: --tls-cert and --tls-key"},
		{len(c.Trust) > 0, "trusts no address, so it cannot be used with --trust"},
		{c.KafkaAuth == kafka.AuthenticateNever, "requires credentials, so it cannot be used with --kafka-auth none"},
		{c.clustered() && !c.ClusterTLS.Enabled(), "with --cluster needs --cluster-tls-cert, --cluster-tls-key and --cluster-tls-ca"},
	} {
		if f.broken {
			faults = append(faults, errs.New(errs.Invalid, "--secure %s", f.why))
		}
	}
	return errors.Join(faults...)
}

// kafkaListeners returns the addresses for Kafka clients without and with TLS. A secure node has only the TLS listener, at KafkaTLS or else
// at Kafka.
func (c Config) kafkaListeners() (plain, encrypted Address) {
	switch {
	case !c.Secure:
		return c.Kafka, c.KafkaTLS
	case c.KafkaTLS.HostPort == "":
		return Address{}, c.Kafka
	}
	return Address{}, c.KafkaTLS
}

func (c Config) kafkaAuthentication() kafka.Authentication {
	if c.Secure {
		return kafka.AuthenticateAlways
	}
	return c.KafkaAuth
}

// isPublic reports whether other machines reach a listener, which may be nil.
func isPublic(ln net.Listener) bool {
	if ln == nil {
		return false
	}
	host, _, _ := net.SplitHostPort(ln.Addr().String())
	return !isLoopback(host)
}

// findInsecureAccess lists what a client can do without credentials or TLS. shared reports that the server evidently has more than one user: a
// password is set, a listener is public, or --trust is given.
func (n *Node) findInsecureAccess() (open []httpapi.Alarm, shared bool) {
	open = []httpapi.Alarm{}
	if n.config.Secure {
		return open, false
	}
	warn := func(hint, format string, args ...any) {
		open = append(open, httpapi.Alarm{Severity: "warning", Message: fmt.Sprintf(format, args...), Hint: hint})
	}
	users, l := n.gate.Store.Current(), n.listeners
	var passwordless, unencrypted []string
	for _, r := range users.Roles() {
		if r.Login && r.Password == nil {
			passwordless = append(passwordless, fmt.Sprintf("%q", r.Name))
		}
	}
	if len(passwordless) > 0 {
		const named = 10
		if len(passwordless) > named {
			passwordless = append(passwordless[:named], "others")
		}
		from := "this machine"
		if len(n.config.Trust) > 0 {
			from += fmt.Sprint(" and ", n.config.Trust)
		}
		warn("Give these roles a password or NOLOGIN, or start with --secure. Clients of a proxy or pooler at those addresses need no password either, unless it adds a forwarding header.",
			"clients of %s can log in without a password as %s", from, strings.Join(passwordless, ", "))
	}
	auth := n.config.KafkaAuth
	needsNoCertificate := l.kafka != nil || l.kafkaTLS != nil && n.config.TLS.ClientCA == ""
	needsNoPassword := auth == kafka.AuthenticateNever || auth != kafka.AuthenticateAlways && !users.HasUsers()
	if needsNoCertificate && needsNoPassword {
		warn("Create a user and leave --kafka-auth at auto, or start with --secure.", "Kafka clients need no credentials")
	}
	for i, ln := range []net.Listener{l.kafka, l.pg, l.pgLeader, l.http} {
		if isPublic(ln) {
			unencrypted = append(unencrypted, []string{"Kafka", "PostgreSQL", "--pg-leader", "HTTP"}[i])
		}
	}
	if len(unencrypted) > 0 {
		warn("Their traffic can be read in transit. Start with --secure, --tls-cert and --tls-key.", "other machines can connect to %s without TLS", strings.Join(unencrypted, ", "))
	}
	return open, users.AnyPassword() || len(unencrypted) > 0 || isPublic(l.kafkaTLS) || len(n.config.Trust) > 0
}

// healthOfAccess adds the alarms about certificates for every viewer. For a role that may monitor the server it also adds what a client can
// do without credentials or TLS.
func (n *Node) healthOfAccess(h *httpapi.Health, v httpapi.Viewer) {
	h.Alarms, h.Open = append(h.Alarms, n.certificateAlarms()...), []httpapi.Alarm{}
	if !v.Monitors() {
		return
	}
	open, shared := n.findInsecureAccess()
	h.Open = open
	if shared {
		h.Alarms = append(h.Alarms, open...)
	}
}
