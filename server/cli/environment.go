package cli

import (
	"regexp"
	"slices"
	"strings"
)

// otherVariables matches the names after MIRACLEDB_ that are not options of serve and not mistakes either.
var otherVariables = regexp.MustCompile(`^(` +
	`CONFIG|BROKERS_PASSWORD|` +
	`USER|PASSWORD|TOKEN|TLS_CA|` + // of the client commands
	`CONFORMANCE|[A-Z]*TEST_.*|` + // of the test suite
	`(.*_)?(SERVICE_HOST|SERVICE_PORT|PORT)(_.*)?` + // that Kubernetes sets for a service named miracledb
	`)$`)

// unknownVariables returns the MIRACLEDB_ variables of an environment that nothing reads, which are probably misspelled.
func unknownVariables(environ []string) (unknown []string) {
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		rest, ours := strings.CutPrefix(name, "MIRACLEDB_")
		isOption := func(o option) bool { return environment(o.name) == name }
		if ours && !otherVariables.MatchString(rest) && !slices.ContainsFunc(serveOptions, isOption) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}
