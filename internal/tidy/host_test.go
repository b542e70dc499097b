package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// directCall matches the calls that reach the real machine's files or sockets. An option that defaults to vfs.Default is no such call.
var directCall = regexp.MustCompile(`\b(os\.(Open|OpenFile|OpenRoot|Create|CreateTemp|Mkdir|MkdirAll|MkdirTemp|Remove|RemoveAll|Rename|ReadFile|WriteFile|` +
	`ReadDir|Stat|Lstat|Link|Symlink|Chmod|Truncate|DirFS|CopyFS|Exit)\(|filepath\.(Walk|WalkDir|Glob)\(|(net|tls)\.(Listen\w*\(|Dial\w*[({])|` +
	`vfs\.Default[.,)])`)

// mainPath lists the trees that run in the simulation.
var mainPath = []string{"backup", "connectors/bus", "connectors/feed", "connectors/http", "connectors/live", "connectors/publish", "connectors/websocket",
	"internal/lsm", "internal/peers", "internal/spill", "log", "processors", "server/node", "server/runner", "sql", "views"}

// usesRealMachine lists the packages and files of those trees that may call the operating system, each with its reason.
var usesRealMachine = map[string]string{
	"backup/encrypted.go":          "it reads the operator's key file",
	"backup/sandbox.go":            "the command `backup verify` restores into the machine's temporary directory",
	"backup/store.go":              "Open is OpenOn for the real machine",
	"connectors/http/import.go":    "the libraries that read an uploaded file need its descriptor",
	"connectors/publish/export.go": "Iceberg's library keeps real files in that directory",
	"internal/lsm/lsm.go":          "the real file system is the default of an option",
	"internal/peers/client.go":     "TCP is the default of an option",
	"log/external":                 "it needs a real Kafka cluster",
	"server/node/backup.go":        "the commands for a stopped server run on the real machine",
	"server/node/host.go":          "it is the real machine",
	"server/node/memory/loan.go":   "it reads the memory of the process",
	"server/node/metrics.go":       "it reads the memory of the engine's process",
	"server/node/nodetest":         "it starts real servers for tests",
	"server/node/tests":            "it starts real servers for tests",
	"server/node/textmodels.go":    "it checks the operator's model files",
	"sql/duck":                     "the analytical engine is a child process",
	"sql/txn/txntest":              "it reads the scripts of tests",
	"views/viewstest":              "it tests the stores on real files too",
}

// TestMainPathUsesItsHost keeps a node able to run in memory. Take a vfs.FS or a listener from the caller: see node.Host.
func TestMainPathUsesItsHost(t *testing.T) {
	within := func(path, tree string) bool { return path == tree || strings.HasPrefix(path, tree+"/") }
	used := map[string]bool{}
	for _, p := range packages(t) {
		for _, name := range p.GoFiles {
			path := strings.TrimPrefix(p.ImportPath, module) + "/" + name
			source, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			call := directCall.Find(source)
			if call == nil || !slices.ContainsFunc(mainPath, func(tree string) bool { return within(path, tree) }) {
				continue
			}
			excused := false
			for exception := range usesRealMachine {
				if within(path, exception) {
					used[exception], excused = true, true
				}
			}
			if !excused {
				t.Errorf("%s has %q: use the file system or the listener of the node's Host", path, call)
			}
		}
	}
	for exception := range usesRealMachine {
		if !used[exception] {
			t.Errorf("%s needs no exception", exception)
		}
	}
}
