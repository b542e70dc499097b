package backup

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/log/access"
)

// ProtectionProperty lists the options that protect the server of a log, such as --secure, separated by spaces.
const ProtectionProperty = "protection"

func (p *plan) protection() []string {
	return strings.Fields(string(p.history.Properties[ProtectionProperty]))
}

// keepProtection keeps a restore from opening what was closed after its target. The copy needs the options that have protected its original
// then or later, and the tokens, passwords and logins that have ended since stay invalid.
func (q *planner) keepProtection(p *plan) error {
	values := p.history.Properties
	options := p.protection()
	var done access.Revocations
	for _, later := range q.newestProperties(p) {
		options = append(options, strings.Fields(string(later[ProtectionProperty]))...)
		if q.WithOldLogins {
			continue
		}
		if err := access.RepeatRevocations(values, later, &done); err != nil {
			return err
		}
	}
	if len(options) > 0 {
		values[ProtectionProperty] = []byte(strings.Join(distinct(options), " "))
	}
	for _, list := range []struct {
		names []string
		what  string
	}{{done.Tokens, "tokens stay revoked"}, {done.Disabled, "roles cannot log in"}, {done.Passwords, "roles have their newest password"}} {
		if names := distinct(list.names); len(names) > 0 {
			if len(names) > mostListed {
				names = append(names[:mostListed], "others")
			}
			p.warnings = append(p.warnings, "because of changes after the target, these "+list.what+" (--with-old-logins takes that back): "+strings.Join(names, ", "))
		}
	}
	return nil
}

// newestProperties returns the last known properties of the plan's timeline, and then those of the main timeline if that continues it.
func (q *planner) newestProperties(p *plan) []map[string][]byte {
	own, main := p.manifest, (*Manifest)(nil)
	for _, m := range q.successors(p) {
		switch {
		case m.timeline() != own.timeline():
			if main == nil || m.Covered.After(main.Covered) {
				main = m
			}
		case m.Covered.After(own.Covered):
			own = m
		}
	}
	if main == nil {
		return []map[string][]byte{own.knownProperties()}
	}
	return []map[string][]byte{own.knownProperties(), main.knownProperties()}
}

func distinct(texts []string) []string { return slices.Compact(slices.Sorted(slices.Values(texts))) }
