package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/internal/peers"
	"github.com/miracledb/miracledb/server/cli"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// TestPromises checks that the program has everything that each release had. A file of testdata/promises never changes; a release adds one.
// A function is listed with the OIDs of its argument types or by name alone, a flag with its command or alone, and an error between nodes by its code.
func TestPromises(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	have := map[string]bool{}
	listCommands(cli.Root(), have)
	for f := range strings.SplitSeq(nodetest.Text(t, c, "SELECT proname || '(' || proargtypes::text || ')' FROM pg_proc"), "\n") {
		name, _, _ := strings.Cut(f, "(")
		have["function "+f], have["function "+name] = true, true
	}
	listMetrics(t, s, have)
	for _, code := range peers.ErrorCodes() {
		have["error "+code] = true
	}
	_, noRoute := request(t, s, "GET /v1/no/such/route")
	_, noRegistryRoute := request(t, s, "GET /registry/no/such/route")
	routed := func(route string) bool {
		status, body := request(t, s, route)
		return status != http.StatusMethodNotAllowed && (status != http.StatusNotFound || body != noRoute && body != noRegistryRoute)
	}
	if routed("POST /v1/gone") || routed("GET /v1/gone/{id}") || routed("PUT /registry/gone") {
		t.Fatal("a missing route is not recognized")
	}

	files, err := filepath.Glob("testdata/promises/*.txt")
	if err != nil || len(files) < 2 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for entry := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
			kept := have[entry]
			switch kind, name, _ := strings.Cut(entry, " "); kind {
			case "setting":
				_, err := nodetest.TextErr(t.Context(), c, `SHOW "`+name+`"`)
				kept = err == nil
			case "route":
				kept = routed(name)
			}
			if !kept {
				t.Errorf("%s: %s is gone", file, entry)
			}
		}
	}
}

// TestPromisedCombinations checks that serve accepts the combinations of flags that releases accepted. The flags are validated before the
// data directory is created, so a directory that cannot be created ends each start.
func TestPromisedCombinations(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	refusal := func(flags string) string {
		var stderr strings.Builder
		args := append([]string{"serve", "--data", filepath.Join(file, "data")}, strings.Fields(strings.ReplaceAll(flags, "FILE", file))...)
		if cli.Main(t.Context(), args, io.Discard, &stderr); strings.Contains(stderr.String(), "Choose a writable directory with --data.") {
			return ""
		}
		return stderr.String()
	}
	if refusal("--follow") == "" {
		t.Fatal("a refusal is not recognized")
	}
	text, err := os.ReadFile("testdata/combinations.txt")
	if err != nil {
		t.Fatal(err)
	}
	for flags := range strings.Lines(string(text)) {
		if strings.HasPrefix(flags, "#") {
			continue
		}
		if reason := refusal(flags); reason != "" {
			t.Errorf("serve %s is refused: %s", strings.TrimSpace(flags), reason)
		}
	}
}

func listCommands(c *cobra.Command, have map[string]bool) {
	path := strings.TrimPrefix(c.CommandPath(), "miracledb")
	have["command"+path] = true
	for _, m := range regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)`).FindAllStringSubmatch(c.LocalFlags().FlagUsages()+c.InheritedFlags().FlagUsages(), -1) {
		have["flag "+m[2]], have["flag"+path+" "+m[2]], have["flag"+path+" "+m[1]] = true, true, true
	}
	for _, child := range c.Commands() {
		listCommands(child, have)
	}
}

// listMetrics adds the metrics that the server reports, and those that its source names: many have no series on an idle server.
func listMetrics(t *testing.T, s *nodetest.Server, have map[string]bool) {
	_, text := request(t, s, "GET /metrics")
	files, _ := filepath.Glob("../../server/node/*.go")
	parts, _ := filepath.Glob("../../server/node/*/*.go")
	for _, file := range append(files, parts...) {
		if source, err := os.ReadFile(file); err == nil && !strings.HasSuffix(file, "_test.go") {
			text += string(source)
		}
	}
	for _, m := range regexp.MustCompile(`(?:# TYPE |")((?:miracledb|kafka)_\w+)`).FindAllStringSubmatch(text, -1) {
		have["metric "+m[1]] = true
	}
}

// request calls a route without a body, with 1 for each parameter. The answer has the path removed.
func request(t *testing.T, s *nodetest.Server, route string) (status int, body string) {
	method, path, _ := strings.Cut(regexp.MustCompile(`\{[^}]*\}`).ReplaceAllString(route, "1"), " ")
	q, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.HTTP+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := http.DefaultClient.Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return answer.StatusCode, strings.NewReplacer(path, "", method, "").Replace(string(text))
}
