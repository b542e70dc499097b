package cli

import (
	"regexp"
	"strings"
	"testing"
)

// Each flag of serve is in its help once, under the title of its group.
func TestEveryOptionHasAGroup(t *testing.T) {
	var out strings.Builder
	if status := Main(t.Context(), []string{"serve", "--help"}, &out, &out); status != 0 {
		t.Fatal(status, out.String())
	}
	flag := regexp.MustCompile(`(?m)^ {2,6}--([\w-]+)`)
	under := map[string][]string{}
	for section := range strings.SplitSeq(out.String(), "\n\n") {
		title, _, _ := strings.Cut(section, ":\n")
		for _, m := range flag.FindAllStringSubmatch(section, -1) {
			under[m[1]] = append(under[m[1]], title)
		}
	}
	for _, m := range flag.FindAllStringSubmatch(newServe().Flags().FlagUsages(), -1) {
		if len(under[m[1]]) != 1 {
			t.Errorf("--%s is listed under %q: add it to one of optionGroups", m[1], under[m[1]])
		}
	}
	for name, want := range map[string]string{"pg": "Listeners", "tls-key": "Authentication and TLS", "cluster-tls-key": "Cluster", "brokers-tls-key": "External Kafka as the log"} {
		if got := strings.Join(under[name], ", "); got != want {
			t.Errorf("--%s is listed under %q, want %q", name, got, want)
		}
	}
}
