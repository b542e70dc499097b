package node

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/kafka"
	"github.com/miracledb/miracledb/sql/pgwire"
)

// logAccessWarnings logs, at the start, who can connect without credentials or TLS, and which certificates are about to expire.
func (n *Node) logAccessWarnings() {
	warnings := n.certificateAlarms()
	if open, shared := n.findInsecureAccess(); shared {
		warnings = append(warnings, open...)
	}
	for _, w := range warnings {
		n.slog.Warn(w.Message, "hint", w.Hint)
	}
	if n.gate.Store.Current().AnyPassword() {
		return
	}
	if n.config.Secure {
		n.slog.Warn("no user has a password, so nobody can log in", "hint", "Start with --bootstrap-user "+access.Bootstrap+" --bootstrap-password-file FILE.")
	} else if isPublic(n.listeners.pg) || isPublic(n.listeners.http) {
		n.slog.Info("other machines cannot log in to PostgreSQL and HTTP yet", "hint", "`miracledb user create "+access.Bootstrap+"` sets the first password.")
	}
}

// Limit changes the rate limits of clients, with immediate effect.
func (n *Node) Limit(l access.Limits) {
	n.gate.SetLimits(l)
	n.gate.Note(access.Event{Kind: "setting", Detail: fmt.Sprintf("user-rate %g, address-rate %g, only counted: %t", l.User, l.Address, l.CountOnly)})
}

// refusalCollector is the prometheus.Collector of failed logins and of the requests over a rate limit.
type refusalCollector struct{ gate *access.Gate }

var refusalsDesc = prometheus.NewDesc("miracledb_limited_total", "Requests over a rate limit. counted: they were served anyway (--rate-limits count).",
	[]string{"door", "by", "counted"}, nil)

var failedLoginsDesc = prometheus.NewDesc("miracledb_failed_logins_total", "Logins and tokens that were refused.", []string{"door"}, nil)

// Describe implements prometheus.Collector.
func (r refusalCollector) Describe(c chan<- *prometheus.Desc) {
	c <- refusalsDesc
	c <- failedLoginsDesc
}

// Collect implements prometheus.Collector.
func (r refusalCollector) Collect(c chan<- prometheus.Metric) {
	failed := r.gate.FailedLogins()
	for _, listener := range []string{kafka.ListenerName, pgwire.ListenerName, identity.ListenerName} {
		c <- prometheus.MustNewConstMetric(failedLoginsDesc, prometheus.CounterValue, float64(failed[listener]), listener)
	}
	for of, count := range r.gate.Refused() {
		counted := "false"
		if of.Counted {
			counted = "true"
		}
		c <- prometheus.MustNewConstMetric(refusalsDesc, prometheus.CounterValue, float64(count), of.Listener, of.By, counted)
	}
}
